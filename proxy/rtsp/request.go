package rtsp

import (
	"context"
	"fmt"
	"mime"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// maxCSeq bounds what is said again in every answer, in bytes.
const maxCSeq = 64

// methods are those that are answered.
var methods = strings.Split(proxy.RTSPMethods, ", ")

// respond returns the answer to a request; nil if the user has written it.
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
	res := okResponse(req, s) // the others ask whether we are there (RFC 2326 §10.8); some keep their session alive by it
	if req.Method == "OPTIONS" {
		res.Header.Add("Public", proxy.RTSPMethods)
	}
	return res, nil
}

// vet refuses what makes no sense, whatever it is about.
func (c *Conn) validate(req *wire.Request) error {
	if n := len(req.Header.Get("CSeq")); req.Header.Count("CSeq") != 1 || n == 0 || n > maxCSeq || req.Header.Count("Session") > 1 {
		return c.badRequest(nil)
	}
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

// isBlocksize reports whether packets are asked for of a size that there is (RFC 2326 §12.7), or of none.
// Whatever it is, they stay as they are.
func isBlocksize(h wire.Header) bool {
	if h.Count("Blocksize") == 0 {
		return true
	}
	n, err := strconv.ParseUint(h.Get("Blocksize"), 10, 64)
	return err == nil && n > 0
}

// acceptsSDP reports whether a viewer can be told what a stream is (RFC 2326 §12.1). Where that cannot be
// read he is.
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

// unreadable refuses what nobody can make sense of, and tells the gate.
func (c *Conn) badRequest(err error) error {
	c.reportBadRequest()
	return &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
}

// ok is the answer to a request that went well; s may be nil.
func okResponse(req *wire.Request, s *Session) *wire.Response {
	res := &wire.Response{Code: 200, Phrase: "OK", Header: make(wire.Header, 0, 8)}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	if s != nil {
		res.Header.Add("Session", s.id+";timeout="+strconv.Itoa(int(SessionTimeout.Seconds())))
	}
	return res
}

// find finds the stream that a DESCRIBE or SETUP is about. It asks the gate about what that has not been asked
// about.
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
			return nil, err
		}
		c.viewer = v
	}
	return c.server.User.Describe(ctx, c, v)
}

// asksAnew reports whether a request is about another query than the gate has been asked about.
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

// setUp adds a track to a session. One that is not named is the last one of the connection, or a new one.
func (c *Conn) setUp(ctx context.Context, req *wire.Request, s *Session) (*wire.Response, error) {
	st, err := c.findStream(ctx, req)
	if err != nil {
		return nil, err
	}
	number, err := setupTrack(st, req)
	if err != nil {
		return nil, err
	}
	if s == nil {
		s = c.lastSetup
	}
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

// choose takes the first transport of a SETUP that a viewer can have for a track; s is nil for a new session.
func (c *Conn) chooseTransport(st Stream, number int, s *Session, req *wire.Request) (*Transport, error) {
	allowUDP := !c.viewer.Secure && st.Datagrams() // under TLS no media leaves in the clear
	caster, isMulticastSource := st.(MulticastSource)
	policy := transportPolicy{tcp: true, udp: allowUDP && c.server.UDP != nil, multicast: allowUDP && isMulticastSource && caster.Casts()}
	if s != nil {
		if err := s.checkNewTrack(c, st, number, &policy); err != nil {
			return nil, err
		}
	}
	return policy.choose(strings.Join(req.Header.Values("Transport"), ","))
}

// sessionFor is the session that a track is for: s, or a new one if that is nil.
func (c *Conn) sessionFor(ctx context.Context, s *Session, st Stream, number int, t *Transport) (_ *Session, err error) {
	var cast MulticastStream
	if t.Multicast {
		if cast, err = joinGroup(ctx, s, st.(MulticastSource), number, t); err != nil {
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

// granted is a transport as the answer has it.
func (c *Conn) transportHeader(t *Transport) string {
	if t.TCP || t.Group != nil {
		return t.String()
	}
	port := c.server.UDP.Port()
	return fmt.Sprintf("%s;server_port=%d-%d", t, port, port+1)
}

// takes reports why a session does not take another track, nil if it does, and what transport that can have.
func (s *Session) checkNewTrack(c *Conn, st Stream, number int, policy *transportPolicy) error {
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	_, has := s.track(number)
	switch {
	case s.requested != st:
		return &proxy.Refusal{Reason: proxy.NotFound} // or its stream has ended and begun anew
	case s.conn != c, s.playing.Load(), has:
		return &proxy.Refusal{Reason: proxy.WrongState}
	}
	policy.tcp, policy.udp, policy.multicast = !s.udp, policy.udp && s.udp && !s.multicast, policy.multicast && s.multicast
	for _, t := range s.tracks {
		policy.used = append(policy.used, t.Channel)
	}
	return nil
}

// track is what a SETUP has asked for.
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

// add has the user take a track, and makes a session known with its first one.
func (s *Session) addTrack(ctx context.Context, t Track) error {
	first, err := s.setUp(ctx, t)
	if err != nil {
		return err
	}
	if first && !s.server.addSession(s) {
		s.end("ended while it was set up")
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: sweepInterval}
	}
	if s.udp && !s.multicast { // several players of one machine may be in a group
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

// play answers PLAY. Live is where everybody is: any Range plays from there, and a second PLAY changes
// nothing. What is stored goes on elsewhere if the second one has a Range.
func (c *Conn) play(ctx context.Context, req *wire.Request, s *Session) error {
	if err := c.checkTarget(req, s); err != nil {
		return err
	}
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	seeks := s.playRange != (NPTRange{}) && req.Header.Count("Range") > 0
	switch {
	case s.hasEnded(): // since it was named
		return &proxy.Refusal{Reason: proxy.NoSession}
	case s.playing.Load() && !seeks:
		c.write(s.playResponse(req))
		return nil
	}
	return s.Player.Play(ctx, c, req, func(span NPTRange, at []TrackStart) []byte {
		s.playing.Store(true)
		s.playRange, s.lastRTPInfo = span, s.rtpInfo(at)
		return encode(make([]byte, 0, 512), s.playResponse(req)) // few are longer
	})
}

// plays says where and how fast it plays, whatever was asked.
func (s *Session) playResponse(req *wire.Request) *wire.Response {
	res := okResponse(req, s)
	res.Header.Add("Range", s.playRange.String())
	res.Header.Add("RTP-Info", s.lastRTPInfo)
	for _, name := range []string{"Scale", "Speed"} { // RFC 2326 §12.34, §12.35
		if req.Header.Count(name) > 0 {
			res.Header.Add(name, "1.0")
		}
	}
	return res
}

// rtpInfo tells the first sequence number of each track and the time stamps that
// belong together (RFC 2326 §12.33). A track that has had no packet yet gets
// none: players drop what is older than they were told.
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

// pause stops the media. The next PLAY begins anew.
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

// about refuses a PLAY or PAUSE that is about another presentation than the session's, or about
// one of its tracks only (RFC 2326 §10.5, §10.6).
func (c *Conn) checkTarget(req *wire.Request, s *Session) error {
	path, _, err := proxy.RequestTarget(&wire.Request{Method: "SETUP", URL: req.URL}) // without a track's name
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
