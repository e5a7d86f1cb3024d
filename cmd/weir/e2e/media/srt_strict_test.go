//go:build e2e

package media

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

const (
	srtRunTime = time.Minute
	srtRate    = 4_000_000
	srtRTT     = 80 * time.Millisecond
)

// TestSRTBadNetworks runs libsrt against edges for a minute, in all variants at once.
func TestSRTBadNetworks(t *testing.T) {
	if !*harness.Strict {
		t.Skip("needs -strict")
	}
	ts := harness.NewNumberedTS(t, srtRate, 0)
	var wg sync.WaitGroup
	defer wg.Wait()
	run := func(name string, test func(*testing.T)) { wg.Go(func() { t.Run(name, test) }) }
	for _, path := range []string{"/live/tv", "/aes/tv"} {
		run("loss"+path, func(t *testing.T) { testSRTLoss(t, ts, path) })
	}
	for _, speed := range []float64{0.99, 1.01} {
		run(fmt.Sprint("clock ", speed), func(t *testing.T) { testSRTClock(t, ts, speed) })
	}
	run("cuts", func(t *testing.T) { testSRTCuts(t, ts) })
	run("flood", func(t *testing.T) { testSRTFlood(t, ts) })
}

// wantIntact waits until a viewer has received a minute of the stream.
func wantIntact(t *testing.T, viewer *harness.TSChecker) {
	t.Helper()
	harness.SleepUntil(t.Context(), time.Now().Add(srtRunTime/2))
	if err := awaitBytes(t, viewer, srtRate/8*int64(srtRunTime.Seconds())-viewer.Matched.Load()); err != nil {
		t.Error(err)
	}
}

// testSRTLoss has 5% loss each way on the link in and on the link out.
func testSRTLoss(t *testing.T, ts *harness.NumberedTS, path string) {
	e := startSRTEdge(t, "-srt.latency", "400ms")
	url := func(mode string) string {
		url := "srt://" + (&harness.BadLink{Loss: 0.05, RTT: srtRTT}).Relay(t, e.addr) + "?streamid=" + mode + path[1:]
		if strings.HasPrefix(path, "/aes/") {
			url += "&passphrase=" + srtPassphrase
		}
		return url
	}
	encoder, _ := ts.Publish(t, url("publish:"), 1)
	proxytest.Must(t, e.awaitLive(t, path, encoder))
	wantIntact(t, ts.Play(t, url("read:")))
	t.Logf("%+v\n%+v", e.connection(t, path, stream.SRTPublisher), e.connection(t, path, stream.SRTViewer))
}

func testSRTClock(t *testing.T, ts *harness.NumberedTS, speed float64) {
	e := startSRTEdge(t, "-srt.latency", "400ms")
	link := &harness.BadLink{Loss: 0.02, RTT: srtRTT, Speed: speed}
	encoder, began := ts.Publish(t, "srt://"+link.Relay(t, e.addr)+"?streamid=publish:live/tv", speed)
	proxytest.Must(t, e.awaitLive(t, "/live/tv", encoder))
	viewer := e.watchHTTP(t, ts, "/live/tv")
	var delays []float64
	for end := time.Now().Add(srtRunTime); time.Now().Before(end); <-time.After(50 * time.Millisecond) {
		delays = append(delays, time.Since(began).Seconds()-ts.Due(int(viewer.Offset.Load())).Seconds()/speed)
	}
	early, late := harness.Median(slices.Clone(delays[:200])), harness.Median(delays[len(delays)-200:])
	t.Logf("the delay went from %.0f to %.0f ms: %+v", 1000*early, 1000*late, e.connection(t, "/live/tv",
		stream.SRTPublisher))
	if late > early+0.1 { // without a remedy, it would grow by 0.5 s
		t.Error("the delay has grown")
	}
	proxytest.Must(t, awaitBytes(t, viewer, 1))
}

// testSRTCuts cuts the links of a source and of a push: for less than SRT's idle timeout, and for more.
func testSRTCuts(t *testing.T, ts *harness.NumberedTS) {
	listen := func(addr string) string {
		host, _, _ := strings.Cut(addr, ":")
		return "srt://" + addr + "?mode=listener&adapter=" + host
	}
	from, to := harness.FreeUDPAddr(t), harness.FreeUDPAddr(t)
	in, out := &harness.BadLink{RTT: srtRTT}, &harness.BadLink{RTT: srtRTT}
	ts.Publish(t, listen(from), 1, "-a:yes")
	pushed := ts.Play(t, listen(to), "-a:yes")
	e := startSRTEdge(t, "-source", "/tv=srt://"+in.Relay(t, from)+"?latency=400ms",
		"-push", "/tv=srt://"+out.Relay(t, to)+"?latency=400ms")
	viewer := e.watchHTTP(t, ts, "/tv")
	for _, d := range []time.Duration{3 * time.Second, 7 * time.Second} {
		for name, c := range map[string]struct {
			link   *harness.BadLink
			viewer *harness.TSChecker
		}{"source": {in, viewer}, "push": {out, pushed}} {
			<-time.After(4 * time.Second)
			c.link.IsCut.Store(true)
			<-time.After(d)
			c.link.IsCut.Store(false)
			back, offset := time.Now(), c.viewer.Offset.Load()
			proxytest.WaitFor(t, "media is back", func() bool { return c.viewer.Offset.Load() > offset })
			t.Logf("%s, cut for %v: media is back after %v", name, d, time.Since(back).Round(10*time.Millisecond))
			if viewer.Ended.Load() {
				t.Fatal("the viewer was disconnected")
			}
		}
	}
}

// testSRTFlood sends 10,000 handshakes a second, half of them conclusions with a wrong cookie.
func testSRTFlood(t *testing.T, ts *harness.NumberedTS) {
	e := startSRTEdge(t, "-srt.latency", "400ms")
	encoder, _ := ts.Publish(t, "srt://"+e.addr+"?streamid=publish:live/tv", 1)
	proxytest.Must(t, e.awaitLive(t, "/live/tv", encoder))
	viewer := ts.Play(t, "srt://"+e.addr+"?streamid=read:live/tv")
	c, err := net.Dial("udp", e.addr)
	proxytest.Must(t, err)
	defer c.Close()
	b, began := make([]byte, 64), time.Now()
	for i := range uint32(10_000 * srtRunTime.Seconds()) {
		// The header, version 5, no extensions, a sequence number, the MTU, the window, the type, an ID and a cookie.
		for j, word := range []uint32{1 << 31, 0, 0, 0, 5, 0, 1, 1500, 8192, 1 - i%2*2, i, i} {
			binary.BigEndian.PutUint32(b[4*j:], word)
		}
		if c.Write(b); i%100 == 0 { //nolint:errcheck // the read below shows it
			harness.SleepUntil(t.Context(), began.Add(time.Duration(i)*100*time.Microsecond))
		}
	}
	t.Logf("%+v\n%+v", e.connection(t, "/live/tv", stream.SRTPublisher), e.connection(t, "/live/tv", stream.SRTViewer))
	proxytest.Must(t, awaitBytes(t, viewer, 1))
	proxytest.Must(t, c.SetReadDeadline(time.Now().Add(time.Second)))
	_, err = c.Read(b)
	proxytest.Must(t, err) // the inductions were valid
	status := adminText(t, e.Node, "/metrics")
	if want := `weir_front_connections_total{protocol="srt"} 2` + "\n"; !strings.Contains(status, want) {
		t.Errorf("the metrics lack %s", want)
	}
}
