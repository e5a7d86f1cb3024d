package api

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"

	"weir/proxy"
	"weir/proxy/problem"
)

// servePreview plays a stream to an operator, who may neither reach the viewers' listeners nor have credentials for
// them. The operator counts as a viewer.
func (s *Server) servePreview(w http.ResponseWriter, r *http.Request) error {
	path, err := cleanPath(r.PathValue("path"))
	switch site := r.Header.Get("Sec-Fetch-Site"); {
	case err != nil:
		return err
	case site == "cross-site" || site == "same-site": // the latter includes the viewers' port, with an origin's pages
		return problem.New(http.StatusForbidden, "other sites may not start a stream")
	case s.splitter == nil:
		return errNoSplitter
	case !s.newCatalog().has(path):
		return errNoStream
	}
	path += "/live.mp4"
	addr, _ := netip.ParseAddrPort(r.RemoteAddr) // the listener is TCP
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	ctx = proxy.WithViewer(proxy.WithStopper(ctx, requestCanceler(cancel)), &proxy.Viewer{
		Addr: addr, Protocol: "http", Method: r.Method, Path: path, UserAgent: r.UserAgent(),
		Route: s.splitter.Resolve(r.Method, path), StreamOnly: true,
	})
	req := r.WithContext(ctx)
	req.URL, req.Header = &url.URL{Path: path}, http.Header{}
	s.splitter.ServeHTTP(&previewWriter{w: w, header: http.Header{}}, req)
	return nil
}

// A requestCanceler is a [proxy.Stopper] that cancels a request.
type requestCanceler context.CancelFunc

func (cancel requestCanceler) End() { cancel() }

// A previewWriter passes on a viewer's response with no header but Content-Type. In particular it drops the CORS
// header, which would let any web page read the stream.
type previewWriter struct {
	w          http.ResponseWriter
	header     http.Header
	hasStarted bool
}

func (p *previewWriter) Header() http.Header { return p.header }
func (p *previewWriter) FlushError() error   { return http.NewResponseController(p.w).Flush() }

func (p *previewWriter) WriteHeader(code int) {
	if !p.hasStarted {
		p.hasStarted = true
		p.w.Header().Set("Content-Type", p.header.Get("Content-Type"))
		p.w.Header().Set("X-Accel-Buffering", "no") // for nginx
		p.w.WriteHeader(code)
	}
}

func (p *previewWriter) Write(b []byte) (int, error) {
	p.WriteHeader(http.StatusOK)
	return p.w.Write(b)
}
