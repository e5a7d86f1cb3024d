package front

import (
	"html"
	"io"
	"maps"
	"net/http"
	"strings"

	"weir/proxy"
	"weir/proxy/monitor/webui"
)

// An errorPage is a page for browsers, up to the point where the text of the error follows.
type errorPage struct {
	header http.Header
	start  []byte
}

// errorPages holds the pages by status. They are rendered once, so that a refusal costs little.
var errorPages = map[int]errorPage{
	http.StatusUnauthorized: newErrorPage("401", "Sign-in required",
		"Reload the page to enter your password, or open a link with a valid token."),
	http.StatusForbidden: newErrorPage("403", "Access denied",
		"Your link or account has expired or does not cover this page, or your address is blocked."),
	http.StatusNotFound: newErrorPage("404", "Not found",
		"There is no stream or file at this address. Check its spelling."),
	http.StatusTooManyRequests: newErrorPage("429", "Limit reached",
		"You have too many streams open, or opened them too quickly. Close one, wait a moment and reload the page."),
}

// tokenPage replaces the page of 401 at an edge that takes no passwords.
var tokenPage = newErrorPage("401", "Sign-in required",
	"This page needs a link with a valid token. Check that your link is complete.")

const errorHTML = `{{template "head" .Title}}
<main class="panel">
<p class="status muted">{{.Status}}</p>
<h1>{{.Title}}</h1>
<p>{{.Advice}}</p>
`

const errorCSS = `
body { display: grid; place-items: center; min-height: 100vh; padding: 16px; }
main.panel { display: grid; justify-items: center; gap: 12px; width: min(440px, 100%); padding: 32px 24px; }
main { text-align: center; overflow-wrap: anywhere; }
.status { font-size: 56px; font-weight: 700; line-height: 1; }
@media (max-height: 340px) {
  body { padding: 0; background: var(--panel); }
  main.panel { gap: 4px; padding: 8px; border: 0; font-size: 13px; }
  .status, code { display: none; }
}
`

func newErrorPage(status, title, advice string) errorPage {
	type text struct{ Status, Title, Advice string }
	h := http.Header{"Cache-Control": {"no-store"}}
	return errorPage{h, webui.NewPage[text](errorHTML, errorCSS, "").Render(h, text{status, title, advice})}
}

// isNavigation reports whether an Accept header is that of a browser that loads a page. Java's HTTP client, which some
// players use, also asks for HTML first, but lists a bare "*".
func isNavigation(accept string) bool {
	return strings.HasPrefix(accept, "text/html") && !strings.Contains(accept, " *;")
}

// isEmbedded reports whether r loads a page into a frame. Browsers send Sec-Fetch-Dest only over HTTPS.
func isEmbedded(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Dest") == "iframe" || r.URL.Query().Has("embed")
}

// An errorPageWriter wraps a plain-text error, as [http.Error] writes it, in an errorPage. All other responses pass
// unchanged, such as an origin's own error page.
type errorPageWriter struct {
	http.ResponseWriter
	target      string // of the request, as received
	isEmbedded  bool
	hasBadToken bool // the URL has a token that opens no page
	isPage      bool
}

// newErrorPageWriter returns the writer for the request of v. refusal is the result of admitHTTP.
func newErrorPageWriter(w http.ResponseWriter, r *http.Request, v *proxy.Viewer, refusal error) *errorPageWriter {
	hasToken := v.PathToken != "" || v.CredentialQuery() != ""
	isRejected := refusal != nil && proxy.Refused(refusal).Reason == proxy.Forbidden
	return &errorPageWriter{
		ResponseWriter: w, target: r.RequestURI, isEmbedded: isEmbedded(r),
		hasBadToken: hasToken && isRejected && !proxy.Refused(refusal).IsOutOfScope,
	}
}

// Unwrap supports [http.ResponseController].
func (w *errorPageWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements [http.ResponseWriter].
func (w *errorPageWriter) WriteHeader(status int) {
	h := w.Header()
	page, hasPage := errorPages[status]
	if !hasPage || h.Get("Content-Type") != "text/plain; charset=utf-8" ||
		h.Get("X-Content-Type-Options") != "nosniff" || h.Get("Content-Encoding") != "" {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	if status == http.StatusUnauthorized && strings.HasPrefix(h.Get("WWW-Authenticate"), "Bearer ") {
		page = tokenPage
	}
	w.isPage = true
	h.Del("Content-Length")
	maps.Copy(h, page.header.Clone())
	w.ResponseWriter.WriteHeader(status)
	w.ResponseWriter.Write(page.start) //nolint:errcheck // the next Write reports it
	// HTML needs no end tags at the end of the file.
	io.WriteString(w.ResponseWriter, w.homeLink(status)+`<code class="muted">`) //nolint:errcheck // as above
}

// homeLink returns a link to the top level, unless that is the page itself, would get the same refusal, or would open
// in a frame. The link is relative because of reverse proxies, and keeps the query because it may hold a token.
func (w *errorPageWriter) homeLink(status int) string {
	path, query, hasQuery := strings.Cut(w.target, "?")
	isBelowHome := path != "/" && strings.HasPrefix(path, "/")
	isRefusedToo := status == http.StatusUnauthorized || w.hasBadToken
	if isRefusedToo || w.isEmbedded || !isBelowHome {
		return ""
	}
	to := "./" + strings.Repeat("../", strings.Count(path, "/")-1)
	if hasQuery {
		to += "?" + query
	}
	return `<a class="button primary" href="` + html.EscapeString(to) + `">Go to the home page</a>`
}

// Write implements [io.Writer].
func (w *errorPageWriter) Write(b []byte) (int, error) {
	if !w.isPage {
		return w.ResponseWriter.Write(b)
	}
	if _, err := io.WriteString(w.ResponseWriter, html.EscapeString(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// ReadFrom implements [io.ReaderFrom], so that downloads are still sent with sendfile.
func (w *errorPageWriter) ReadFrom(src io.Reader) (int64, error) {
	if w.isPage {
		return io.Copy(struct{ io.Writer }{w}, src)
	}
	return io.Copy(w.ResponseWriter, src)
}
