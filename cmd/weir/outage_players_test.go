package main

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// TestEndlessSurvivesOutage: a camera and a radio station are away for 3 s, and ffmpeg plays on what it gets of them as endless
// MPEG-TS and MP3.
func TestEndlessSurvivesOutage(t *testing.T) {
	need(t, "ffmpeg")
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{})
	var away atomic.Bool
	station := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if away.Load() {
			panic(http.ErrAbortHandler)
		}
		playSilence(w, r)
	}))
	t.Cleanup(station.Close)
	n := startNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", camera.URL(), "-splitter.source", "/radio/one="+station.URL)
	var players []*proxytest.Process
	for _, path := range []string{demoPath + ".ts", "/radio/one.mp3"} {
		players = append(players, proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-v", "warning", "-analyzeduration", "500000", "-probesize", "50000",
			"-i", "http://"+n.front.HTTPAddr().String()+path, "-flush_packets", "1", "-f", "framecrc", "-")))
	}
	more := func(what string) {
		for _, p := range players {
			before := strings.Count(p.Said(), "\n")
			proxytest.WaitFor(t, what, func() bool { return p.Over() || strings.Count(p.Said(), "\n") > before+50 })
		}
	}
	more("ffmpeg plays")
	away.Store(true)
	station.CloseClientConnections()
	camera.Die()
	died := time.Now()
	proxytest.WaitFor(t, "outage", func() bool { return time.Since(died) > 3*time.Second })
	away.Store(false)
	proxytest.Must(t, camera.Revive())
	more("ffmpeg plays on")
	for _, p := range players {
		if said := regexp.MustCompile(`(?m)^\[.*`).FindString(p.Said()); p.Over() || said != "" {
			t.Errorf("%v: ended: %v, %s", p.Cmd.Args, p.Over(), said)
		}
	}
}
