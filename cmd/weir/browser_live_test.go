package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// A liveReport is what a viewer has seen.
type liveReport struct {
	First, Behind, Time   float64 // ms, s, s
	Gap                   float64 // the longest time without another picture, in ms, but for the first 5 s
	Stalls, Frames, Width int
	Errors                []string
}

// liveTab opens a page that plays live streams. Each is the name of a player and an address.
func liveTab(t testing.TB, plays ...string) *tab {
	query := url.Values{"src": plays}
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServer(http.Dir("testdata/browser")))
	for _, name := range []string{"hls.min.js", "dash.all.min.js", "shaka-player.compiled.js"} {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			http.ServeFile(w, r, filepath.Join(players, name))
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return openTab(t, server.URL+"/live.html?"+query.Encode())
}

// awaitPlayers polls the players of a page that liveTab opened until done returns true. It returns an error if a player
// gives up, which hls.js, dash.js and Shaka do when the machine pauses.
func (b *tab) awaitPlayers(what string, reports *[]liveReport, done func() bool) (err error) {
	b.t.Helper()
	proxytest.WaitFor(b.t, what, func() bool {
		b.eval("window.look ? look() : null", reports)
		for _, r := range *reports {
			if strings.Contains(strings.Join(r.Errors, " "), "fatal") {
				err = fmt.Errorf("%s: the player gave up: %v", what, r.Errors)
			}
		}
		return err != nil || done()
	})
	b.t.Logf("%s: %+v", what, *reports)
	return err
}
