//go:build e2e

package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"weir/proxy/proxytest"
)

// A tab is a Chromium page that a test controls through the DevTools protocol.
type tab struct {
	t      testing.TB
	conn   *websocket.Conn
	lastID int

	consoleErrors []string // see recordConsole
}

// openTab opens url until the test ends.
func openTab(t testing.TB, url string, flags ...string) *tab {
	t.Helper()
	profile := startChromium(t, url, append(flags, "--remote-debugging-port=0")...)
	var target string
	proxytest.WaitFor(t, "Chromium to open the page", func() bool {
		port, err := os.ReadFile(filepath.Join(profile, "DevToolsActivePort"))
		if err == nil {
			target, err = findTab(strings.TrimSpace(strings.SplitN(string(port), "\n", 2)[0]), url)
		}
		return err == nil
	})
	conn, res, err := websocket.Dial(t.Context(), target, nil)
	proxytest.Must(t, err)
	if res.Body != nil {
		res.Body.Close()
	}
	conn.SetReadLimit(64 << 20) // for screenshots
	t.Cleanup(func() { conn.CloseNow() })
	return &tab{t: t, conn: conn}
}

func findTab(port, url string) (target string, err error) {
	res, err := http.Get("http://127.0.0.1:" + port + "/json/list")
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	var all []struct{ Type, URL, WebSocketDebuggerURL string }
	if err := json.NewDecoder(res.Body).Decode(&all); err != nil {
		return "", err
	}
	for _, p := range all {
		if p.Type == "page" && p.URL == url {
			return p.WebSocketDebuggerURL, nil
		}
	}
	return "", errors.New("no such page")
}

// call sends a DevTools command and decodes its result.
func (b *tab) call(method string, params, result any) {
	b.t.Helper()
	proxytest.Must(b.t, b.tryCall(method, params, result))
}

// tryCall is like call, but returns an error that the browser reports.
func (b *tab) tryCall(method string, params, result any) error {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), proxytest.Timeout)
	defer cancel()
	b.lastID++
	proxytest.Must(b.t, wsjson.Write(ctx, b.conn, map[string]any{"id": b.lastID, "method": method, "params": params}))
	for {
		var res struct {
			ID                    int
			Method                string
			Params, Result, Error json.RawMessage
		}
		proxytest.Must(b.t, wsjson.Read(ctx, b.conn, &res))
		if res.ID != b.lastID {
			b.noteEvent(res.Method, res.Params)
			continue
		}
		if res.Error != nil {
			return fmt.Errorf("%s: %s", method, res.Error)
		}
		return json.Unmarshal(res.Result, result)
	}
}

// eval runs JavaScript in the page and decodes its value into result.
func (b *tab) eval(script string, result any) {
	b.t.Helper()
	var res struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails json.RawMessage
	}
	b.call("Runtime.evaluate", map[string]any{"expression": script, "returnByValue": true, "awaitPromise": true}, &res)
	if res.ExceptionDetails != nil {
		b.t.Fatalf("%s: %s", script, res.ExceptionDetails)
	}
	proxytest.Must(b.t, json.Unmarshal(res.Result.Value, result))
}

// screenshot saves a PNG of the page if -photos is set.
func (b *tab) screenshot(name string) {
	b.t.Helper()
	if *screenshotDir == "" {
		return
	}
	var res struct{ Data []byte }
	b.call("Page.captureScreenshot", map[string]any{"format": "png"}, &res)
	proxytest.Must(b.t, os.WriteFile(filepath.Join(*screenshotDir, name+".png"), res.Data, 0o644))
}

// A liveReport is the state of one player in testdata/live.html.
type liveReport struct {
	First, Behind, Time   float64 // time to first frame in ms; latency and position in s
	Gap                   float64 // longest time between two frames in ms, after the first 5 s
	Stalls, Frames, Width int
	AudioBytes            int // decoded
	Errors                []string
}

// openLivePlayers opens a page with one player per element of plays, which is a player's name and a URL.
func openLivePlayers(t testing.TB, plays ...string) *tab {
	server := httptest.NewServer(playerFiles())
	t.Cleanup(server.Close)
	return openTab(t, server.URL+"/live.html?"+url.Values{"src": plays}.Encode())
}

// playerFiles serves the pages in testdata, and the players' scripts.
func playerFiles() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServer(http.Dir("testdata")))
	for _, name := range []string{"hls.min.js", "dash.all.min.js", "shaka-player.compiled.js", "video.min.js"} {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			http.ServeFile(w, r, filepath.Join(playerDir, name))
		})
	}
	return mux
}

// awaitPlayers polls the players of an open page until done returns true. It returns an error if a player
// gives up, which hls.js, dash.js and Shaka do when the machine pauses.
func (b *tab) awaitPlayers(what string, reports *[]liveReport, done func() bool) (err error) {
	b.t.Helper()
	defer func() { b.t.Logf("%s: %+v", what, *reports) }() // also after a timeout
	proxytest.WaitFor(b.t, what, func() bool {
		b.eval("window.look ? look() : null", reports)
		for _, r := range *reports {
			if strings.Contains(strings.Join(r.Errors, " "), "fatal") {
				err = fmt.Errorf("%s: the player gave up: %v", what, r.Errors)
			}
		}
		return err != nil || done()
	})
	return err
}
