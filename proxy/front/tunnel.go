package front

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/rtsp"
)

// cookieField names a tunnel in both of its halves.
const tunnelCookieHeader = "X-Sessioncookie"

// A half is a request of HTTP that is half of a tunnel for RTSP.
type tunnelLeg struct {
	isPost bool
	cookie string
	rest   []byte // what has come behind its header
}

// Error implements error: it is why there is no first request of RTSP on that connection yet.
func (*tunnelLeg) Error() string { return "half of a tunnel" }

// halfOf returns what a request of HTTP is half of; nil for anything else.
func parseTunnelLeg(r *http.Request) *tunnelLeg {
	h := &tunnelLeg{isPost: r.Method == http.MethodPost, cookie: r.Header.Get(tunnelCookieHeader)}
	kind := r.Header.Get("Accept")
	if h.isPost {
		kind = r.Header.Get("Content-Type")
	}
	if h.cookie == "" || !h.isPost && r.Method != http.MethodGet || !strings.Contains(strings.ToLower(kind), rtsp.TunnelContentType) {
		return nil
	}
	return h
}

// peekHalf returns the half of a tunnel that a connection for RTSP begins with; nil if it begins otherwise. A
// header is no longer than the buffer.
func peekTunnelLeg(br *bufio.Reader) *tunnelLeg {
	if b, err := br.Peek(5); err != nil || string(b[:4]) != "GET " && string(b) != "POST " {
		return nil
	}
	for {
		b, _ := br.Peek(br.Buffered())
		if i := bytes.Index(b, []byte("\r\n\r\n")); i >= 0 {
			r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(b[:i+4])))
			if err != nil {
				return nil
			}
			h := parseTunnelLeg(r)
			if h != nil {
				h.rest = bytes.Clone(b[i+4:])
			}
			return h
		}
		if _, err := br.Peek(len(b) + 1); err != nil {
			return nil
		}
	}
}

// tunnel makes a connection of a half. It is nil for a POST, which has become a part of the one that its GET made,
// and for what has no other half.
func (f *Front) joinTunnel(c *conn, stream net.Conn, h *tunnelLeg) net.Conn {
	remote := addrPort(c.RemoteAddr()).Addr()
	if h.isPost {
		body := io.MultiReader(bytes.NewReader(h.rest), stream)
		c.inTunnel = f.tunnels.Join(remote, h.cookie, stream, body) == nil
		return nil
	}
	stream.SetWriteDeadline(time.Now().Add(f.cfg.FirstByte)) //nolint:errcheck // the write says it
	t, err := f.tunnels.Open(remote, h.cookie, stream)
	if err != nil { // another tunnel has that cookie
		stream.Write(httpRefusal(&proxy.Refusal{Reason: proxy.WrongState}, nil)) //nolint:errcheck // it is closed anyway
		return nil
	}
	c.tunnel = t
	if _, err := io.WriteString(t, rtsp.TunnelResponse); err != nil {
		return nil
	}
	t.SetWriteDeadline(time.Time{}) //nolint:errcheck // the next write says it
	return t
}

// serveHalf takes a half of a tunnel out of HTTP's hands, and reports whether the request was one.
func (f *Front) serveTunnelLeg(w http.ResponseWriter, r *http.Request) bool {
	h := parseTunnelLeg(r)
	if h == nil {
		return false
	}
	c := http1Conn(r)
	if c == nil { // HTTP/2, where nobody has a connection to himself
		return false
	}
	stream, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return false
	}
	if remote := f.requestAddr(r); remote.IsValid() {
		c.remote = net.TCPAddrFromAddrPort(remote)
	}
	h.rest, _ = buffered.Peek(buffered.Reader.Buffered())
	h.rest = bytes.Clone(h.rest)
	if r.TLS == nil {
		stream = c
	} else {
		c.certName = clientCertName(r.TLS)
	}
	srv := r.Context().Value(http.ServerContextKey).(*http.Server)
	ctx, cancel := context.WithCancel(srv.BaseContext(nil)) // the front's: that of the request ends with the handler
	f.track(c, cancel)
	go f.serveRTSP(ctx, cancel, c, func() net.Conn { return f.joinTunnel(c, stream, h) })
	return true
}
