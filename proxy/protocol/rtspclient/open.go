package rtspclient

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/sys/tcp"
)

const (
	maxRedirects   = 3
	bufferSize     = 32 << 10        // a larger interleaved frame takes a slower path
	datagramBuffer = 64 << 10        // fits any datagram
	smallBuffer    = 4 << 10         // for connections and sockets that carry no RTP
	reportInterval = 5 * time.Second // the minimum RTCP interval (RFC 3550 §6.2)
)

// Open connects to the server and sends DESCRIBE, SETUP and PLAY, following redirects. An error response yields a
// *StatusError, and a timeout wraps context.DeadlineExceeded. Media accumulates in socket buffers after Open, so call
// Run soon.
func Open(ctx context.Context, o Options) (*Client, error) {
	o.setDefaults()
	u, err := parseURL(o.URL)
	if err != nil {
		return nil, err
	}
	if o.Transport != "tcp" && o.Transport != "udp" {
		return nil, fmt.Errorf("transport %q is neither tcp nor udp", o.Transport)
	}
	if o.Transport == "udp" && u.Scheme == "rtsps" {
		return nil, errors.New("rtsps requires transport tcp, because UDP media would not be encrypted")
	}
	start := time.Now()
	for range maxRedirects + 1 {
		v, err := open(ctx, o, u, start)
		if err == nil {
			return v, nil
		}
		next, rerr := o.redirect(u, err)
		if rerr != nil {
			return nil, fmt.Errorf("play %s: %w", proxy.Redact(u), rerr)
		}
		u = next
	}
	return nil, fmt.Errorf("play %s: over %d redirects", proxy.Redact(u), maxRedirects)
}

func (o *Options) setDefaults() {
	o.Transport = cmp.Or(o.Transport, "tcp")
	o.UserAgent = cmp.Or(o.UserAgent, "weir-viewer")
	if o.Timeout <= 0 {
		o.Timeout = 10 * time.Second
	}
}

// parseURL parses and validates an RTSP URL. Its errors contain no credentials.
func parseURL(s string) (*url.URL, error) {
	u, err := url.Parse(s)
	var bad *url.Error
	switch {
	case errors.As(err, &bad):
		return nil, fmt.Errorf("invalid URL: %w", bad.Err)
	case err != nil:
		return nil, fmt.Errorf("invalid URL: %w", err)
	case u.Scheme != "rtsp" && u.Scheme != "rtsps" || u.Hostname() == "":
		return nil, errors.New("URL is not rtsp://host/path or rtsps://host/path")
	case strings.ContainsFunc(u.User.Username(), func(r rune) bool { return r < ' ' || r == 0x7f }):
		return nil, errors.New("invalid URL: control character in the user name")
	}
	u.Fragment = ""
	return u, nil
}

// redirect returns the URL to follow if err is a redirect response, and otherwise returns err. It keeps the credentials
// only for the same host. It refuses a redirect from TLS to plaintext, and one to TLS if the transport is UDP.
func (o *Options) redirect(from *url.URL, err error) (*url.URL, error) {
	var s *StatusError
	if !errors.As(err, &s) || s.Location == "" {
		return nil, err
	}
	ref, perr := url.Parse(s.Location)
	if perr != nil {
		return nil, fmt.Errorf("%w, with an invalid Location", err)
	}
	to, perr := parseURL(from.ResolveReference(ref).String())
	if perr != nil {
		return nil, fmt.Errorf("%w, but %w", err, perr)
	}
	if to.Scheme != from.Scheme && (from.Scheme == "rtsps" || o.Transport == "udp") {
		return nil, fmt.Errorf("%w, to %s", err, to.Scheme)
	}
	if to.User == nil && to.Host == from.Host {
		to.User = from.User
	}
	return to, nil
}

// open is like Open, without following redirects.
func open(ctx context.Context, o Options, u *url.URL, start time.Time) (*Client, error) {
	v, err := describe(ctx, o, u, start)
	if err == nil {
		err = v.SetUp(ctx, o.Transport)
	}
	if err == nil {
		err = v.Play(ctx, "npt=0.000-")
	}
	if err != nil {
		if v != nil {
			v.Close()
		}
		return nil, err
	}
	return v, nil
}

// Describe connects to the server and sends only DESCRIBE. Continue with SetUp and Play, and close the Client when
// done. Describe follows no redirect; the target is in StatusError.Location.
func Describe(ctx context.Context, o Options) (*Client, error) {
	o.setDefaults()
	u, err := parseURL(o.URL)
	if err != nil {
		return nil, err
	}
	return describe(ctx, o, u, time.Now())
}

