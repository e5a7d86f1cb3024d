//go:build e2e

package bench

import (
	"context"
	"flag"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
)

var (
	audienceScale = flag.Float64("scale", 1, "the factor for the number of BenchmarkAudience's viewers")
	http2Server   = flag.String("http2-server", "", "-https.http2-server for the current build in BenchmarkAudience")
)

const (
	audienceSettleDelay = 4 * time.Second  // after the last viewer has arrived
	audienceDuration    = 18 * time.Second // of one measurement
)

// An audienceTransport is the way in which viewers reach the edge.
type audienceTransport int

const (
	overHTTP2 audienceTransport = iota
	overTLS                     // HTTP/1.1
	overProxy                   // plain HTTP/1.1 from a trusted proxy
)

// An audienceRow is one workload of BenchmarkAudience.
type audienceRow struct {
	name      string
	transport audienceTransport
	viewers   int
	stream    modelStream
	hasVia    bool   // the proxy adds a Via header
	isSigned  bool   // with signed URLs and an access log
	isInPath  bool   // with the token in the path
	isRelayed bool   // by pass-through, beside HAProxy
	manifest  string // the only file that viewers fetch, once per segment
	splitter  string // the splitter's playlist to play, instead of the origin's
}

func audienceRows() []audienceRow {
	tv := modelStream{kbits: map[string]int{"video": 2000, "audio": 128}, segment: 2 * time.Second, window: 6}
	radio := modelStream{kbits: map[string]int{"audio": 32}, segment: 6 * time.Second, window: 6}
	lowLatency, dvr := tv, tv
	lowLatency.parts = 6
	dvr.window = 3600
	dvrChannels := dvr
	dvrChannels.channels = 20
	channels := modelStream{kbits: map[string]int{"video": 500}, segment: 4 * time.Second, window: 6, channels: 200}
	vod := modelStream{kbits: channels.kbits, segment: 2 * time.Second, window: 15, channels: 100, isVOD: true}
	hd := modelStream{kbits: map[string]int{"video": 5000, "audio": 128}, segment: 6 * time.Second, window: 6}
	film := modelStream{
		kbits: map[string]int{"video": 4000}, segment: 4 * time.Second, window: 15, channels: 7, isVOD: true,
	}
	published := modelStream{segment: liveGOP}
	return []audienceRow{
		{name: "live-h2", viewers: 100, stream: tv},
		{name: "live-tls", transport: overTLS, viewers: 100, stream: tv},
		{name: "live-proxy", transport: overProxy, viewers: 300, stream: tv},
		{name: "live-proxy-via", transport: overProxy, viewers: 300, stream: tv, hasVia: true},
		{name: "hd-h2", viewers: 60, stream: hd},
		{name: "signed-h2", viewers: 100, stream: tv, isSigned: true},
		{name: "signed-proxy", transport: overProxy, viewers: 300, stream: tv, isSigned: true},
		{name: "ll-h2", viewers: 40, stream: lowLatency},
		{name: "ll-proxy", transport: overProxy, viewers: 80, stream: lowLatency},
		{name: "dvr-h2", viewers: 80, stream: dvr},
		{name: "dvr-signed-h2", viewers: 20, stream: dvr, isSigned: true},
		{name: "dvr-path-h2", viewers: 80, stream: dvr, isSigned: true, isInPath: true},
		{name: "dvr-pass", transport: overProxy, viewers: 20, stream: dvr, isRelayed: true},
		{name: "refresh-hls", transport: overProxy, viewers: 20, stream: dvrChannels, manifest: "/video/index.m3u8"},
		{name: "refresh-mpd", transport: overProxy, viewers: 20, stream: dvrChannels, manifest: "/main.mpd"},
		{name: "channels-proxy", transport: overProxy, viewers: 300, stream: channels},
		{name: "vod-proxy", transport: overProxy, viewers: 400, stream: vod},
		{name: "film-h2", viewers: 60, stream: film},
		{name: "pass-proxy", transport: overProxy, viewers: 150, stream: tv, isRelayed: true},
		{name: "memory-h2", viewers: 1000, stream: radio},
		{name: "memory-tls", transport: overTLS, viewers: 1000, stream: radio},
		{name: "splitter-hls", transport: overProxy, viewers: 300, stream: published, splitter: "plain.m3u8"},
		{name: "splitter-ll", transport: overProxy, viewers: 80, stream: published, splitter: "index.m3u8"},
	}
}

