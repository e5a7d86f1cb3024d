package health

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/bluenviron/gortmplib/pkg/handshake"
)

// A Probe is an active health check of one server. It is not safe for concurrent use, because an HLS probe keeps state
// between calls. The zero Probe always fails.
type Probe struct {
	// Kind selects the check:
	//
	//	tcp       the server accepts a connection and completes any TLS handshake
	//	rtsp      it responds to OPTIONS with any status
	//	rtmp      it completes the RTMP handshake
	//	describe  it responds to DESCRIBE of Path with 200 and an SDP
	//	http      it responds to GET of Path with a status from Low to High
	//	hls       the playlist at Path has ended, or advances within three target
	//	          durations (at least 30 s) across calls of Do
	Kind      string
	Path      string // decoded and relative to the target URL; empty means that URL itself
	Query     string // not decoded
	Low, High int

	SignIn       bool // an rtsp probe also sends DESCRIBE, to verify the credentials
	SignInStatus int  // status code of the response to DESCRIBE; 0 if none

	Edge EdgeState // according to the last response to an rtsp probe

	seen playlistProgress
}

// An EdgeState says whether a server is a Weir edge, and whether that wants new sessions.
type EdgeState int

// The states of a probed server.
const (
	NoEdge EdgeState = iota
	EdgeReady
	EdgeDraining // or it does not know its origins yet
)

// A Target is the server that a Probe checks.
type Target struct {
	URL    *url.URL    // base URL for Probe.Path, including credentials
	Addr   string      // host:port to dial
	TLS    *tls.Config // nil for plaintext; owned by the caller
	Header http.Header // added to HTTP requests; a Host header overrides the URL's host
	// Dial opens the connection. If it is nil, a zero [net.Dialer] is used.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// ParseProbe parses the value of an origin's probe= option, such as tcp, describe:/live/clock or http:/health=200-299.
func ParseProbe(s string) (Probe, error) {
	kind, rest, hasPath := strings.Cut(s, ":")
	p := Probe{Kind: kind, Low: 200, High: 399}
	switch kind {
	case "tcp", "rtsp", "rtmp":
		if hasPath {
			return Probe{}, fmt.Errorf("%s takes no path", kind)
		}
		return p, nil
	case "describe":
		if !hasPath {
			return p, nil
		}
	case "http":
		var err error
		if rest, err = p.cutStatus(rest); err != nil {
			return Probe{}, err
		}
	case "hls":
	default:
		return Probe{},
			errors.New("must be one of tcp, rtsp, rtmp, describe:/path, http:/path, http:/path=200-399, hls:/path")
	}
	path, query, _ := strings.Cut(rest, "?")
	if !strings.HasPrefix(path, "/") || strings.ContainsFunc(rest, isControl) {
		return Probe{}, fmt.Errorf("%s needs a path, as in %s:/live", kind, kind)
	}
	p.Path, p.Query = path, strings.ReplaceAll(query, " ", "%20")
	return p, nil
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

// cutStatus removes a trailing =200 or =200-399 from s and stores the status range in p.
func (p *Probe) cutStatus(s string) (rest string, err error) {
	i := strings.LastIndexByte(s, '=')
	if i < 0 || strings.Trim(s[i+1:], "0123456789-") != "" {
		return s, nil // no status suffix; any "=" belongs to the path
	}
	low, high, isRange := strings.Cut(s[i+1:], "-")
	if !isRange {
		high = low
	}
	var err1, err2 error
	p.Low, err1 = strconv.Atoi(low)
	p.High, err2 = strconv.Atoi(high)
	if err1 != nil || err2 != nil || p.Low < 100 || p.High > 599 || p.Low > p.High {
		return "", errors.New("the status must be a code from 100 to 599, or a range such as =200-399")
	}
	return s[:i], nil
}

// IsHTTP reports whether the probe uses HTTP.
func (p *Probe) IsHTTP() bool { return p.Kind == "http" || p.Kind == "hls" }

// AppliesTo reports whether the probe can check a server of the protocol rtsp, rtmp or http.
func (p *Probe) AppliesTo(protocol string) bool {
	switch p.Kind {
	case "tcp":
		return true
	case "describe":
		return protocol == "rtsp"
	case "hls":
		return protocol == "http"
	}
	return protocol == p.Kind
}

// DefaultProbe returns the health check for an origin of the protocol rtsp, rtmp or http.
func DefaultProbe(protocol string) Probe {
	if protocol == "http" { // no path is known to exist
		return Probe{Kind: "tcp"}
	}
	return Probe{Kind: protocol}
}

// Do runs the check once, within the deadline of ctx. Its errors contain no credentials or query strings.
func (p *Probe) Do(ctx context.Context, t Target) error {
	c, err := t.open(ctx)
	if err != nil {
		return fmt.Errorf("%s probe: %w", p.Kind, err)
	}
	defer c.Close()
	stop := context.AfterFunc(ctx, func() { c.Close() }) //nolint:errcheck // unblocks pending I/O
	defer stop()
	err = p.check(c, t)
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%s probe: %w", p.Kind, err)
	}
	return nil
}

// check runs the probe's protocol exchange on c, which Do closes on timeout.
func (p *Probe) check(c net.Conn, t Target) error {
	switch p.Kind {
	case "tcp":
		return nil
	case "rtsp":
		return p.options(c, t)
	case "rtmp":
		_, _, err := handshake.DoClient(c, false, false)
		return err
	case "describe":
		return p.describe(newRTSPClient(c), t)
	case "http":
		return p.get(c, t)
	case "hls":
		return p.playlist(c, t, time.Now())
	}
	return errors.New("unknown probe kind")
}

// open dials the target and performs the TLS handshake, if any.
func (t *Target) open(ctx context.Context) (net.Conn, error) {
	dial := t.Dial
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	c, err := dial(ctx, "tcp", t.Addr)
	if err != nil || t.TLS == nil {
		return c, err
	}
	secure := tls.Client(c, t.TLS)
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close() //nolint:errcheck // the handshake error takes precedence
		return nil, err
	}
	return secure, nil
}

// URL returns the URL that the probe requests from t, without credentials.
func (p *Probe) URL(t Target) *url.URL {
	u := *t.URL
	u.User = nil
	if p.Path != "" {
		u.Path, u.RawPath = strings.TrimSuffix(u.Path, "/")+p.Path, ""
		u.RawQuery = p.Query
	}
	return &u
}

// A statusError is a response whose status code fails the probe.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return "status " + e.text }

// IsAuthFailure reports whether err is from a probe that failed with status 401 or 403.
func IsAuthFailure(err error) bool {
	var e *statusError
	return errors.As(err, &e) && (e.code == 401 || e.code == 403)
}
