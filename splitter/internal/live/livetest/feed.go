// Package livetest provides fixtures for the tests of the splitter's packages: feeds, sinks, and synthetic MPEG-TS.
package livetest

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/transport/netio"
)

// NewRegistry returns a registry that runs until the test ends, with defaults for the zero fields of cfg. Without a
// Pull, every path is a silent source with H.264 and Opus that stays up. The fan-out workers run only if newBatch is
// not nil.
func NewRegistry(t testing.TB, cfg live.RegistryConfig, newBatch func() flow.DatagramBatch) *live.Registry {
	env, grace := proxytest.Env(t), live.DefaultJoinGrace
	if cfg.Pull == nil {
		grace = 1000 * time.Hour
		cfg.Pull = func(ctx context.Context, f *live.Feed) error {
			f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio))
			f.MarkUp(live.Origin{Name: "camera"})
			<-ctx.Done()
			return nil
		}
	}
	cfg.Upstream, cfg.Peers = cmp.Or(cfg.Upstream, env.Upstream), env.Peers
	cfg.Log, cfg.Metrics = cmp.Or(cfg.Log, env.Log), cmp.Or(cfg.Metrics, env.Metrics)
	cfg.Linger, cfg.IgnoreQuery = cmp.Or(cfg.Linger, time.Second), proxy.QueryFilter{"*"}
	cfg.Pool = flow.NewFanoutPool(runtime.GOMAXPROCS(0), 0)
	cfg.Pool.SetLogger(cfg.Log)
	r := live.NewRegistry(cfg)
	r.JoinGrace = grace
	if newBatch != nil {
		proxytest.Go(t, func(ctx context.Context) { cfg.Pool.Run(ctx, newBatch) })
	}
	proxytest.Go(t, r.Run)
	return r
}

// NoBatch returns a batch without sockets. A test that sends no UDP passes NoBatch to NewRegistry.
func NoBatch() flow.DatagramBatch { return netio.NewBatch(nil) }

// CameraFeed opens /cam in a registry without a Pull, and returns a camera that writes to it from the given time on.
func CameraFeed(t testing.TB, r *live.Registry, from time.Time) (*live.Feed, *proxytest.Camera) {
	f, err := r.Open(t.Context(), live.StreamKey{Path: "/cam"})
	proxytest.Must(t, err)
	f.Flow.Begin(f.SDP, from)
	return f, proxytest.NewCamera(f.Flow.Packet)
}

// An IdleViewer keeps a feed alive, and reads nothing.
type IdleViewer struct{ _ byte } // not empty, so that each has its own address

// Status implements live.Viewer.
func (*IdleViewer) Status() live.ViewerStatus { return live.ViewerStatus{} }

// NewLiveReader returns a reader that starts at the feed's live edge.
func NewLiveReader(f *live.Feed) *flow.Reader {
	r := f.Flow.NewReader()
	r.Start(f.Flow.FindStart(flow.StartEdge, time.Now()))
	return &r
}

// A Packet is a packet read from a flow, with its parsed RTP header.
type Packet struct {
	Channel   uint8
	Seq       uint16
	Timestamp uint32
	SSRC      uint32
	Bytes     []byte
}

// ReadAll reads all available packets, and returns those on the given channels, or all if none is given.
func ReadAll(r *flow.Reader, channels ...uint8) (got []Packet) {
	for r.Ready() {
		pkt, ch, _ := r.Next()
		if pkt == nil {
			break
		}
		if len(channels) == 0 || slices.Contains(channels, ch) {
			got = append(got, Packet{ch, rtp.Seq(pkt), rtp.Timestamp(pkt), rtp.SSRC(pkt), pkt})
		}
	}
	return got
}

// WaitPublished waits until the last packet that c has sent on a track can be read from the feed.
func WaitPublished(t testing.TB, f *live.Feed, c *proxytest.Camera, track int) {
	t.Helper()
	r := f.Flow.NewReader()
	proxytest.WaitFor(t, "all packets are published", func() bool {
		ps := ReadAll(&r, uint8(2*track))
		return len(ps) > 0 && ps[len(ps)-1].Seq == c.Seq[track]-1
	})
}

// A RetainedMemoryProbe keeps weak pointers to samples of a feed's media, to estimate how much of it is still in
// memory.
type RetainedMemoryProbe struct {
	newest  *flow.Reader
	samples []weak.Pointer[byte]
	size    int // total bytes seen
}

// NewRetainedMemoryProbe returns a probe of the media that f receives from now on.
func NewRetainedMemoryProbe(f *live.Feed) *RetainedMemoryProbe {
	return &RetainedMemoryProbe{newest: NewLiveReader(f)}
}

// Sample reads the packets that the feed has received since the last call, adds up their size, and keeps a weak pointer
// to the last one.
func (r *RetainedMemoryProbe) Sample() {
	ps := ReadAll(r.newest)
	for _, p := range ps {
		r.size += len(p.Bytes)
	}
	if len(ps) > 0 {
		r.samples = append(r.samples, weak.Make(&ps[len(ps)-1].Bytes[0]))
	}
}

// RetainedBytes runs the garbage collector, and returns an estimate of the media that survives it.
func (r *RetainedMemoryProbe) RetainedBytes() int {
	runtime.GC()
	live := 0
	for _, p := range r.samples {
		if p.Value() != nil {
			live++
		}
	}
	return r.size / len(r.samples) * live
}