func describe(ctx context.Context, o Options, u *url.URL, start time.Time) (*Client, error) {
	conn, err := o.dial(ctx, u)
	if err != nil {
		return nil, err
	}
	v := newClient(o, conn, u, start)
	if err := v.describe(ctx); err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

// Hijack ends a Client that has sent only DESCRIBE, and returns its connection, the DESCRIBE response and the last CSeq
// used. conn is nil if the connection has ended or has unread input.
func (c *Client) Hijack() (conn net.Conn, response *wire.Response, cseq int) {
	return c.conn.hijack(), c.describeResponse, int(c.pending.cseq.Load())
}

func (o *Options) dial(ctx context.Context, u *url.URL) (net.Conn, error) {
	if o.Conn != nil {
		return o.Conn, nil
	}
	d := &net.Dialer{Timeout: o.Timeout}
	if u.Scheme == "rtsp" {
		dial := d.DialContext
		if o.Dial != nil {
			dial = o.Dial
		}
		return dial(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "554")))
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout) // also bounds the TLS handshake
	defer cancel()
	secure := &tls.Dialer{NetDialer: d, Config: o.TLS}
	return secure.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "322")))
}

func newClient(o Options, conn net.Conn, u *url.URL, start time.Time) *Client {
	size := bufferSize
	if o.Transport == "udp" {
		size = smallBuffer
	}
	v := &Client{
		opts: o, start: start, ssrc: rand.Uint32(), reportInterval: reportInterval, allBye: make(chan struct{}, 1),
		conn: connection{
			Conn: conn, secure: u.Scheme == "rtsps", input: tcp.BatchReader{Conn: conn},
			reading: make(chan struct{}, 1), dead: make(chan struct{}),
		},
		pending: pendingRequests{waiting: map[int]pendingRequest{}},
		session: session{keepAliveMethod: "OPTIONS"},
	}
	v.conn.br = bufio.NewReaderSize(&v.conn.input, size)
	v.conn.msgs = wire.NewLenientReader(v.conn.br)
	v.creds.User = u.User.Username()
	v.creds.Password, _ = u.User.Password()
	bare := *u
	bare.User = nil
	v.session.url = bare.String()
	return v
}

// SetUp sets up all tracks with transport "tcp" or "udp". If the server refuses, it may be called again with the other
// transport.
func (c *Client) SetUp(ctx context.Context, transport string) error {
	c.opts.Transport = transport
	if err := c.setUpAll(ctx); err != nil {
		return err
	}
	for _, t := range c.tracks {
		t.udp.punchNAT(c.ssrc)
	}
	return nil
}

// setUpAll sends SETUP for each track. With Options.Partial, error responses are fatal only if all tracks get one.
func (c *Client) setUpAll(ctx context.Context) (refused error) {
	left := len(c.tracks)
	for _, t := range c.tracks {
		err := c.setUpTrack(ctx, t)
		t.refused = err != nil
		if err == nil {
			continue
		}
		t.udp.close()
		refused = cmp.Or(refused, err)
		if left--; !c.opts.Partial || !errors.As(err, new(*StatusError)) {
			return err
		}
	}
	if left == 0 {
		return refused
	}
	return nil
}

// describe sends DESCRIBE, and derives the session URL and the tracks from the response.
func (c *Client) describe(ctx context.Context) error {
	res, err := c.do(ctx, "DESCRIBE", c.session.url, wire.Header{{Name: "Accept", Value: "application/sdp"}})
	if err != nil {
		return err
	}
	if c.sdp, err = sdp.Parse(res.Body); err != nil {
		return fmt.Errorf("DESCRIBE: %w: %w", ErrBadResponse, err)
	}
	c.describeResponse = res
	session, base := baseURLs(c.session.url, res)
	for _, m := range c.sdp.Media {
		if m.BackChannel {
			continue
		}
		t := &track{
			url: resolveControl(base, m.Control), media: m, codec: rtp.CodecOf(m.Encoding), index: len(c.tracks),
			rootedURL: rootedControl(base, m.Control), isVideo: m.Type == "video",
		}
		if !isSendable(t.url) {
			return fmt.Errorf("DESCRIBE: %w: invalid control URL", ErrBadResponse)
		}
		c.tracks = append(c.tracks, t)
		c.detectsKeyframes = c.detectsKeyframes || t.codec != rtp.Other
	}
	if len(c.tracks) == 0 {
		return fmt.Errorf("DESCRIBE: %w: no playable track", ErrBadResponse)
	}
	if !isSendable(session) {
		return fmt.Errorf("DESCRIBE: %w: invalid control URL", ErrBadResponse)
	}
	c.session.url, c.session.rootedURL = session, rootedControl(base, sessionControl(res.Body))
	return nil
}

