package icecast

import (
	"html"
	"net/http"
	"path"
	"regexp"
	"strconv"
	"strings"

	"weir/proxy"
)

// A ListenersFunc returns how many more listeners a mount has at this edge than its origin can count, because they
// share one connection. That is -1 while the connection lingers without any.
type ListenersFunc func(mount string) int

// Serve passes r to next. If the response is a page of Icecast, its URLs then lead to the edge. They depend on the
// viewer's Host header, so this comes after the cache. listeners may be nil.
func Serve(next http.Handler, w http.ResponseWriter, r *http.Request, listeners ListenersFunc) {
	page := PageOf(r)
	if page == NoPage || proxy.ViewerFrom(r.Context()).Peer {
		next.ServeHTTP(w, r)
		return
	}
	page.serve(next, w, r, listeners)
}

func (page Page) serve(next http.Handler, w http.ResponseWriter, r *http.Request, listeners ListenersFunc) {
	held := &pageWriter{ResponseWriter: w}
	next.ServeHTTP(held, r)
	if !held.isHolding {
		return
	}
	if page != Status {
		held.text = localPlaylist(r, page, held.text)
	} else if s := parseStatus(held.text); s != nil {
		held.text = localStatus(r, s, listeners)
	} else {
		w.Header().Add("Weir-Warning", "the status is not valid JSON, so its URLs and counts are those of the origin")
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(held.text)))
	w.Header().Set("Cache-Control", "no-cache, no-store")
	held.release() //nolint:errcheck // the client has left
}

var links = map[Page]*regexp.Regexp{
	M3U:  regexp.MustCompile(`(?m)^(https?://[^\r\n]+)`),
	XSPF: regexp.MustCompile(`<location>([^<]+)`),
}

// localPlaylist replaces the link to the playlist's mount. The link keeps the request's query, because the player that
// opens the file has no other credentials.
func localPlaylist(r *http.Request, page Page, text []byte) []byte {
	mount := strings.TrimSuffix(r.URL.Path, path.Ext(r.URL.Path))
	found := links[page].FindSubmatch(text)
	if found == nil {
		return text
	}
	link, _, _ := strings.Cut(html.UnescapeString(string(found[1])), "?")
	if path.Base(link) != path.Base(mount) { // a file in the web root
		return text
	}
	v := proxy.ViewerFrom(r.Context())
	u := proxy.SignedURL(r, mount, v.PathToken)
	_, u.RawQuery, _ = strings.Cut(v.Target, "?")
	link = u.String()
	if page == XSPF {
		link = html.EscapeString(link)
	}
	return []byte(strings.Replace(string(text), string(found[1]), link, 1))
}

// localStatus replaces the URLs and the listener counts in a status. The mounts are beside it, under any prefix.
func localStatus(r *http.Request, s *status, listeners ListenersFunc) []byte {
	set(s.server, "host", proxy.PublicURL(r, "").Hostname())
	for _, m := range s.mounts {
		if m.mount() == "" {
			continue
		}
		mount, count := path.Join(path.Dir(r.URL.Path), m.mount()), get[int](m, "listeners")
		if listeners != nil {
			count = max(0, count+listeners(mount))
		}
		set(m, "listenurl", proxy.PublicURL(r, mount).String())
		set(m, "listeners", count)
		set(m, "listener_peak", max(count, get[int](m, "listener_peak")))
	}
	return s.encode()
}

// A pageWriter holds back a response if it is a page of Icecast.
type pageWriter struct {
	http.ResponseWriter
	isStarted, isHolding bool
	text                 []byte
}

// Unwrap supports http.ResponseController.
func (w *pageWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *pageWriter) WriteHeader(code int) {
	w.isStarted, w.isHolding = code >= http.StatusOK, IsPage(code, w.Header())
	if !w.isHolding {
		w.ResponseWriter.WriteHeader(code)
	}
}

// Write implements io.Writer.
func (w *pageWriter) Write(b []byte) (int, error) {
	if !w.isStarted {
		w.WriteHeader(http.StatusOK)
	}
	if !w.isHolding {
		return w.ResponseWriter.Write(b)
	}
	w.text = append(w.text, b...)
	if len(w.text) > MaxPage {
		w.Header().Add("Weir-Warning", "the page is too long to lead its URLs to the edge")
		return len(b), w.release()
	}
	return len(b), nil
}

// FlushError supports http.ResponseController.
func (w *pageWriter) FlushError() error {
	if w.isHolding {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *pageWriter) release() error {
	w.isHolding = false
	w.ResponseWriter.WriteHeader(http.StatusOK)
	_, err := w.ResponseWriter.Write(w.text)
	return err
}
