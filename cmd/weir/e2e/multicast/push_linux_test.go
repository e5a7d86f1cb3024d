//go:build e2e

package multicast

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// -push sends a stream in each of its formats, and receivers continue through an outage of the origin.
func TestPush(t *testing.T) {
	t.Parallel() // mostly idle
	harness.NeedPlayer(t, "ffmpeg")
	l := harness.NewLAN(t, "origin", "edge", "one", "two", "three", "four")
	l.EnableMulticast()
	edge := l.Hosts["edge"]
	origin := l.Hosts["origin"].StartOrigin()
	edge.StartEdge(nil, "-origin", "rtsp://"+l.Hosts["origin"].Addr, "-push",
		"/live/clock=udp://239.20.1.1:5004,/live/clock=rtp://239.20.1.2:5004#rate=2M,"+
			"/live/clock=rtp://239.20.1.3:5004#plain,/live/clock=udp://10.77.0.255:5010#broadcast,"+
			"/live/clock=udp://10.77.0.255:5012")
	up := func() bool {
		feeds := edge.Status().Splitter.Feeds
		return len(feeds) == 1 && feeds[0].State == "up"
	}
	proxytest.WaitFor(t, "the feed is up", up)
	sdp := "http://" + edge.Addr + ":8080/sdp/live/clock.sdp"
	proxytest.WaitFor(t, "the edge to become the sender", func() bool {
		code, _, err := l.Hosts["three"].Get(sdp)
		return err == nil && code == 200
	})
	var announced *net.UDPConn
	l.Hosts["two"].Run(func() {
		var err error
		announced, err = net.ListenMulticastUDP("udp4", nil, &net.UDPAddr{IP: net.IPv4(239, 255, 255, 255), Port: 9875})
		proxytest.Must(t, err)
	})
	defer announced.Close()
	var playing sync.WaitGroup
	started := make(chan struct{}, 4)
	play := func(h, url string) {
		playing.Go(func() {
			if err := decodeWithFFmpeg(l.Hosts[h], url, started); err != nil {
				t.Error(err)
			}
		})
	}
	play("one", "udp://239.20.1.1:5004")
	play("two", "rtp://239.20.1.2:5004")
	play("three", sdp)
	play("four", "udp://@:5010")
	for range 4 {
		<-started
	}
	origin.Die()
	<-time.After(3 * time.Second)
	l.Hosts["origin"].Run(func() { proxytest.Must(t, origin.Revive()) })
	playing.Wait()
	wantSAP(t, announced, "c=IN IP4 239.20.1.1/1", "c=IN IP4 239.20.1.2/1", "c=IN IP4 239.20.1.3/1")
	for _, p := range edge.Status().Splitter.Pushes {
		if isUnauthorizedBroadcast := p.To == "udp://10.77.0.255:5012"; isUnauthorizedBroadcast == (p.Sent > 0) {
			t.Errorf("%d bytes went to %s", p.Sent, p.To)
		}
	}
}

// wantSAP waits for SAP announcements until each of lines has appeared in an SDP.
func wantSAP(t *testing.T, to *net.UDPConn, lines ...string) {
	t.Helper()
	to.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the next read or write fails too
	for b := make([]byte, 2000); len(lines) > 0; {
		n, err := to.Read(b)
		if err != nil {
			t.Fatalf("%q are not announced: %v", lines, err)
		}
		lines = slices.DeleteFunc(lines, func(s string) bool { return bytes.Contains(b[:n], []byte("\r\n"+s+"\r\n")) })
	}
}

// decodeWithFFmpeg decodes 8 s of url on host h, with the given input options, and returns ffmpeg's failure. It sends
// on started once frames arrive or ffmpeg has exited.
func decodeWithFFmpeg(h *harness.Host, url string, started chan<- struct{}, options ...string) error {
	args := slices.Concat([]string{"netns", "exec", h.Namespace, "ffmpeg", "-nostdin", "-v", "error",
		"-protocol_whitelist", "http,tcp,rtp,udp"}, options,
		[]string{"-i", url, "-t", "8", "-f", "framecrc", "-"})
	cmd := exec.Command("ip", args...)
	out, output := &frameCRCWriter{started: started}, &bytes.Buffer{}
	cmd.Stdout, cmd.Stderr = out, output
	//nolint:errcheck // Wait returns the result
	late := time.AfterFunc(harness.PlayerTimeout, func() { cmd.Process.Kill() })
	defer late.Stop()
	err := cmd.Start()
	if err == nil {
		err = cmd.Wait()
	}
	if !out.hasSignaled {
		started <- struct{}{}
	}
	text := out.text.String()
	v, a, gaps := strings.Count(text, "\n0,"), strings.Count(text, "\n1,"), countVideoGaps(text)
	hasPlayed := v >= 50 && a >= 100 // a busy machine loses packets
	if *harness.Strict {
		hasPlayed = v >= 100 && a >= 200 && gaps <= 1
	}
	if err != nil || !hasPlayed {
		return fmt.Errorf("%s: %v, %d video frames with %d gaps, %d audio frames\n%.2000s", url, err, v, gaps, a, output)
	}
	return nil
}

// countVideoGaps counts where frames are missing in ffmpeg's framecrc output.
func countVideoGaps(text string) (gaps int) {
	end := 0
	for line := range strings.Lines(text) {
		var dts, pts, duration int
		if _, err := fmt.Sscanf(line, "0, %d, %d, %d", &dts, &pts, &duration); err != nil {
			continue // audio or a comment
		}
		if end > 0 && pts-end > duration { // ffmpeg rounds to whole frames
			gaps++
		}
		end = pts + duration
	}
	return gaps
}

// A frameCRCWriter collects ffmpeg's framecrc output, and signals once after the first few video frames.
type frameCRCWriter struct {
	text        bytes.Buffer
	started     chan<- struct{}
	hasSignaled bool
}

func (c *frameCRCWriter) Write(b []byte) (int, error) {
	c.text.Write(b)
	if !c.hasSignaled && bytes.Count(c.text.Bytes(), []byte("\n0,")) > 5 {
		c.hasSignaled = true
		c.started <- struct{}{}
	}
	return len(b), nil
}
