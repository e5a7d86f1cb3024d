//go:build e2e && unix

package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// In an upgrade, an RTMP viewer stays with the old process, while the listener and a push move to the new one.
func TestUpgradeWithRTMP(t *testing.T) {
	t.Parallel()
	server := harness.StartNode(t, "-rtmp", "127.0.0.1:0", "-publish", "/in/")
	publisher := func() string { // its address, or ""
		var page struct{ Items []struct{ Address string } }
		res, err := http.Get("http://" + server.Admin.Addr().String() + "/api/v1/publishers")
		proxytest.Must(t, err)
		defer res.Body.Close()
		if proxytest.Must(t, json.NewDecoder(res.Body).Decode(&page)); len(page.Items) == 0 {
			return ""
		}
		return page.Items[0].Address
	}
	r := &upgradeTestbed{t: t, host: proxytest.Host()}
	addr := r.host + harness.RTMPPort
	cmd := exec.Command("sh", "-c", `exec "$0" "$@" >log 2>&1`, harness.Binary(t),
		"-origin", edgetest.Origin(t, origintest.Options{}).URL(), "-mode", "splitter", "-http", "", "-splitter.udp", "",
		"-rtsp", r.host+harness.RTSPPort, "-admin", r.host+harness.AdminPort, "-rtmp", addr, "-splitter.write-timeout", "1m",
		"-request-timeout", "1m", "-splitter.timeout", "1m",
		"-push", "/live/clock=rtmp://"+server.Front.Addr("rtmp").String()+"/in/a")
	cmd.Dir = t.TempDir()
	old := proxytest.Start(t, cmd)
	var first string
	proxytest.WaitFor(t, "the push", func() bool { first = publisher(); return first != "" })
	viewer := harness.DialRTMP(t, addr, "play", "clock")
	viewer.Frame(t)

	out, err := r.upgrade()
	var pid int
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("weir upgrade: %v\n%s", err, out)
	}
	r.stopAtCleanup(pid)
	proxytest.WaitFor(t, "the new process pushes", func() bool { now := publisher(); return now != "" && now != first })
	for range 50 {
		viewer.Frame(t)
	}
	viewer.Conn.Close()
	proxytest.Must(t, old.Wait())
	harness.DialRTMP(t, addr, "play", "clock").Frame(t)
}
