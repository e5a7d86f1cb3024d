package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"weir/proxy/proxytest"
)

// The edge that owns a file gives its peers a wildcard of its own, which says nothing about the origin's list.
func TestClusterKeepsTheListOfSites(t *testing.T) {
	t.Parallel()
	const listed = "https://listed.example"
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Origin") == listed {
			w.Header().Set("Access-Control-Allow-Origin", listed)
		}
		io.WriteString(w, "media")
	}))
	defer origin.Close()
	a, b := startCluster(t, "-origin "+origin.URL)
	for _, c := range []struct{ site, want string }{{"", "*"}, {listed, listed}, {"https://other.example", ""}} {
		for n := range 8 {
			for _, edge := range []program{a, b} {
				req, err := http.NewRequest(http.MethodGet, fmt.Sprintf("%s/%d.mp4", edge.http, n), nil)
				proxytest.Must(t, err)
				if c.site != "" {
					req.Header.Set("Origin", c.site)
				}
				res, err := http.DefaultClient.Do(req)
				proxytest.Must(t, err)
				proxytest.ReadAll(t, res.Body)
				res.Body.Close()
				if got := res.Header.Get("Access-Control-Allow-Origin"); got != c.want {
					t.Errorf("%s from %q allows %q, want %q", req.URL, c.site, got, c.want)
				}
			}
		}
	}
}
