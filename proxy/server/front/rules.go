package front

import (
	"cmp"
	"flag"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/format/pathtoken"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/forward"
	"weir/proxy/traffic/httprule"
)

// Change applies -rule from a validated flag set.
func (f *Front) Change(fs *flag.FlagSet) { f.rules.Store(httprule.Of(fs)) }

// A refusalWriter applies the rules to a response that the front writes itself, with one call of WriteHeader.
type refusalWriter struct {
	http.ResponseWriter
	rules   httprule.Editor
	outcome *outcome.Record
}

var _ proxy.RefusalRecorder = refusalWriter{}

// RecordRefusal implements [proxy.RefusalRecorder].
func (w refusalWriter) RecordRefusal(r *proxy.Refusal) { w.outcome.Refusal = r }

// WriteHeader implements [http.ResponseWriter].
func (w refusalWriter) WriteHeader(code int) {
	if code == http.StatusMethodNotAllowed && !w.rules.Rules.Allows(http.MethodPost) {
		w.Header().Set("Allow", httprule.ReadMethods)
	}
	w.outcome.Status = code
	w.outcome.Trace.SetID(w.Header())
	w.rules.Edit(code, w.Header())
	w.ResponseWriter.WriteHeader(code)
}

// Write implements [io.Writer].
func (w refusalWriter) Write(b []byte) (int, error) {
	n, err := w.ResponseWriter.Write(b)
	w.outcome.Bytes += int64(n)
	return n, err
}

var errReadOnly = &proxy.Refusal{Reason: proxy.ReadOnly, Detail: "this path is read-only"}

// answerOf returns how the rules answer a request. They do not answer a peer, which has applied them to its viewer.
func (f *Front) answerOf(r *http.Request, x *exchange) httprule.Answer {
	set := f.rules.Load()
	if !set.CanAnswer() {
		return httprule.Answer{}
	}
	viewerPath, path, err := cleanPath(r.URL.EscapedPath())
	if err != nil || x.hasStrayToken(path) { // admitHTTP refuses it
		return httprule.Answer{}
	}
	if isPeer, _ := f.isPeer(r.Header.Get(peerHeader), viewerPath); isPeer && r.Method == http.MethodGet {
		return httprule.Answer{}
	}
	q := f.ruleRequest(f.viewerOf(r, x, viewerPath), x.conn, cmp.Or(r.Header.Get("Referer"), r.Header.Get("Origin")))
	q.Path, q.Escaped = path, proxy.OriginalPath(r.URL)
	q.IsSecure = q.IsSecure || forward.IsIcecastSource(r) // these encoders follow no redirect
	answer := set.Answer(&q)
	if answer.Action == httprule.CheckHealth && x.pathToken != "" {
		return httprule.Answer{}
	}
	return answer
}

// answerOfHit is answerOf for the fast path, which takes no requests of peers or encoders.
func (f *Front) answerOfHit(set *httprule.Set, x *exchange) httprule.Answer {
	if !set.CanAnswer() {
		return httprule.Answer{}
	}
	q := f.ruleRequest(x.viewer, x.conn, cmp.Or(x.header.get(refererField), x.header.get(originField)))
	q.Path = x.path
	q.Escaped, _, _ = strings.Cut(x.target, "?")
	return set.Answer(&q)
}

// ruleRequest describes the request of an unchecked viewer, without its path. c is nil for HTTP/2.
func (f *Front) ruleRequest(v *proxy.Viewer, c *conn, referer string) httprule.Request {
	return httprule.Request{
		Query: v.Query, Host: cmp.Or(v.Forwarded.Host, v.Host), Referer: referer,
		IsSecure: v.IsHTTPS() || c != nil && c.hadTLS, Resolver: f.cfg.Resolver,
	}
}

// isReadPreflight reports whether r is the CORS preflight request of a GET or HEAD.
func isReadPreflight(r *http.Request) bool {
	if r.Method != http.MethodOptions || r.Header.Get("Origin") == "" {
		return false
	}
	method := r.Header.Get("Access-Control-Request-Method")
	return method == http.MethodGet || method == http.MethodHead
}

// serveRulePreflight responds to a preflight under a cors rule, which leaves the permission to send cookies only to the
// sites that it names. Whether they may read the response to such a request is still up to the origin.
func serveRulePreflight(w refusalWriter, r *http.Request) {
	w.Header().Set("Access-Control-Allow-Credentials", "true")
	servePreflight(w, r)
}

