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
	"weir/proxy/protocol/rtsp"
)

// tunnelCookieHeader pairs the GET and the POST of an RTSP-over-HTTP tunnel.
const tunnelCookieHeader = "X-Sessioncookie"

// An rtspTunnelHalf is the GET or a POST request of an RTSP-over-HTTP tunnel.
type rtspTunnelHalf struct {
	isPost bool
	cookie string
	rest   []byte // bytes already read after the header
}

// Error lets firstRequest return an rtspTunnelHalf in place of an RTSP request.
func (*rtspTunnelHalf) Error() string { return "HTTP request for an RTSP tunnel" }

// parseTunnelLeg returns nil unless r belongs to an RTSP tunnel.
func parseTunnelLeg(r *http.Request) *rtspTunnelHalf {
	h := &rtspTunnelHalf{isPost: r.Method == http.MethodPost, cookie: r.Header.Get(tunnelCookieHeader)}
	kind := r.Header.Get("Accept")
	if h.isPost {
		kind = r.Header.Get("Content-Type")
	}
	if h.cookie == "" || !h.isPost && r.Method != http.MethodGet ||
		!strings.Contains(strings.ToLower(kind), rtsp.TunnelContentType) {
		return nil
	}
	return h
}

// peekHTTPRequest returns the HTTP GET, HEAD or POST with which a connection on the RTSP port begins, and the buffered
// bytes after its header. It returns nil for anything else. The header must fit into br's buffer.
func peekHTTPRequest(br *bufio.Reader) (r *http.Request, rest []byte) {
	start, _ := br.Peek(len("POST "))
	method, _, _ := strings.Cut(string(start), " ")
	if method != http.MethodGet && method != http.MethodHead && method != http.MethodPost {
		return nil, nil
	}
	for {
		b, _ := br.Peek(br.Buffered())
		if i := bytes.Index(b, []byte("\r\n\r\n")); i >= 0 {
			r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(b[:i+4])))
			if err != nil {
				return nil, nil
			}
			return r, b[i+4:]
		}
		if _, err := br.Peek(len(b) + 1); err != nil {
			return nil, nil
		}
	}
}

// joinTunnel handles one request of an RTSP-over-HTTP tunnel. For a GET, it opens a tunnel and returns it, or nil on
// failure. For a POST, it adds the connection to the matching GET's tunnel and returns nil.
func (f *Front) joinTunnel(c *conn, stream net.Conn, h *rtspTunnelHalf) net.Conn {
	remote := addrPort(c.RemoteAddr()).Addr()
	if h.isPost {
		body := io.MultiReader(bytes.NewReader(h.rest), stream)
		c.inTunnel = f.tunnels.Join(remote, h.cookie, stream, body) == nil
		return nil
	}
	stream.SetWriteDeadline(time.Now().Add(f.cfg.RequestTimeout)) //nolint:errcheck // the write reports it
	t, err := f.tunnels.Open(remote, h.cookie, stream)
	if err != nil { // the cookie is in use
		stream.Write(httpRefusal(&proxy.Refusal{Reason: proxy.WrongState}, nil)) //nolint:errcheck // closing anyway
		return nil
	}
	c.tunnel = t
	if _, err := io.WriteString(t, rtsp.TunnelResponse); err != nil {
		return nil
	}
	t.SetWriteDeadline(time.Time{}) //nolint:errcheck // the next write reports it
	return t
}

// serveTunnelLeg hijacks the connection if r belongs to an RTSP tunnel, and reports whether it did.
func (f *Front) serveTunnelLeg(w http.ResponseWriter, r *http.Request) bool {
	h := parseTunnelLeg(r)
	if h == nil {
		return false
	}
	c := http1Conn(r)
	if c == nil { // HTTP/2 connections cannot be hijacked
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
	}
	srv := r.Context().Value(http.ServerContextKey).(*http.Server)
	ctx, cancel := context.WithCancel(srv.BaseContext(nil)) // the request's context ends with the handler
	f.track(c, cancel)
	go f.serveRTSP(ctx, cancel, c, func() net.Conn { return f.joinTunnel(c, stream, h) })
	return true
}
