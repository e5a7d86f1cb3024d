package chain_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/cmd/weir/internal/node/chain"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A plain is a mode without optional methods.
type plain struct {
	proxy.Handler // the next mode
	serve         func(next http.Handler, w http.ResponseWriter, r *http.Request)
}

func (m *plain) ServeHTTP(w http.ResponseWriter, r *http.Request) { m.serve(m.Handler, w, r) }
func (*plain) Run(context.Context) error                          { return nil }
func (*plain) Ready() error                                       { return nil }
func (*plain) Status() any                                        { return nil }

// A resolving mode serves the stream NAME at NAME.EXT, and passes all else on.
type resolving struct {
	plain
	proxy.LadderResolver
	ext string
}

func (m *resolving) Resolve(_, p string) proxy.Route {
	if stream, ok := strings.CutSuffix(p, m.ext); ok {
		return proxy.Route{Kind: proxy.RouteContinuous, Stream: stream, Suffix: m.ext}
	}
	if path.Base(p) == "session" {
		return proxy.Route{Kind: proxy.RouteSession, Stream: path.Dir(p), Suffix: "/session", Exists: true}
	}
	return proxy.Route{Kind: proxy.RouteFile}
}

func (m *resolving) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	switch {
	case v.Route.Stream == "/missing":
		http.NotFound(w, r)
	case v.Route.Stream != "":
		io.WriteString(w, m.ext+" of "+v.Route.Stream)
	default:
		m.Handler.ServeHTTP(w, r)
	}
}

func (m *resolving) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	if p.Viewer.Route.Stream != "" {
		return &proxy.FastResponse{Header: []byte(m.ext + " of " + p.Viewer.Route.Stream)}
	}
	if next, ok := m.Handler.(proxy.FastHandler); ok {
		return p.OfferTo(next)
	}
	return nil
}

// A files mode has every file, as the cache does.
type files struct{ plain }

func (*files) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	io.WriteString(w, "file "+r.URL.Path)
}

func (*files) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	return &proxy.FastResponse{Header: []byte("file " + p.Path)}
}

type declaring struct{ plain }

func (*declaring) CanServePath(p string) bool { return strings.HasPrefix(p, "/own") }

func (*declaring) ServeHTTP(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "own") }

// A forwarding mode is a filter that keeps the fast path, on which it renames /alias to /cam.
type forwarding struct{ plain }

func (m *forwarding) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	p.Path = strings.Replace(p.Path, "/alias", "/cam", 1)
	return p.OfferTo(m.Handler.(proxy.FastHandler))
}

type serveFunc = func(next http.Handler, w http.ResponseWriter, r *http.Request)

// newChain builds a chain of the named modes. The mode "filter" calls filter.
func newChain(t *testing.T, names string, filter serveFunc) *chain.Chain {
	c := chain.New(proxy.Refuse)
	for _, name := range slices.Backward(strings.Fields(names)) {
		kind := chain.Custom
		if name == "splitter" || name == "cache" {
			kind = chain.Builtin
		}
		mode, err := c.Prepend(name, kind, func(next proxy.Handler, _ proxy.FastHandler) (proxy.Mode, error) {
			base := plain{next, http.Handler.ServeHTTP}
			return map[string]proxy.Mode{
				"splitter": &resolving{plain: base, ext: ".ts"}, "cache": &files{base},
				"declaring": &declaring{base}, "forwarding": &forwarding{base}, "filter": &plain{next, filter},
			}[name], nil
		})
		proxytest.Must(t, err)
		if splitter, ok := mode.(*resolving); ok {
			c.SetResolver(splitter)
		}
	}
	return c
}

// admit returns the viewer that admission control would.
func admit(c *chain.Chain, p string, isStreamOnly bool) *proxy.Viewer {
	route := c.Resolver().Resolve(http.MethodGet, p)
	return &proxy.Viewer{Method: http.MethodGet, Path: p, Route: route, StreamOnly: isStreamOnly}
}

// get returns the body of a successful response, or else the status text.
func get(c *chain.Chain, v *proxy.Viewer) string {
	w := httptest.NewRecorder()
	c.ServeHTTP(w, httptest.NewRequestWithContext(proxy.WithViewer(context.Background(), v), v.Method, v.Path, nil))
	if w.Code != http.StatusOK {
		return http.StatusText(w.Code) + w.Header().Get("Secret")
	}
	return w.Body.String()
}