// setUpTrack sends SETUP for t. Servers disagree on how to resolve a control URL with a leading slash, so if the server
// refuses one resulting URL, setUpTrack tries the other.
func (c *Client) setUpTrack(ctx context.Context, t *track) error {
	refused := c.trySetup(ctx, t)
	if !mayBeWrongURL(refused) || t.rootedURL == "" || t.rootedURL == t.url || !isSendable(t.rootedURL) {
		return refused
	}
	t.udp.close()
	appended := t.url
	t.url = t.rootedURL
	err := c.trySetup(ctx, t)
	if mayBeWrongURL(err) {
		t.url = appended
		return refused
	}
	if c.session.rootedURL != "" && isSendable(c.session.rootedURL) {
		c.session.url = c.session.rootedURL
	}
	return err
}

// mayBeWrongURL reports whether err is an error response about anything but the credentials or the transport. Cameras
// refuse an unknown track with 400, 404, 451, 454, 500 and more.
func mayBeWrongURL(err error) bool {
	s, ok := errors.AsType[*StatusError](err)
	return ok && s.Code >= 400 && s.Code != 401 && s.Code != 461
}

// trySetup sends one SETUP. MediaMTX closes the connection after it has refused one, as it does when it is full, so
// that refusal also stands for the requests that then get no response.
func (c *Client) trySetup(ctx context.Context, t *track) error {
	err := c.setup(ctx, t)
	switch {
	case err == nil, errors.As(err, new(*StatusError)):
		c.lastRefusal = err
	case c.lastRefusal != nil && ctx.Err() == nil && !errors.Is(err, ErrBadResponse):
		return c.lastRefusal
	}
	return err
}

func (c *Client) setup(ctx context.Context, t *track) error {
	profile := "RTP/AVP"
	var more wire.Header
	usesMIKEY := c.conn.secure && t.media.Encrypted()
	if usesMIKEY {
		profile = "RTP/SAVP"
		var err error
		if t.cipher, err = newCipher(c.ssrc); err != nil {
			return err
		}
		more = wire.Header{{Name: "KeyMgmt", Value: t.cipher.offer(t.url)}}
	}
	offer := fmt.Sprintf("%s/TCP;unicast;interleaved=%d-%d", profile, 2*t.index, 2*t.index+1)
	if c.opts.Transport == "udp" {
		if err := t.udp.listen(c.conn.Conn); err != nil {
			return err
		}
		port := portOf(t.udp.rtp)
		offer = fmt.Sprintf("%s;unicast;client_port=%d-%d", profile, port, port+1)
	}
	res, err := c.do(ctx, "SETUP", t.url, append(wire.Header{{Name: "Transport", Value: offer}}, more...))
	if err != nil {
		return err
	}
	if s := res.Header.Get("Session"); s != "" || c.session.id == "" {
		c.session.id, c.session.timeout = parseSession(s)
	}
	if usesMIKEY {
		err = t.cipher.accept(res.Header.Get("KeyMgmt"), t.media.Attribute("key-mgmt"), c.sdp.Attribute("key-mgmt"))
	}
	if !usesMIKEY || err != nil {
		t.cipher = offeredCipher(t, c.ssrc)
	}
	if err != nil && t.cipher == nil {
		return fmt.Errorf("SETUP: %w: %w", ErrBadResponse, err)
	}
	return c.applyTransport(t, res.Header.Get("Transport"))
}

// applyTransport records the transport that the server chose for t.
func (c *Client) applyTransport(t *track, chosen string) error {
	tr := parseTransport(chosen)
	if tr.tcp != (c.opts.Transport == "tcp") {
		return fmt.Errorf("SETUP: %w: requested %s, but the server chose another transport", ErrBadResponse,
			c.opts.Transport)
	}
	t.announcedSSRC = tr.ssrc
	if c.opts.Transport == "tcp" {
		c.routeChannels(t, tr)
		return nil
	}
	t.udp.setPeer(c.conn.Conn, tr)
	return nil
}

// routeChannels maps the interleaved channels in a SETUP response to track t. If the response names none, it uses the
// channels that the client requested.
func (c *Client) routeChannels(t *track, tr setupTransportParams) {
	if !tr.hasChannels {
		tr.rtp, tr.rtcp = 2*t.index, 2*t.index+1
	}
	if t.reports.channel = tr.rtcp; tr.rtp >= 0 {
		c.route[tr.rtp] = uint8(1 + 2*t.index)
	}
	if tr.rtcp >= 0 {
		c.route[tr.rtcp] = uint8(2 + 2*t.index)
	}
}
