package rtsp

import (
	"cmp"
	"context"
	"fmt"
	"mime"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

// maxCSeq is the maximum length of the CSeq header in bytes. Every response repeats it.
const maxCSeq = 64

// methods lists the supported RTSP methods.
var methods = strings.Split(proxy.RTSPMethods, ", ")

// respond returns the response to req, or nil if it has already been written.
func (c *Conn) respond(ctx context.Context, req *wire.Request) (*wire.Response, error) {
	if err := c.validate(req); err != nil {
		return nil, err
	}
	s, err := c.server.lookupSession(c, sessionID(req))
	if err != nil {
		return nil, err
	}
	switch req.Method {
	case "DESCRIBE":
		return c.describe(ctx, req)
	case "SETUP":
		return c.setUp(ctx, req, s)
	case "PLAY", "PAUSE", "TEARDOWN":
		if s == nil {
			return nil, &proxy.Refusal{Reason: proxy.NoSession}
		}
	}
	switch req.Method {
	case "PLAY":
		return nil, c.play(ctx, req, s)
	case "PAUSE":
		return c.pause(req, s)
	case "TEARDOWN":
		return c.tearDown(req, s), nil
	}
	res := okResponse(req, s) // the remaining methods are keepalives (RFC 2326 §10.8)
	if req.Method == "OPTIONS" {
		res.Header.Add("Public", proxy.RTSPMethods)
		if s != nil {
			s.Stream.AddOptionsHeader(s.viewer, &res.Header)
		}
	}
	return res, nil
}

// validate rejects requests that are invalid for any stream.
func (c *Conn) validate(req *wire.Request) error {
	if n := len(req.Header.Get("CSeq")); req.Header.Count("CSeq") != 1 || n == 0 || n > maxCSeq ||
		req.Header.Count("Session") > 1 {
		return c.badRequest(nil)
	}
	req.Header, _ = WithoutBackChannel(req.Header)
	switch {
	case req.Method == "ANNOUNCE" || req.Method == "RECORD":
		return &proxy.Refusal{Reason: proxy.ReadOnly}
	case !slices.Contains(methods, req.Method):
		return &proxy.Refusal{Reason: proxy.BadMethod}
	case req.Header.Count("Require")+req.Header.Count("Proxy-Require") > 0:
		return &proxy.Refusal{Reason: proxy.UnknownFeature}
	case !isBlocksize(req.Header):
		return &proxy.Refusal{Reason: proxy.BadBlocksize}
	case req.Method == "DESCRIBE" && !acceptsSDP(req.Header):
		return &proxy.Refusal{Reason: proxy.NotAcceptable}
	}
	return nil
}

// isBlocksize reports whether the Blocksize header is absent or a positive number (RFC 2326 §12.7). The server ignores
// its value.
func isBlocksize(h wire.Header) bool {
	if h.Count("Blocksize") == 0 {
		return true
	}
	n, err := strconv.ParseUint(h.Get("Blocksize"), 10, 64)
	return err == nil && n > 0
}

// acceptsSDP reports whether the Accept header allows application/sdp (RFC 2326 §12.1). A missing or unparsable header
// does.
func acceptsSDP(h wire.Header) bool {
	header := strings.Join(h.Values("Accept"), ",")
	for one := range SplitQuoted(header, ',') {
		kind, parameters, err := mime.ParseMediaType(one)
		if q, qerr := strconv.ParseFloat(parameters["q"], 64); qerr == nil && q == 0 {
			continue
		}
		if err != nil || kind == "application/sdp" || kind == "application/*" || kind == "*/*" {
			return true
		}
	}
	return strings.TrimSpace(header) == ""
}

// badRequest reports a malformed request to admission control, and returns its refusal.
func (c *Conn) badRequest(err error) error {
	c.reportBadRequest()
	return &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
}

// okResponse returns a 200 response to req. s may be nil.
func okResponse(req *wire.Request, s *Session) *wire.Response {
	res := &wire.Response{Code: 200, Phrase: "OK", Header: make(wire.Header, 0, 8)}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	if s != nil {
		res.Header.Add("Session", s.id+";timeout="+strconv.Itoa(int(SessionTimeout.Seconds())))
	}
	return res
}

// findStream returns the stream of a DESCRIBE or SETUP. If the path or query has changed, it repeats the admission
// check first.
func (c *Conn) findStream(ctx context.Context, req *wire.Request) (Stream, error) {
	if !isAbsolute(req) {
		return nil, c.badRequest(errURL)
	}
	v, err := c.RTSPConn.Viewer.ForRequest(req)
	if err != nil {
		c.reportBadRequest()
		return nil, err
	}
	if v.Path != c.viewer.Path || c.hasNewQuery(v) {
		if err := c.server.Gate.Check(ctx, v); err != nil {
			c.denied = v
			return nil, err
		}
		c.viewer = v
	}
	described := *v // a copy, so that the connection does not keep the header
	described.Request = req.Header
	return c.server.User.Describe(ctx, c, &described)
}

// hasNewQuery reports whether v has a query that admission control has not checked, ignoring credentials.
func (c *Conn) hasNewQuery(v *proxy.Viewer) bool {
	query := c.viewer.Taken.Strip(v.Query)
	return query != "" && query != c.viewer.Taken.Strip(c.viewer.Query)
}

func (c *Conn) describe(ctx context.Context, req *wire.Request) (*wire.Response, error) {
	st, err := c.findStream(ctx, req)
	if err != nil {
		return nil, err
	}
	res := okResponse(req, nil)
	res.Header.Add("Content-Base", contentBase(req.URL))
	res.Header.Add("Content-Type", "application/sdp")
	text, extra := st.Describe(c.viewer)
	res.Header, res.Body = append(res.Header, extra...), sdp.WithAddressFamily(text, c.viewer.Addr.Addr())
	return res, nil
}

// setUp handles SETUP. Without a Session header, the track joins the connection's last session, or a new one.
func (c *Conn) setUp(ctx context.Context, req *wire.Request, s *Session) (*wire.Response, error) {
	st, err := c.findStream(ctx, req)
	if err != nil {
		return nil, err
	}
	number, err := setupTrack(st, req)
	if err != nil {
		return nil, err
	}
	s = cmp.Or(s, c.lastSetup)
	t, err := c.chooseTransport(st, number, s, req)
	if err != nil {
		return nil, err
	}
	if s, err = c.sessionFor(ctx, s, st, number, t); err != nil {
		return nil, err
	}
	if err := s.addTrack(ctx, c.newTrack(number, t, req.URL)); err != nil {
		return nil, err
	}
	c.lastSetup = s
	res := okResponse(req, s)
	res.Header.Add("Transport", fmt.Sprintf("%s;ssrc=%08X", c.transportHeader(t), s.Stream.SSRC(number)))
	return res, nil
}

// chooseTransport returns the first acceptable transport of a SETUP. s is nil for a new session.
func (c *Conn) chooseTransport(st Stream, number int, s *Session, req *wire.Request) (*Transport, error) {
	allowUDP := !c.viewer.Secure && st.Datagrams() // media of a TLS session must not leave unencrypted
	policy := transportPolicy{
		tcp: true, udp: allowUDP && c.server.UDP != nil, multicast: allowUDP && st.Casts(),
	}
	if s != nil {
		if err := s.checkNewTrack(c, st, number, &policy); err != nil {
			return nil, err
		}
	}
	return policy.choose(strings.Join(req.Header.Values("Transport"), ","))
}

// sessionFor returns s, or a new session if s is nil. For multicast it also fills in the track's group in t.
func (c *Conn) sessionFor(
	ctx context.Context, s *Session, st Stream, number int, t *Transport,
) (_ *Session, err error) {
	var cast Stream
	if t.Multicast {
		if cast, err = joinGroup(ctx, s, st, number, t); err != nil {
			return nil, err
		}
	}
	if s == nil {
		s = newSession(c, st, !t.TCP)
		if t.Multicast {
			s.multicast, s.Stream = true, cast
		}
	}
	return s, nil
}

// transportHeader returns the Transport header of a SETUP response.
func (c *Conn) transportHeader(t *Transport) string {
	if t.TCP || t.Group != nil {
		return t.String()
	}
	port := c.server.UDP.Port()
	return fmt.Sprintf("%s;server_port=%d-%d", t, port, port+1)
}

// checkNewTrack returns an error if the track cannot be added to the session. Otherwise it narrows policy, so that the
// new track uses the same transport as the session's other tracks, and different interleaved channels.
func (s *Session) checkNewTrack(c *Conn, st Stream, number int, policy *transportPolicy) error {
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	_, has := s.track(number)
	switch {
	case s.requested != st:
		return &proxy.Refusal{Reason: proxy.NotFound} // or the stream has ended and restarted
	case s.conn != c, s.playing.Load(), has:
		return &proxy.Refusal{Reason: proxy.WrongState}
	}
	policy.tcp, policy.udp, policy.multicast = !s.udp, policy.udp && s.udp && !s.multicast,
		policy.multicast && s.multicast
	for _, t := range s.tracks {
		policy.used = append(policy.used, t.Channel)
	}
	return nil
}

// newTrack returns the Track for a SETUP with the chosen transport.
func (c *Conn) newTrack(number int, t *Transport, url string) Track {
	track := Track{Number: number, Channel: t.Channels[0], Group: t.Group, url: trackURL(url, number)}
	if !t.TCP {
		a := c.RemoteAddr().(*net.TCPAddr)
		track.Channel = 2 * number
		track.RTP = &net.UDPAddr{IP: a.IP, Zone: a.Zone, Port: t.Ports[0]}
		track.RTCP = &net.UDPAddr{IP: a.IP, Zone: a.Zone, Port: t.Ports[1]}
	}
	return track
}

// addTrack passes a track to the Backend. If it is the session's first track, addTrack also registers the session with
// the server.
func (s *Session) addTrack(ctx context.Context, t Track) error {
	first, err := s.setUp(ctx, t)
	if err != nil {
		return err
	}
	if first && !s.server.addSession(s) {
		s.end("ended during SETUP")
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: sweepInterval}
	}
	if s.udp && !s.multicast { // multicast clients on one host share the same ports
		s.server.claimPorts(s, addrPort(t.RTP), addrPort(t.RTCP))
	}
	return nil
}

