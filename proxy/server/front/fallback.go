package front

import (
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/monitor/outcome"
	"weir/proxy/traffic/httprule"
)

// A folder's fallback page replaces a 404 by an internal redirect, as with nginx's try_files. The front does that,
// because only it knows that all modes lack a path. The rules and admission control thus judge both paths, and the
// cache stores the 404 and the page each under its own URL.

// fallbackOf returns the path of the page that may replace a 404 for an admitted viewer, or "". It ignores Accept,
// because the 404 of a client that wants no HTML varies by that header too.
func (f *Front) fallbackOf(v *proxy.Viewer) string {
	isViewerGet := v.Method == http.MethodGet && !v.Peer
	isOwnRoute := v.Route.Exists || v.Route.Kind > proxy.RoutePage         // any path that ends in a slash may be a player page
	isFileName := path.Ext(v.Path) != "" || strings.Contains(v.Path, "/.") // such as /.git/config
	if f.cfg.FallbackOf == nil || !isViewerGet || isOwnRoute || isFileName {
		return ""
	}
	return f.cfg.FallbackOf(v.Path)
}

// namesHTML reports whether an Accept header lists text/html. A wildcard does not count.
func namesHTML(accept string) bool {
	for element := range strings.SplitSeq(accept, ",") {
		if mediaType, params, _ := mime.ParseMediaType(element); mediaType == "text/html" {
			weight, err := strconv.ParseFloat(params["q"], 64)
			return err != nil || weight > 0
		}
	}
	return false
}

// serveWithFallback is serve for a request with needsFallback.
func (f *Front) serveWithFallback(
	w http.ResponseWriter, r *http.Request, x *exchange, rules httprule.Editor, rec *outcome.Record,
) {
	page := x.pageRequest(r) // serve removes the credentials from r
	header := w.Header().Clone()
	first := &fallbackWriter{ResponseWriter: w, holdsNotFound: namesHTML(x.header.get(acceptField))}
	f.serve(first, r, x.needs, rules, rec)
	if !first.isHeld {
		return
	}
	clear(w.Header())
	maps.Copy(w.Header(), header)

	next := newExchange(x.remote, x.conn)
	defer next.release()
	next.takesPathTokens, next.pathToken = x.takesPathTokens, x.pathToken
	next.fallbackFor = x.viewer.Path
	renewCookies(page, x.viewer.Approval)
	next.header.read(page.Header)
	last := &fallbackWriter{ResponseWriter: w, isPage: true, isPrivate: x.viewer.Protected, approval: x.viewer.Approval}
	f.serveRequest(last, page, next)
}

// renewCookies gives r the cookies that an approval, which may be nil, has set. The service may accept no others.
func renewCookies(r *http.Request, a *proxy.Approval) {
	if a == nil || a.Cookies == nil {
		return
	}
	var pairs []string
	isRenewed := map[string]bool{}
	for _, line := range a.Cookies {
		pair, _, _ := strings.Cut(line, ";")
		name, _, _ := strings.Cut(pair, "=")
		pairs = append(pairs, pair)
		isRenewed[name] = true
	}
	for pair := range strings.SplitSeq(strings.Join(r.Header["Cookie"], ";"), ";") {
		pair = strings.TrimSpace(pair)
		if name, _, _ := strings.Cut(pair, "="); name != "" && !isRenewed[name] {
			pairs = append(pairs, pair)
		}
	}
	r.Header.Set("Cookie", strings.Join(pairs, "; "))
}

// pageRequest returns a copy of r for the fallback page. It has the query as it was received, with any token.
func (x *exchange) pageRequest(r *http.Request) *http.Request {
	page := r.Clone(r.Context())
	_, query, _ := strings.Cut(r.RequestURI, "?")
	page.URL = &url.URL{Path: x.fallback, RawQuery: query}
	page.RequestURI = page.URL.RequestURI()
	return page
}

// A fallbackWriter adds Vary to the responses that depend on Accept, and may discard a 404.
type fallbackWriter struct {
	http.ResponseWriter
	holdsNotFound bool
	isPage        bool            // the response is that of the fallback page
	isPrivate     bool            // another client may be refused the requested path
	approval      *proxy.Approval // of the requested path; may be nil

	hasBegun bool
	isHeld   bool
}

// Unwrap supports [http.ResponseController].
func (w *fallbackWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements [http.ResponseWriter].
func (w *fallbackWriter) WriteHeader(status int) {
	if w.hasBegun {
		return
	}
	w.hasBegun = status >= http.StatusOK
	w.isHeld = w.holdsNotFound && status == http.StatusNotFound
	if w.isHeld {
		return
	}
	h := w.Header()
	if w.isPage || status == http.StatusNotFound {
		h["Vary"] = append(slices.Clip(h["Vary"]), "Accept") // the cache may share the slice
	}
	if w.approval != nil && w.approval.Cookies != nil { // those of the page's own approval come last, and win
		h["Set-Cookie"] = slices.Concat(w.approval.Cookies, h["Set-Cookie"])
	}
	if w.isPrivate {
		cachecontrol.MarkPrivate(h)
	}
	w.ResponseWriter.WriteHeader(status)
}

// body begins the response, and returns where its body goes.
func (w *fallbackWriter) body() io.Writer {
	w.WriteHeader(http.StatusOK)
	if w.isHeld {
		return io.Discard
	}
	return w.ResponseWriter
}

// Write implements [io.Writer].
func (w *fallbackWriter) Write(b []byte) (int, error) { return w.body().Write(b) }

// ReadFrom implements [io.ReaderFrom], so that files are still sent with sendfile.
func (w *fallbackWriter) ReadFrom(src io.Reader) (int64, error) { return io.Copy(w.body(), src) }

// FlushError supports [http.ResponseController].
func (w *fallbackWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if w.isHeld {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}