// BenchmarkAudience measures what paced HLS viewers with Chromium's headers cost an edge. Weir, nginx, and another
// build if -old is given, run at the same time, each with its own viewers. Pass-through runs beside HAProxy, and
// the splitter alone. In the refresh rows, each viewer has a channel of its own, and fetches only its manifest. The
// origin and the players are models. The benchmark reports the medians of the rounds:
//
//   - µs/viewer-s is the server's CPU time per second of media that a viewer receives. weir/nginx and weir/old are
//     its ratios.
//   - KiB/viewer is the growth of the server's memory. It includes Weir's RAM cache but not nginx's files, so it is
//     comparable only in the memory rows.
//   - %played is the media received, of what was due. If it is far from 100, the machine was too busy.
func BenchmarkAudience(b *testing.B) {
	binaries := map[string]string{"weir": newBinary(b)}
	if *oldBuild != "" {
		binaries["old"] = builds(b)[1]
	}
	for _, row := range audienceRows() {
		row.viewers = max(int(float64(row.viewers)**audienceScale), 1)
		b.Run(row.name, func(b *testing.B) {
			all := map[string][]float64{}
			for range *buildRounds {
				for unit, v := range row.measure(b, binaries) {
					all[unit] = append(all[unit], v)
				}
			}
			b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
			for unit, values := range all {
				b.ReportMetric(harness.Median(values), unit)
			}
		})
	}
}

// measure runs one round with new server processes.
func (r audienceRow) measure(b *testing.B, binaries map[string]string) figures {
	edges := r.startEdges(b, binaries)
	for _, e := range edges {
		defer e.stop()
	}
	if r.stream.isVOD {
		r.warm(b, edges)
	}
	empty := sampleEdges(b, edges)
	leave := r.join(b, edges)
	defer leave()
	before := sampleEdges(b, edges)
	<-time.After(audienceDuration)

	got := figures{}
	for i, after := range sampleEdges(b, edges) {
		name := edges[i].name
		played := (after.played - before[i].played).Seconds()
		if played == 0 {
			b.Fatalf("the viewers of %s received no media", name)
		}
		got[name+"-µs/viewer-s"] = float64((after.cpu - before[i].cpu).Microseconds()) / played
		got[name+"-KiB/viewer"] = (after.kibibytes - empty[i].kibibytes) / float64(r.viewers)
		got[name+"-%played"] = 100 * played / float64(r.viewers) / after.at.Sub(before[i].at).Seconds()
	}
	for _, peer := range []string{"nginx", "haproxy", "old"} {
		if cpu, ok := got[peer+"-µs/viewer-s"]; ok {
			got["weir/"+peer] = got["weir-µs/viewer-s"] / cpu
		}
	}
	return got
}

// warm fetches the VOD library through each edge, slowly enough for its disk.
func (r audienceRow) warm(b *testing.B, edges []*audienceEdge) {
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	var viewers sync.WaitGroup
	defer viewers.Wait()
	for _, e := range edges {
		viewers.Go(func() {
			v := r.newViewer(e, r.viewers)
			for title := range r.stream.channels {
				if err := v.playTitle(ctx, title, 0, 5*time.Millisecond); err != nil {
					b.Errorf("%s: %v", e.name, err)
					return
				}
			}
		})
	}
}

// join starts the viewers, and waits for the steady state. Any failed request fails the benchmark.
func (r audienceRow) join(b *testing.B, edges []*audienceEdge) (leave func()) {
	ctx, cancel := context.WithCancel(b.Context())
	var viewers sync.WaitGroup
	period := min(3*r.stream.segment, 12*time.Second)
	for i, e := range edges {
		random := rand.New(rand.NewPCG(1, uint64(i)))
		var firstError sync.Once
		for n := range r.viewers {
			arrival := time.Now().Add(time.Duration(random.Int64N(int64(period))))
			viewers.Go(func() {
				harness.SleepUntil(ctx, arrival)
				if err := r.newViewer(e, n).play(ctx); ctx.Err() == nil {
					firstError.Do(func() { b.Errorf("%s: %v", e.name, err) })
				}
			})
		}
	}
	<-time.After(period + audienceSettleDelay)
	return func() {
		cancel()
		viewers.Wait()
	}
}