// setUp passes a track to the backend, and reports whether it is the session's first.
func (s *Session) setUp(ctx context.Context, t Track) (first bool, err error) {
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	if err := s.server.User.SetUp(ctx, s, t); err != nil {
		return false, err
	}
	s.tracks = append(s.tracks, t)
	return len(s.tracks) == 1, nil
}

func addrPort(a *net.UDPAddr) netip.AddrPort {
	ap := a.AddrPort()
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

// play handles PLAY. A repeated PLAY changes nothing for a live stream, unless its player is a Seeker. For VOD, one
// with a Range seeks.
func (c *Conn) play(ctx context.Context, req *wire.Request, s *Session) error {
	if err := c.checkTarget(req, s); err != nil {
		return err
	}
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	seeks := s.playRange != (NPTRange{}) && req.Header.Count("Range") > 0
	seeks = seeks || s.Player.Seeks(req)
	switch {
	case s.hasEnded(): // it ended after the lookup
		return &proxy.Refusal{Reason: proxy.NoSession}
	case s.playing.Load() && !seeks:
		c.write(s.playResponse(req))
		return nil
	}
	return s.Player.Play(ctx, c, req, func(span NPTRange, at []TrackStart) []byte {
		s.playing.Store(true)
		s.playRange, s.lastRTPInfo = span, s.rtpInfo(at)
		return encode(make([]byte, 0, 512), s.playResponse(req)) // enough for most responses
	})
}

// playResponse returns the response to PLAY. It states the actual range, and a scale and speed of 1.0, whatever the
// client requested.
func (s *Session) playResponse(req *wire.Request) *wire.Response {
	res := okResponse(req, s)
	res.Header.Add("Range", s.playRange.format(s.ClockZero))
	res.Header.Add("RTP-Info", s.lastRTPInfo)
	for _, name := range []string{"Scale", "Speed"} { // RFC 2326 §12.34, §12.35
		if req.Header.Count(name) > 0 {
			res.Header.Add(name, "1.0")
		}
	}
	return res
}

// rtpInfo returns the RTP-Info header (RFC 2326 §12.33). It omits seq and rtptime for a track without packets so far,
// because players drop packets that precede the announced values.
func (s *Session) rtpInfo(at []TrackStart) string {
	var info []string
	for i, start := range at {
		t, ok := s.track(i)
		if !ok {
			continue
		}
		e := "url=" + t.url
		if start.Known {
			e += fmt.Sprintf(";seq=%d;rtptime=%d", start.Seq, start.Timestamp)
		}
		info = append(info, e)
	}
	return strings.Join(info, ",")
}

// pause handles PAUSE. Multicast sessions cannot be paused.
func (c *Conn) pause(req *wire.Request, s *Session) (*wire.Response, error) {
	if err := c.checkTarget(req, s); err != nil {
		return nil, err
	}
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	if s.multicast {
		return nil, &proxy.Refusal{Reason: proxy.MulticastPause}
	}
	s.playing.Store(false)
	s.Player.Pause()
	return okResponse(req, s), nil
}

func (c *Conn) tearDown(req *wire.Request, s *Session) *wire.Response {
	if c.lastSetup == s {
		c.lastSetup = nil
	}
	s.closeExcept(c, "TEARDOWN")
	return okResponse(req, nil)
}

// checkTarget rejects a PLAY or PAUSE whose URL names another stream, or only one of the session's several tracks (RFC
// 2326 §10.5, §10.6).
func (c *Conn) checkTarget(req *wire.Request, s *Session) error {
	path, _, err := proxy.RequestTarget(&wire.Request{Method: "SETUP", URL: req.URL}) // strips the control
	if err != nil {
		return c.badRequest(err)
	}
	number, named, err := trackOf(req)
	if err != nil {
		return err
	}
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	_, has := s.track(number)
	switch {
	case path != s.requested.Path(), named && !has:
		return &proxy.Refusal{Reason: proxy.NotFound}
	case named && len(s.tracks) > 1:
		return &proxy.Refusal{Reason: proxy.OnlyAggregate}
	}
	return nil
}
