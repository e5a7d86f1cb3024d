package main

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"testing"

	"weir/proxy/proxytest"
)

// TestPageSaysWhySilent: a broadcast whose sound no browser plays beside pictures shows its pictures, and the page names the sound.
func TestPageSaysWhySilent(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	tv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cmd := exec.CommandContext(r.Context(), "ffmpeg", "-v", "error", "-re", "-f", "lavfi", "-i", "testsrc=size=320x240:rate=25", "-f", "lavfi", "-i", "sine",
			"-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25", "-c:a", "ac3", "-f", "mpegts", "-flush_packets", "1", "-")
		cmd.Stdout = w
		cmd.Run() //nolint:errcheck // it ends with the request
	}))
	t.Cleanup(tv.Close)
	n := startNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-splitter.source", "/tv="+tv.URL+"/#program=1")
	page := openTab(t, "http://"+n.front.HTTPAddr().String()+"/tv/")
	proxytest.WaitFor(t, "pictures, and why there is no sound", func() bool {
		var now pageReport
		var button string
		page.eval(howItPlays, &now)
		page.eval("document.getElementById('sound')?.textContent || ''", &button)
		return now.Frames > 25 && now.Message == "" && button == "No sound: AC-3"
	})
}
