package browser

import (
	"fmt"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// On the status page, an operator can preview a stream, kick a viewer, drain an origin and the edge, and set the log
// level.
func TestStatusPageControls(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	n := harness.StartNode(t, "-rtsp", "127.0.0.1:0", "-splitter.udp", "", "-origin", origin.URL())
	viewer := edgetest.Watch(t, "rtsp://"+n.Front.RTSPAddr().String()+harness.LivePath, "tcp")
	page := openTab(t, "http://"+n.Admin.Addr().String()+"/")
	// press waits for the button with this label, clicks it, and waits until the expression then is true.
	press := func(label, then string) {
		t.Helper()
		proxytest.WaitFor(t, label, func() (done bool) {
			page.eval(fmt.Sprintf(`(() => {
				if (document.readyState !== 'complete') return false;
				window.confirm = () => true;
				const b = [...document.querySelectorAll('button')].find((b) => b.textContent === %q);
				if (b) b.click();
				return !!b;
			})()`, label), &done)
			return done
		})
		proxytest.WaitFor(t, label+": "+then, func() (done bool) {
			page.eval(fmt.Sprintf(`document.getElementById('said').textContent === 'Done.' && !!(%s)`, then), &done)
			return done
		})
	}
	shown := func(text string) string {
		return fmt.Sprintf(`document.getElementById('lists').textContent.includes(%q)`, text)
	}
	proxytest.WaitFor(t, "a preview of the stream", func() (done bool) {
		page.eval(`(document.querySelector('video') || {}).videoWidth === 640`, &done)
		return done
	})
	page.screenshot("status")
	press("disconnect", "true")
	proxytest.WaitFor(t, "the viewer is out", func() bool { return viewer.Err() != nil })
	press("drain", shown("undrain"))
	press("undrain", "!"+shown("undrain"))
	press("drain this node", shown("undrain this node"))
	press("undrain this node", "!"+shown("undrain this node"))
	page.eval(`document.getElementById('level').value = 'debug'`, new(string))
	press("set", "true")
	var level string
	if page.eval(`fetch('log/level').then((r) => r.text())`, &level); !strings.Contains(level, "debug") {
		t.Errorf("the log's level is %s, want debug", level)
	}
}
