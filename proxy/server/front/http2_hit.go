package front

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// maxHitWrite is the most bytes of an HTTP/2 hit that are written under one deadline.
const maxHitWrite = 1 << 20

// serveHTTP2Hit serves a request with the ready response of a [proxy.ExtendedFastHandler], and reports whether it did.
// net/http still does the framing and the flow control.
func (f *Front) serveHTTP2Hit(w *http2Writer, r *http.Request, x *exchange) bool {
	if f.fastHandler == nil || f.draining.Load() || !x.readHTTP2(r) {
		return false
	}
	x.viewer = f.newViewer(x, r.Method)
	x.viewer.Secure, x.viewer.Certificate = true, clientCertName(r.TLS)
	x.viewer.Request = r.Header
	h := f.findHit(r.Context(), x, w)
	if h == nil {
		return false
	}
	x.record.Protocol = r.Proto
	f.track(w, w.End)
	defer f.untrack(w)
	if f.sendHit(r.Context(), x, h, w) != nil {
		panic(http.ErrAbortHandler) // a truncated response must not look complete
	}
	return x.deferred == nil
}

// readHTTP2 completes a request whose header has been read, and reports whether it may be a hit.
func (r *fastPathRequest) readHTTP2(req *http.Request) bool {
	r.head, r.host = req.Method == http.MethodHead, req.Host
	r.isHTTP2 = true
	isSimple := (r.head || req.Method == http.MethodGet) && req.ContentLength == 0
	return isSimple && r.mayBeHTTP2Hit(req.RequestURI)
}

// mayBeHTTP2Hit parses the target of a GET or HEAD whose header has been read, and reports whether both allow a hit.
func (r *fastPathRequest) mayBeHTTP2Hit(target string) bool {
	if r.header.class > extendedRequest || r.header.namesTwoClients() {
		return false
	}
	return r.parseTarget(target) && r.path != readyPath
}

// writeHit implements hitWriter.
func (w *http2Writer) writeHit(x *exchange, h *proxy.FastResponse) (sent int64, err error) {
	setHitHeader(w.Header(), h.Header)
	w.keepAlive.apply(x.record.Status, x.record.Refusal, w.Header())
	w.keepAlive.c.l.hits.Add(1)
	w.WriteHeader(x.record.Status)
	sent, err = w.writeBody(h)
	return sent, w.causeOf(err)
}

// setHitHeader adds the fields of an encoded response header to h. It validates nothing, since net/http does.
func setHitHeader(h http.Header, encoded []byte) {
	_, lines, _ := strings.Cut(string(encoded), "\n")
	values := make([]string, 0, strings.Count(lines, "\n"))
	h["Content-Type"], h["Date"] = nil, nil // keeps net/http from adding them
	for line := range strings.Lines(lines) {
		name, value, isField := strings.Cut(line, ":")
		if !isField {
			break
		}
		values = append(values, textproto.TrimString(value))
		if before := h[name]; before != nil {
			h[name] = append(before, values[len(values)-1])
		} else {
			h[name] = slices.Clip(values[len(values)-1:])
		}
	}
}

// writeBody writes the body of a hit, and returns the number of bytes sent.
func (w *http2Writer) writeBody(h *proxy.FastResponse) (sent int64, err error) {
	allowed := 0 // bytes under the current deadline
	for _, b := range h.Body {
		for piece := range slices.Chunk(b, maxHitWrite) {
			allowed -= len(piece)
			if allowed < 0 && h.WriteTimeout > 0 {
				allowed = maxHitWrite - len(piece)
				_ = w.SetWriteDeadline(time.Now().Add(h.WriteTimeout)) // the write reports it
			}
			n, err := w.Write(piece)
			sent += int64(n)
			if err != nil {
				return sent, err
			}
		}
	}
	return sent, nil
}
