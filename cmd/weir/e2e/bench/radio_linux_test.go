//go:build e2e

package bench

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	radioListeners = 500
	radioDuration  = 24 * time.Second // per round, long enough for many writes
)

// BenchmarkRadio measures the edge's CPU time per second for 500 listeners at 128 kbit/s. Its origin, icecast2, serves
// as many listeners at the same time, for comparison.
func BenchmarkRadio(b *testing.B) {
	proxytest.Need(b, "icecast2", "icecast2")
	addr, web, admin := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b), proxytest.ClosedAddr(b)
	icecast := startMeasured(b, "icecast2", addr, exec.Command("icecast2", "-c", harness.IcecastConfig(b, addr)))
	go broadcast(b, addr)
	station := "http://" + addr + "/one"
	proxytest.WaitFor(b, "the station is on the air", func() bool {
		res, err := http.Get(station)
		if err == nil {
			res.Body.Close()
		}
		return err == nil && res.StatusCode == http.StatusOK
	})
	weir := startMeasured(b, "weir", web, exec.Command(harness.ReleaseBinary(b), "-source", "/radio="+station,
		"-rtsp", "", "-http", web,
		"-admin", admin, "-splitter.udp", "", "-passthrough.udp", "", "-log.level", "warn"))
	for _, url := range []string{station, "http://" + web + "/radio.mp3"} {
		startHelper(b, "watchers", "WATCHED="+url, fmt.Sprint("WATCHERS=", radioListeners)).line(b)
	}
	<-time.After(10 * time.Second) // skips the initial bursts
	var first []float64
	for range 20 {
		first = append(first, timeToFirstAudio(b, "http://"+web+"/radio.mp3").Seconds()*1000)
	}
	var ours, theirs []float64
	for b.Loop() {
		for range splitRounds {
			w, i := cpuTime(b, weir.pid), cpuTime(b, icecast.pid)
			<-time.After(radioDuration)
			w, i = cpuTime(b, weir.pid)-w, cpuTime(b, icecast.pid)-i
			b.Logf("weir: %v, icecast2: %v of %v", w, i, radioDuration)
			ours, theirs = append(ours, w.Seconds()*1000/radioDuration.Seconds()),
				append(theirs, i.Seconds()*1000/radioDuration.Seconds())
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	b.ReportMetric(harness.Median(ours), "ms/s")
	b.ReportMetric(harness.Median(theirs), "icecast2-ms/s")
	b.ReportMetric(harness.Median(ours)/harness.Median(theirs), "weir/icecast2")
	b.ReportMetric(slices.Max(first), "ms-first-sound")
}

// timeToFirstAudio returns how long a new listener takes to receive one second of audio, which is when players start.
func timeToFirstAudio(b *testing.B, url string) time.Duration {
	began := time.Now()
	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(url)
	proxytest.Must(b, err)
	defer res.Body.Close()
	_, err = io.CopyN(io.Discard, res.Body, 128_000/8)
	proxytest.Must(b, err)
	return time.Since(began)
}

// broadcast streams silent 128 kbit/s MP3 to icecast2 until the benchmark ends.
func broadcast(b *testing.B, addr string) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		b.Error(err)
		return
	}
	b.Cleanup(func() { conn.Close() })
	fmt.Fprintf(conn, "PUT /one HTTP/1.1\r\nHost: %s\r\nAuthorization: Basic %s\r\nContent-Type: audio/mpeg\r\n\r\n",
		addr,
		base64.StdEncoding.EncodeToString([]byte("source:"+harness.IcecastPassword)))
	if res, err := bufio.NewReader(conn).ReadString('\n'); err != nil || !strings.Contains(res, "200") {
		b.Errorf("icecast2 responded to the source with %q, %v", res, err)
		return
	}
	frame := make([]byte, 417) // 1152 samples at 44100 Hz
	copy(frame, "\xff\xfb\x90\xc4")
	for began, n := time.Now(), 0; err == nil; n++ {
		<-time.After(time.Until(began.Add(time.Duration(n) * 1152 * time.Second / 44100)))
		_, err = conn.Write(frame)
	}
}