// respond writes a rule's redirect, or its status that denies nothing.
func (f *Front) respond(w http.ResponseWriter, r *http.Request, v *proxy.Viewer, a httprule.Answer) {
	if servePreflight(w, r) { // it must not be redirected
		return
	}
	h := w.Header()
	switch {
	case a.Action == httprule.UseHTTPS:
		to, err := f.httpsURL(r, v)
		if err != nil {
			refuse(w, r, err)
			return
		}
		h.Set("Location", to)
	case strings.HasPrefix(a.Location, "/"):
		h.Set("Location", v.Forwarded.Prefix+a.Location)
	case a.Location != "":
		h.Set("Location", a.Location)
	}
	if v.PathToken != "" && a.Location != "" {
		publicURLEditor{v}.keepPathToken(h)
	}
	if r.Header.Get("Origin") != "" {
		h.Set("Access-Control-Allow-Origin", "*")
	}
	h.Set("Cache-Control", "private, no-store") // a CDN may not key by the scheme, the host or the query
	w.WriteHeader(a.Status)
}

var (
	errNoHost         = &proxy.Refusal{Reason: proxy.BadRequest, Detail: "this path needs HTTPS and a valid Host"}
	errUntrustedHTTPS = &proxy.Refusal{
		Reason: proxy.Forbidden,
		Detail: "this path needs HTTPS, and the proxy that reports it is not in -trusted-proxies",
	}
	errUnreportedHTTPS = &proxy.Refusal{
		Reason: proxy.Forbidden,
		Detail: "this path needs HTTPS; the proxy that terminates it must send X-Forwarded-Proto, and be in " +
			"-trusted-proxies",
	}
	errUnreportedTLS = &proxy.Refusal{
		Reason: proxy.Forbidden,
		Detail: "this path needs HTTPS, and the PROXY header reports neither TLS nor a client in -trusted-proxies; " +
			"in HAProxy, use send-proxy-v2-ssl",
	}
)

// httpsURL returns the URL of r with HTTPS. It fails if the viewer seems to have requested that URL already.
func (f *Front) httpsURL(r *http.Request, v *proxy.Viewer) (string, error) {
	requested := url.URL{Host: validHost(cmp.Or(v.Forwarded.Host, v.Host))}
	public := f.cfg.PublicAddress
	host, prefix := public.Host, public.EscapedPath()
	if public.Scheme != "https" {
		name, port := cmp.Or(public.Hostname(), requested.Hostname()), "443"
		if name == "" {
			return "", errNoHost
		}
		if own, ok := f.HTTPSAddr().(*net.TCPAddr); ok && v.Forwarded.Scheme == "" {
			port = strconv.Itoa(own.Port)
		}
		host, prefix = strings.TrimSuffix(net.JoinHostPort(name, port), ":443"), v.Forwarded.Prefix
	}
	if strings.EqualFold(host, strings.TrimSuffix(requested.Host, ":443")) {
		if err := checkRedirectLoop(r, &requested); err != nil {
			return "", err
		}
	}
	return "https://" + host + prefix + pathtoken.Segment(v.PathToken) + r.URL.RequestURI(), nil
}

// checkRedirectLoop returns a refusal if a request for the host of the HTTPS URL seems to have used TLS up to a proxy.
// Any client can forge the signs of that, so they admit no request.
func checkRedirectLoop(r *http.Request, requested *url.URL) error {
	claimed := cmp.Or(r.Header.Get(xForwardedProto), forwardedParameter(r.Header.Get(forwarded), "proto"))
	isClaimed := strings.HasPrefix(claimed, "https")
	isImplied := requested.Port() != "" || hasSecureFetchMetadata(r, requested.Hostname())
	c := http1Conn(r)
	switch {
	case !isClaimed && !isImplied:
		return nil
	case c != nil && c.isProxied:
		return errUnreportedTLS
	case isClaimed:
		return errUntrustedHTTPS
	}
	return errUnreportedHTTPS
}

// hasSecureFetchMetadata reports whether a browser has used HTTPS. Without that, it sends Sec-Fetch-Site only to
// loopback hosts (Fetch Metadata Request Headers §3).
func hasSecureFetchMetadata(r *http.Request, host string) bool {
	isLoopback := net.ParseIP(host).IsLoopback() || strings.HasSuffix("."+host, ".localhost")
	return r.Header.Get("Sec-Fetch-Site") != "" && !isLoopback
}
