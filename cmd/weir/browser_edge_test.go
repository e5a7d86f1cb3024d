package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// TestHLSOutlivesEdge: hls.js plays at one edge what another one packages. That one is killed, and the player goes on by itself.
func TestHLSOutlivesEdge(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	proxytest.Retry(t, func(t testing.TB) error {
		origin := edgetest.Origin(t, origintest.Options{})
		key := filepath.Join(t.TempDir(), "keys")
		proxytest.Must(t, os.WriteFile(key, []byte(strings.Repeat("5a", 32)), 0o600))
		hosts := []string{proxytest.Host(), proxytest.Host()}
		var edges []*proxytest.Process
		for i, host := range hosts {
			edges = append(edges, proxytest.Start(t, exec.Command("weir", "-origin", origin.URL(), "-rtsp", host+rtspPort, "-http", host+httpPort, "-admin", host+adminPort,
				"-splitter.udp", "", "-passthrough.udp", "", "-cluster.name", fmt.Sprint("edge", i), "-cluster.key-file", key,
				"-cluster.listen", host+gossipPort, "-cluster.join", hosts[1-i]+gossipPort, "-splitter.lag", "1m", "-drain.notice", "0s")))
		}
		for _, host := range hosts { // its own state, and that of each node
			proxytest.WaitFor(t, host+" sees both", func() bool { return strings.Count(said(host, "/status.json"), `"alive"`) == 3 })
		}
		// The one that pulls from the origin packages, whoever is asked.
		proxytest.WaitFor(t, "a playlist", func() bool { return strings.Contains(said(hosts[0], ""), "#EXTINF") })
		packs, plays := 0, 1
		if strings.Contains(said(hosts[0], "/status.json"), `"origin":"edge edge1"`) {
			packs, plays = 1, 0
		}
		page := liveTab(t, "hls http://"+hosts[plays]+httpPort+demoPath+"/index.m3u8")
		var now []liveReport
		more := func(what string, frames int) error {
			t.Helper()
			until := -1
			return page.awaitPlayers(what, &now, func() bool {
				if until < 0 && len(now) == 1 && now[0].Frames > 0 {
					until = now[0].Frames + frames
				}
				return until > 0 && now[0].Frames > until
			})
		}
		if err := more("plays", 150); err != nil {
			return err
		}
		edges[packs].Kill()
		return more("goes on", 250) // more than it has in its buffer
	})
}

// said is what an edge answers: a page of the operators' door, or else the playlist of the live stream.
func said(host, page string) string {
	url := "http://" + host + adminPort + page
	if page == "" {
		url = "http://" + host + httpPort + demoPath + "/weir_low.m3u8"
	}
	res, err := http.Get(url)
	if err != nil {
		return ""
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body)
	return string(b)
}
