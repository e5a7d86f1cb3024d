package proxy_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"

	"weir/proxy"
)

// greeterFlags is the proxy.ModeRegistrar that a program passes to weircmd.Main.
func greeterFlags(fs *flag.FlagSet) proxy.ModeBuilder {
	text := fs.String("greeter.text", "hello", "`text` at /greeting")
	return func(env proxy.Env) (proxy.Mode, error) {
		if env.Dry { // only check the flags
			return nil, nil
		}
		return &greeter{Handler: env.Next, gate: env.Gate, text: *text}, nil
	}
}

type greeter struct {
	proxy.Handler // the next mode, which gets all RTSP
	gate          proxy.Admitter
	text          string
}

func (g *greeter) CanServePath(path string) bool { return path == "/greeting" }

func (g *greeter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ticket, refused := proxy.AdmitHTTP(g.gate, w, r)
	if refused != nil {
		return
	}
	defer ticket.Close()
	n, _ := fmt.Fprintf(w, "%s, %s", g.text, proxy.ViewerFrom(r.Context()).Subject)
	ticket.Sent(n)
}

func (g *greeter) Run(ctx context.Context) error { <-ctx.Done(); return nil }
func (g *greeter) Ready() error                  { return nil }
func (g *greeter) Status() any                   { return g.text }

// This builds a mode that serves one path, and calls it as an edge would.
func Example() {
	build := greeterFlags(flag.NewFlagSet("weir", flag.ExitOnError))
	mode, err := build(proxy.Env{Next: proxy.Refuse, Gate: proxy.Open})
	if err != nil {
		panic(err)
	}
	ctx := proxy.WithViewer(context.Background(), &proxy.Viewer{Subject: "guest"})
	w := httptest.NewRecorder()
	mode.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/greeting", nil))
	fmt.Println(w.Code, w.Body)
	// Output: 200 hello, guest
}
