//go:build e2e

package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/coder/websocket"

	"weir/proxy/proxytest"
)

const firefox = "firefox-esr"

const firefoxPrefs = `
user_pref("services.settings.server", "data:,");
user_pref("fission.autostart", false);
user_pref("media.autoplay.default", 0);
`

// A firefoxTab is a Firefox page that a test controls through WebDriver BiDi, whose messages have the form of those of
// the DevTools protocol.
type firefoxTab struct {
	remote  *tab
	context string
}

// openFirefox opens an empty page until the test ends.
func openFirefox(t testing.TB) *firefoxTab {
	t.Helper()
	proxytest.Need(t, firefox, firefox)
	profile := tempProfile(t)
	proxytest.Must(t, os.WriteFile(filepath.Join(profile, "user.js"), []byte(firefoxPrefs), 0o600))
	spawnProgram(t, profile, "env", "HOME="+profile, firefox, "--headless", "--no-remote", "--window-size=640,480",
		"--profile", profile, "--remote-debugging-port=0")
	var server struct {
		Port int `json:"ws_port"`
	}
	proxytest.WaitFor(t, "Firefox to start", func() bool {
		b, _ := os.ReadFile(filepath.Join(profile, "WebDriverBiDiServer.json"))
		return json.Unmarshal(b, &server) == nil
	})
	url := fmt.Sprintf("ws://127.0.0.1:%d/session", server.Port)
	conn, _, err := websocket.Dial(t.Context(), url, nil) //nolint:bodyclose // it is the connection
	proxytest.Must(t, err)
	t.Cleanup(func() { conn.CloseNow() })
	remote := &tab{t: t, conn: conn}
	remote.call("session.new", map[string]any{"capabilities": struct{}{}}, new(any))
	var tree struct{ Contexts []struct{ Context string } }
	remote.call("browsingContext.getTree", struct{}{}, &tree)
	return &firefoxTab{remote, tree.Contexts[0].Context}
}

func (b *firefoxTab) navigate(url string) {
	b.remote.t.Helper()
	b.remote.call("browsingContext.navigate",
		map[string]string{"context": b.context, "url": url, "wait": "complete"}, new(any))
}

func (b *firefoxTab) waitUntil(expression string) {
	b.remote.t.Helper()
	params := map[string]any{
		"expression": "Boolean(" + expression + ")", "awaitPromise": false,
		"target": map[string]string{"context": b.context},
	}
	proxytest.WaitFor(b.remote.t, expression, func() bool {
		var res struct{ Result struct{ Value bool } }
		return b.remote.tryCall("script.evaluate", params, &res) == nil && res.Result.Value
	})
}
