//go:build e2e

package browser

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A playedSignal counts the decoded audio samples of a player that are low, and those that are high.
type playedSignal struct{ low, high atomic.Int64 }

// Write takes 8-bit samples. Silence counts as neither.
func (s *playedSignal) Write(b []byte) (int, error) {
	for _, x := range b {
		if x < 100 {
			s.low.Add(1)
		} else if x > 156 {
			s.high.Add(1)
		}
	}
	return len(b), nil
}

// playWithMPV measures the audio in a filter, because --ao=pcm hangs after a timestamp jump of over 5 s.
func playWithMPV(t *testing.T, url string) *playedSignal {
	const key, frameSamples = "lavfi.astats.1.DC_offset", 1024
	lines := bufio.NewReader(outputOf(t, nil, "mpv", "--no-config", "--really-quiet", "--vo=null", "--ao=null",
		"--af=lavfi=[astats=metadata=1:reset=1,ametadata=print:key="+key+":direct=1:file=-]", url))
	s := &playedSignal{}
	go func() { // it ends with the player
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				return
			}
			var level float64
			fmt.Sscanf(line, key+"=%g", &level) //nolint:errcheck // other lines count as silence
			if level < -0.25 {
				s.low.Add(frameSamples)
			} else if level > 0.25 {
				s.high.Add(frameSamples)
			}
		}
	}()
	return s
}

// VLC, mpv, ffmpeg and hls.js play ts.m3u8 with audio through an encoder's reconnect. The first encoder sends a
// negative level, and the second a positive one.
func TestPlayersPlayTSThroughAReconnect(t *testing.T) {
	needBrowser(t)
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	proxytest.Need(t, "mpv", "mpv")
	t.Parallel()
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-rtmp", "127.0.0.1:0", "-splitter.udp", "", "-publish", "/tv/")
	url := fmt.Sprintf("http://%s/tv/one/ts.m3u8", n.Front.HTTPAddr())
	publish := func(level float64) *proxytest.Process {
		return proxytest.Start(t, exec.Command("ffmpeg", strings.Fields(fmt.Sprintf("-nostdin -v warning -re -f lavfi "+
			"-i testsrc2=s=128x72:r=10 -f lavfi -i aevalsrc=%g:s=16000 -c:v libx264 -preset ultrafast "+
			"-tune zerolatency -g 10 -c:a aac -f flv rtmp://%s/tv/one", level, n.Front.Addr("rtmp")))...))
	}
	encoder := publish(-0.5)
	proxytest.WaitFor(t, url, func() bool {
		ok, _ := harness.ResponseContains(url, "200", "#EXTM3U")
		return ok
	})
	heard := map[string]*playedSignal{"mpv": playWithMPV(t, url)}
	for name, args := range map[string][]string{
		"VLC": vlcCommand(url, "--vout=dummy", "--aout=afile", "--audiofile-file=-", "--audiofile-format=u8",
			"--no-audiofile-wav"),
		"ffmpeg": strings.Fields("ffmpeg -nostdin -v error -i " + url + " -f u8 - -f null -"),
	} {
		heard[name] = &playedSignal{}
		go io.Copy(heard[name], outputOf(t, nil, args...)) //nolint:errcheck // it ends with the player
	}
	page := openLivePlayers(t, "hls "+url)
	const second = 16000 // samples
	for name, s := range heard {
		proxytest.WaitFor(t, name+" to play the first encoder", func() bool { return s.low.Load() > second })
	}
	page.waitUntil("window.look?.()[0].audioBytes > 0")

	encoder.Kill()
	page.wait(3 * time.Second) // the outage
	publish(0.5)
	for name, s := range heard {
		proxytest.WaitFor(t, name+" to play the second encoder", func() bool { return s.high.Load() > 3*second })
	}
	page.waitUntil(`players[0].hls.levels[0].details.fragments.some(f => f.cc > 0 && f.start < look()[0].time) &&
		!!(window.before = look()[0])`)
	page.waitUntil("look()[0].frames > before.frames + 20 && look()[0].audioBytes > before.audioBytes")
}

// Without Media Source Extensions, the page gives the playlist to the browser. With them, it offers it to AirPlay.
func TestPageOffersNativeHLS(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	n, _ := harness.StartEdge(t, "-http", "127.0.0.1:0")
	url := "http://" + n.Front.HTTPAddr().String() + harness.LivePath + "/"
	page := openTab(t, url)
	page.waitUntil(`!!document.querySelector('video:not([disableremoteplayback]) source[src="index.m3u8"]')`)
	page.call("Page.enable", nil, new(any))
	page.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": `delete window.MediaSource;
		HTMLMediaElement.prototype.canPlayType = () => 'maybe';`}, new(any))
	page.navigate(url)
	page.waitUntil(`!!document.querySelector('video[src$="index.m3u8"]')`)
}
