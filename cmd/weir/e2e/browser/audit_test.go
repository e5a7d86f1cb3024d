//go:build e2e

package browser

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"weir/proxy/proxytest"
)

// recordConsole starts to collect the page's errors for consoleErrors.
func (b *tab) recordConsole() {
	b.call("Log.enable", struct{}{}, new(any))
	b.call("Runtime.enable", struct{}{}, new(any))
}

// noteEvent keeps a DevTools event if it is an uncaught exception or an error in the console.
func (b *tab) noteEvent(method string, params json.RawMessage) {
	text := string(params)
	if method == "Runtime.exceptionThrown" ||
		method == "Log.entryAdded" && strings.Contains(text, `"level":"error"`) ||
		method == "Runtime.consoleAPICalled" && strings.Contains(text, `"type":"error"`) {
		b.consoleErrors = append(b.consoleErrors, text)
	}
}

// emulate sets the window's width, and the color scheme: light or dark.
func (b *tab) emulate(width int, scheme string) {
	b.call("Emulation.setDeviceMetricsOverride",
		map[string]any{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false}, new(any))
	b.call("Emulation.setEmulatedMedia",
		map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}}, new(any))
}

// pressKey presses a key that has the given name and Windows key code.
func (b *tab) pressKey(key string, code int) {
	event := map[string]any{"type": "keyDown", "key": key, "windowsVirtualKeyCode": code}
	b.call("Input.dispatchKeyEvent", event, new(any))
}

// audit fails the test for each finding of axe-core in the page.
func (b *tab) audit(page string) {
	b.t.Helper()
	needBrowser(b.t, "axe.min.js")
	axe, err := os.ReadFile(filepath.Join(playerDir, "axe.min.js"))
	proxytest.Must(b.t, err)
	var isLoaded bool
	if b.eval(`'axe' in window`, &isLoaded); !isLoaded {
		b.eval(string(axe)+"; true", &isLoaded)
	}
	var findings []string
	b.eval(`axe.run({resultTypes: ['violations'], preload: false}).then(result =>
		result.violations.map(v => v.id + ': ' + v.nodes[0].html + ': ' + v.nodes[0].failureSummary))`, &findings)
	for _, f := range findings {
		b.t.Errorf("%s: %s", page, f)
	}
}

// waitUntil waits until a JavaScript expression is truthy. It keeps waiting if a navigation interrupts the evaluation,
// or if the expression throws because the page is still loading.
func (b *tab) waitUntil(expression string) {
	b.t.Helper()
	proxytest.WaitFor(b.t, expression, func() bool {
		var res struct{ Result struct{ Value bool } }
		err := b.tryCall("Runtime.evaluate", map[string]string{"expression": "Boolean(" + expression + ")"}, &res)
		return err == nil && res.Result.Value
	})
}
