package front

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// Each listener sends an error response to at most maxRefusing refused connections at a time, and spends at most
// refusalTimeout on each.
const (
	maxRefusing    = 64
	refusalTimeout = time.Second
)

// pendingConns holds accepted connections that are waiting for their first bytes: those that may send a PROXY protocol
// header, and those to be refused because the server is full. Each has its own goroutine, so that Accept never blocks
// on a client.
type pendingConns struct {
	l     *listener
	ready chan *conn
	done  chan struct{} // closed with the listener

	refusing chan struct{} // semaphore for refusals in progress

	wg    sync.WaitGroup
	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

func newPendingConns(l *listener) *pendingConns {
	return &pendingConns{l: l, ready: make(chan *conn), done: make(chan struct{}),
		refusing: make(chan struct{}, maxRefusing), conns: map[net.Conn]struct{}{}}
}

// start runs f(c) on a new goroutine, or closes c if the listener is closed.
func (p *pendingConns) start(c net.Conn, f func(net.Conn)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if proxy.IsClosed(p.done) {
		c.Close()
		return
	}
	p.conns[c] = struct{}{}
	p.wg.Go(func() {
		defer p.remove(c)
		defer proxy.Recover(p.l.log, p.l.panicScope(), func(error) { c.Close() })
		f(c)
	})
}

func (p *pendingConns) remove(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

// close closes all pending connections and waits for their goroutines.
func (p *pendingConns) close() {
	p.mu.Lock()
	if !proxy.IsClosed(p.done) {
		close(p.done)
	}
	for c := range p.conns {
		c.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// readProxyHeader reads c's PROXY protocol header and passes c to Accept under the client address that it names. A
// malformed header closes c, as does the lack of a required one.
func (p *pendingConns) readProxyHeader(c net.Conn) {
	l := p.l
	c.SetReadDeadline(time.Now().Add(l.firstByteTimeout)) //nolint:errcheck // the read reports it
	br := bufio.NewReader(c)
	h, err := proxyproto.Read(br)
	isOptional := !l.proxies.required.contains(addrPort(c.RemoteAddr()).Addr())
	isMissing := errors.Is(err, proxyproto.ErrNoProxyProtocol)
	if err != nil && (!isMissing || !isOptional) {
		isSilent := br.Buffered() == 0 && (isMissing || errors.Is(err, os.ErrDeadlineExceeded))
		l.dropBadProxyHeader(c, isSilent, err)
		return
	}
	c.SetReadDeadline(time.Time{}) //nolint:errcheck // the next read reports it
	remote := c.RemoteAddr()
	if h != nil && !h.Command.IsLocal() {
		if t, ok := h.SourceAddr.(*net.TCPAddr); ok {
			remote = t
		}
	}
	rest, _ := br.Peek(br.Buffered())
	accepted, refusal := l.checkGate(c, remote)
	if refusal != nil {
		p.refuse(c, rest, refusal)
		return
	}
	accepted.peeked = append([]byte(nil), rest...)
	accepted.isProxied = h != nil
	accepted.hadTLS = h != nil && reportsTLS(h)
	select {
	case p.ready <- accepted:
	case <-p.done:
		accepted.Close()
	}
}

// reportsTLS reports whether the client has used TLS. With many balancers, only their port shows that.
func reportsTLS(h *proxyproto.Header) bool {
	if to, ok := h.DestinationAddr.(*net.TCPAddr); ok && to.Port == 443 {
		return true
	}
	fields, _ := h.TLVs() // none if they are malformed
	ssl, ok := tlvparse.FindSSL(fields)
	return ok && ssl.ClientSSL()
}

// dropBadProxyHeader closes a connection whose PROXY header could not be read. It is counted as malformed unless it
// has sent nothing, like a TCP health check.
func (l *listener) dropBadProxyHeader(c net.Conn, silent bool, err error) {
	defer c.Close()
	if !silent {
		l.badProxyHeaders.Add(1)
		l.log.Debug("invalid PROXY protocol header", zap.Stringer("from", c.RemoteAddr()), zap.Error(err))
	}
}

// refuse closes a connection that admission control has refused. If the refusal is temporary, it first reads a request
// and sends an error response; a response sent before the request would be lost to a TCP reset. before holds the bytes
// already read from c.
func (p *pendingConns) refuse(c net.Conn, before []byte, r *proxy.Refusal) {
	defer c.Close()
	if !p.l.canRespond(r) {
		return
	}
	select {
	case p.refusing <- struct{}{}:
		defer func() { <-p.refusing }()
	default:
		return
	}
	c.SetDeadline(time.Now().Add(refusalTimeout)) //nolint:errcheck // the read reports it
	response := p.l.refusalResponse(io.MultiReader(bytes.NewReader(before), c), r)
	if response == nil {
		return
	}
	c.Write(response) //nolint:errcheck // the client has disconnected
	if t, ok := c.(*net.TCPConn); ok && t.CloseWrite() == nil {
		io.Copy(io.Discard, io.LimitReader(c, 64<<10)) //nolint:errcheck // wait for the client to close
	}
}

// canRespond reports whether a refused connection gets a response: only over plain HTTP or RTSP, and only for
// lack of capacity.
func (l *listener) canRespond(r *proxy.Refusal) bool {
	return l.tls == nil && (l.isHTTP() || l.isRTSP()) && (r.Reason == proxy.Full || r.Reason == proxy.TooMany)
}

// refusalResponse reads a request from c and returns r as a response in the listener's protocol, or nil if there is no
// valid request.
func (l *listener) refusalResponse(c io.Reader, r *proxy.Refusal) []byte {
	br := bufio.NewReaderSize(io.LimitReader(c, 32<<10), 4<<10)
	if l.protocol == "rtsp" {
		m, err := wire.NewReader(br).Next()
		if req, ok := m.(*wire.Request); err == nil && ok {
			return r.Response(req).Append(nil)
		}
		return nil
	}
	req, err := http.ReadRequest(br)
	if err != nil {
		return nil
	}
	return httpRefusal(r, req)
}

// httpRefusal formats r as an HTTP response with "Connection: close". req may be nil.
func httpRefusal(r *proxy.Refusal, req *http.Request) []byte {
	rec := &responseRecorder{header: http.Header{}}
	writeRefusal(rec, r)
	return rec.format(req)
}

// A responseRecorder is an in-memory [http.ResponseWriter].
type responseRecorder struct {
	header http.Header
	code   int
	body   bytes.Buffer
}

func (r *responseRecorder) Header() http.Header         { return r.header }
func (r *responseRecorder) WriteHeader(code int)        { r.code = code }
func (r *responseRecorder) Write(b []byte) (int, error) { return r.body.Write(b) }

// format returns the recorded response to req, with "Connection: close". req may be nil.
func (r *responseRecorder) format(req *http.Request) []byte {
	res := http.Response{
		StatusCode: r.code, ProtoMajor: 1, ProtoMinor: 1, Header: r.header, Request: req, Close: true,
		ContentLength: int64(r.body.Len()), Body: io.NopCloser(&r.body),
	}
	var b bytes.Buffer
	res.Write(&b) //nolint:errcheck // a Buffer does not fail
	return b.Bytes()
}