func TestWhichModeAnswers(t *testing.T) {
	const file, streamOnly = false, true
	f := func(names, p string, isStreamOnly bool, want string, wantsHit bool) {
		t.Helper()
		c := newChain(t, names, http.Handler.ServeHTTP)
		if got := get(c, admit(c, p, isStreamOnly)); got != want {
			t.Errorf("%s: %s is %q, want %q", names, p, got, want)
		}
		h := c.Hit(&proxy.FastRequest{Path: p, Viewer: admit(c, p, isStreamOnly)})
		if (h != nil) != wantsHit || (wantsHit && string(h.Header) != want) {
			t.Errorf("%s: the hit for %s is %+v", names, p, h)
		}
	}
	f("declaring splitter cache", "/own", file, "own", false)
	f("declaring splitter cache", "/a.m4s", file, "file /a.m4s", true)
	f("splitter declaring cache", "/a.m4s", file, "file /a.m4s", true)
	f("filter splitter cache", "/a.m4s", file, "file /a.m4s", false)
	f("forwarding splitter cache", "/a.m4s", file, "file /a.m4s", true)
	f("cache splitter", "/cam.ts", file, "file /cam.ts", true)
	f("cache splitter", "/cam.ts", streamOnly, ".ts of /cam", true)
	f("declaring splitter", "/own.ts", file, "own", false)
	f("declaring splitter", "/own.ts", streamOnly, ".ts of /own", true)
	f("filter cache declaring splitter", "/own.ts", streamOnly, ".ts of /own", false)
	f("forwarding cache splitter", "/cam.ts", streamOnly, ".ts of /cam", false)
}

func TestSessionGoesStraightToItsMode(t *testing.T) {
	c := newChain(t, "filter cache splitter", func(http.Handler, http.ResponseWriter, *http.Request) {
		t.Error("a filter has seen a request without credentials")
	})
	if got := get(c, admit(c, "/cam/session", false)); got != ".ts of /cam" {
		t.Errorf("the answer is %q", got)
	}
}

func TestOnlyTheSplitterAnswersStreamOnlyRequests(t *testing.T) {
	f := func(name, p, want string, filter serveFunc) {
		t.Helper()
		c := newChain(t, "filter cache splitter", func(next http.Handler, w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Secret", "")
			filter(next, w, r)
		})
		if got := get(c, admit(c, p, true)); got != want {
			t.Errorf("%s: the answer is %q, want %q", name, got, want)
		}
	}
	f("answers", "/cam.ts", "Forbidden", func(_ http.Handler, w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Secret", " with a header")
		if _, err := io.WriteString(w, "secret"); err != nil {
			panic(http.ErrAbortHandler)
		}
	})
	f("redirects", "/cam.ts", "Forbidden", func(_ http.Handler, w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/secret", http.StatusFound)
	})
	f("writes nothing", "/cam.ts", "Forbidden", func(http.Handler, http.ResponseWriter, *http.Request) {})
	f("streams", "/cam.ts", "Forbidden", func(_ http.Handler, w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	f("hijacks", "/cam.ts", "Forbidden", func(_ http.Handler, w http.ResponseWriter, _ *http.Request) {
		http.NewResponseController(w).Hijack()
	})
	f("refuses", "/cam.ts", "Gone", func(_ http.Handler, w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusGone)
	})
	capitalize := func(next http.Handler, w http.ResponseWriter, r *http.Request) {
		held := httptest.NewRecorder()
		next.ServeHTTP(held, r)
		w.Write(bytes.ToUpper(held.Body.Bytes()))
	}
	f("edits the stream", "/cam.ts", ".TS OF /CAM", capitalize)
	f("replaces an error", "/missing.ts", "Forbidden", capitalize)
}

func TestChangedPathIsResolvedAfresh(t *testing.T) {
	f := func(from, to string, isStreamOnly bool, want string) {
		t.Helper()
		c := newChain(t, "filter splitter cache", func(next http.Handler, w http.ResponseWriter, r *http.Request) {
			r.URL.Path = to
			next.ServeHTTP(w, r)
		})
		if got := get(c, admit(c, from, isStreamOnly)); got != want {
			t.Errorf("%s as %s is %q, want %q", from, to, got, want)
		}
	}
	f("/alias", "/cam.ts", false, ".ts of /cam")
	f("/alias.ts", "/cam.ts", false, ".ts of /cam")
	f("/alias.ts", "/a.m4s", false, "file /a.m4s")
	f("/alias.ts", "/cam.ts", true, "Forbidden")
	f("/alias.ts", "/a.m4s", true, "Forbidden")
	c := newChain(t, "filter splitter cache", func(next http.Handler, w http.ResponseWriter, r *http.Request) {
		r.URL.Path = "/cam.ts"
		next.ServeHTTP(w, r)
	})
	publisher := admit(c, "/show.ts", false)
	publisher.Publish = true
	if got := get(c, publisher); got != "Forbidden" {
		t.Errorf("a publishing key plays %q", got)
	}
	c = newChain(t, "forwarding splitter cache", nil)
	if h := c.Hit(&proxy.FastRequest{Path: "/alias.ts", Viewer: admit(c, "/alias.ts", false)}); h != nil {
		t.Errorf("a changed path is the hit %q", h.Header)
	}
}

func TestLostFastPathIsLogged(t *testing.T) {
	for names, want := range map[string]int{
		"filter splitter cache": 1, "splitter filter cache": 1, "splitter cache filter": 0,
		"declaring forwarding splitter cache": 0,
	} {
		core, logs := observer.New(zap.InfoLevel)
		newChain(t, names, nil).LogSlowModes(zap.New(core))
		if got := logs.FilterField(zap.String("mode", "filter")).Len(); got != want || logs.Len() != want {
			t.Errorf("%s: %v", names, logs.All())
		}
	}
}
