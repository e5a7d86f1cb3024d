//go:build e2e

package bench

import (
	"fmt"
	"path/filepath"
	"regexp"
	"sync"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// BenchmarkUplink measures an edge behind an emulated narrow or distant link. It needs root.
func BenchmarkUplink(b *testing.B) {
	narrow := harness.LinkShape{RTT: 40 * time.Millisecond, Rate: 10e6, Queue: 300 * time.Millisecond}
	far := harness.LinkShape{RTT: 150 * time.Millisecond, Rate: 50e6, Queue: 150 * time.Millisecond}
	site := writeSite(b)
	row := func(name string, shape harness.LinkShape, measure func(*branch)) {
		b.Run(name, func(b *testing.B) {
			measure(newBranch(b, site, shape))
			b.ReportMetric(0, "ns/op")
		})
	}
	row("seek", narrow, (*branch).seekInChromium)
	row("cancel", narrow, (*branch).cancelDownload)
	row("range", narrow, (*branch).getSmallRange)
	row("zap", narrow, (*branch).changeChannels)
	row("warm", narrow, (*branch).watchBesideWarming)
	row("excess", narrow, (*branch).watchOneTooMany)
	row("downloads", narrow, (*branch).followBesideDownloads)
	row("start", far, (*branch).startHLS)
	row("large", far, (*branch).getLargeRange)
}

const knownBandwidth = "-origin.bandwidth=10Mbit/s"

// compare reports the time through the edge, and its ratio to that through a peer.
func (s *branch) compare(peer, peerURL string, measure func(base string) time.Duration) {
	theirs := measure(peerURL)
	time.Sleep(2 * time.Second) // the link's queue drains
	ours := measure(nearHTTP)
	s.b.ReportMetric(ours.Seconds(), "s")
	s.b.ReportMetric(ours.Seconds()/theirs.Seconds(), "x-"+peer)
}

func (s *branch) seekInChromium() {
	s.startEdge("-origin", farHTTP)
	time.Sleep(4 * time.Second) // Chromium aborts its requests when the new interfaces get their IPv6 addresses
	result := regexp.MustCompile(`seek=(-?[\d.]+ms)`)
	s.compare("direct", farHTTP, func(base string) time.Duration {
		browser := s.Near.Start("timeout", "2m", harness.FindProgram(s.b, "chromium-headless-shell", "chromium-headless-shell"),
			"--no-sandbox", "--no-proxy-server", "--enable-logging=stderr", "--remote-debugging-port=0", base+"/seek.html")
		defer browser.Wait()                  //nolint:errcheck // the signal ends it
		defer browser.Signal(syscall.SIGTERM) // timeout forwards it to the process group
		proxytest.WaitFor(s.b, "the seeks", func() bool { return result.MatchString(browser.Output()) })
		mean, _ := time.ParseDuration(result.FindStringSubmatch(browser.Output())[1])
		return mean
	})
}

func (s *branch) cancelDownload() {
	s.startEdge("-origin", farHTTP)
	s.get(nearHTTP+"/large.mp4", "", 1200_000)
	s.Received.Store(0)
	time.Sleep(10 * time.Second)
	s.b.ReportMetric(float64(s.Received.Load())/1e6, "MB-afterward")
}

func (s *branch) getSmallRange() {
	s.startEdge("-origin", farHTTP)
	s.b.ReportMetric(s.get(nearHTTP+"/large.mp4", "22000000-22063999", 1).Seconds()/s.RTT.Seconds(), "round-trips")
}

func (s *branch) getLargeRange() {
	s.startEdge("-origin", farHTTP)
	s.compare("direct", farHTTP, func(base string) time.Duration { return s.get(base+"/large.mp4", "0-", 40e6) })
}

// watchBeside reports the late frames of a viewer, whose rival starts three seconds later.
func (s *branch) watchBeside(rival func(), flags ...string) {
	s.startChannels()
	s.startEdge(append(flags, "-origin", farHTTP, "-origin", farRTSP)...)
	s.viewers.Go(func() {
		time.Sleep(3 * time.Second)
		rival()
	})
	s.b.ReportMetric(s.watch(0, 25*time.Second), "%-late")
}

func (s *branch) changeChannels() {
	s.watchBeside(func() {
		for channel := range 8 {
			s.watch(1+channel, 2*time.Second)
		}
	})
}

func (s *branch) watchBesideWarming() {
	s.watchBeside(func() {
		s.Near.Start(harness.ReleaseBinary(s.b), "warm", "-edge", nearHTTP, "-follow", "/v.m3u8")
	}, knownBandwidth)
}

func (s *branch) watchOneTooMany() {
	s.watchBeside(func() {
		s.viewers.Go(func() { s.watch(1, time.Minute) })
		time.Sleep(3 * time.Second)
		s.watch(2, time.Minute)
	}, knownBandwidth)
}

func (s *branch) followBesideDownloads() {
	s.Far.Start("ffmpeg", "-re", "-i", filepath.Join(s.site, "movie.mp4"), "-c", "copy", "-hls_list_size", "6",
		filepath.Join(s.site, "live.m3u8"))
	s.startEdge("-origin", farHTTP, knownBandwidth)
	time.Sleep(8 * time.Second) // three segments
	for i := range 3 {
		s.viewers.Go(func() {
			time.Sleep(5 * time.Second)
			s.get(fmt.Sprint(nearHTTP, "/large.mp4?copy=", i), "0-", 1<<30)
		})
	}
	began := time.Now()
	s.b.ReportMetric(s.follow(30*time.Second).Seconds(), "s-stalled")
	s.b.ReportMetric(100*8*float64(s.Received.Load())/s.Rate/time.Since(began).Seconds(), "%-of-link")
}

// startHLS measures the time to the first bytes of audio and video, after the origin has closed the last connection.
func (s *branch) startHLS() {
	s.startEdge("-origin", farHTTPS+"#ca="+filepath.Join(s.site, "cert.pem"))
	s.nginx(s.Near, `proxy_cache_path cache keys_zone=media:1m use_temp_path=off;
		upstream far { server `+harness.FarAddr+`:443; keepalive 32; }
		server { listen 127.0.0.1:81; location / { proxy_pass https://far; proxy_cache media; proxy_http_version 1.1;
			proxy_set_header Connection ""; proxy_ssl_protocols TLSv1.3; } }`)
	s.Near.WaitForListeners("127.0.0.1:81")
	s.compare("nginx", "http://127.0.0.1:81", func(base string) time.Duration {
		s.get(base+"/seek.html", "", 1<<30)
		time.Sleep(3 * time.Second)
		began := time.Now()
		s.get(base+"/main.m3u8", "", 1<<30)
		var tracks sync.WaitGroup
		for _, track := range []string{base + "/v", base + "/a"} {
			tracks.Go(func() {
				s.get(track+".m3u8", "", 1<<30)
				s.get(track+".mp4", "", 1<<30)
				s.get(track+"0.m4s", "", 1)
			})
		}
		tracks.Wait()
		return time.Since(began)
	})
}
