package api

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/format/problem"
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
	}
	addr, _ := netip.ParseAddrPort(r.RemoteAddr) // the listener is TCP
	v := &proxy.Viewer{Addr: addr, Protocol: "http", Method: r.Method, Path: path, UserAgent: r.UserAgent()}
	mode, err := s.newCatalog().routePreview(v)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	req := r.WithContext(proxy.WithViewer(proxy.WithStopper(ctx, requestCanceler(cancel)), v))
	req.URL, req.Header = &url.URL{Path: v.Path}, http.Header{}
	if !v.StreamOnly {
		req.URL.RawQuery = r.URL.RawQuery // an origin's playlist may have added it
		copyHeaders(req.Header, r.Header, "Range")
	}
	v.Target, req.RequestURI = req.URL.RequestURI(), req.URL.RequestURI()
	mode.ServeHTTP(&previewWriter{w: w, header: http.Header{}}, req)
	return nil
}

// routePreview returns the mode that serves a preview, and completes the request for it. The path is that of a stream
// of the splitter, or of a file of a cached or relayed stream.
func (c streamCatalog) routePreview(v *proxy.Viewer) (http.Handler, error) {
	if c.cfg.Splitter != nil && c.has(v.Path) && !c.proxied[v.Path].isHTTP {
		v.Path += "/live.mp4"
		v.Route, v.StreamOnly = c.cfg.Splitter.Resolve(v.Method, v.Path), true
		return c.cfg.Splitter, nil
	}
	for path, p := range c.proxied {
		if p.preview() != "" && pathrule.IsUnder(v.Path, path) {
			if c.cfg.Cache != nil {
				return c.cfg.Cache, nil
			}
			return c.cfg.Relay, nil
		}
	}
	if c.cfg.Splitter == nil {
		return nil, errNoSplitter
	}
	return nil, errNoStream
}

func copyHeaders(to, from http.Header, names ...string) {
	for _, name := range names {
		if values := from[name]; values != nil {
			to[name] = values
		}
	}
}

// A requestCanceler is a [proxy.Stopper] that cancels a request.
type requestCanceler context.CancelFunc

func (cancel requestCanceler) End() { cancel() }

// A previewWriter passes on a viewer's response with only the headers that a video element needs. In particular it
// drops the CORS header, which would let any web page read the stream.
type previewWriter struct {
	w          http.ResponseWriter
	header     http.Header
	hasStarted bool
}

func (p *previewWriter) Header() http.Header { return p.header }
func (p *previewWriter) FlushError() error   { return http.NewResponseController(p.w).Flush() }

func (p *previewWriter) WriteHeader(code int) {
	if !p.hasStarted && code >= http.StatusOK {
		p.hasStarted = true
		p.w.Header().Set("Content-Type", mediaType(p.header.Get("Content-Type")))
		if code < http.StatusBadRequest { // the API replaces the body of an error
			copyHeaders(p.w.Header(), p.header, "Accept-Ranges", "Content-Length", "Content-Range")
		}
		p.w.Header().Set("X-Accel-Buffering", "no") // for nginx
		p.w.WriteHeader(code)
	}
}

// mediaType keeps an origin's pages and scripts from being run at the address of the admin API.
func mediaType(contentType string) string {
	if inertType.MatchString(contentType) {
		return contentType
	}
	return "application/octet-stream"
}

var inertType = regexp.MustCompile(
	`(?i)^((video|audio)/[\w.-]+|application/[\w.-]*mpegurl|text/(plain|vtt))(; ?\w+=([\w-]+|"[\w., -]*"))?$`)

func (p *previewWriter) Write(b []byte) (int, error) {
	p.WriteHeader(http.StatusOK)
	return p.w.Write(b)
}
