package muxtest

import (
	"bytes"
	"runtime"
	"slices"
	"testing"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/radio"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A feeder is a live source that keeps no packet that has been read.
type feeder struct {
	cliptest.Clip
	packetizers [2]frames.Packetizer
}

func newFeeder(t *testing.T, tracks ...track) *feeder {
	return &feeder{cliptest.Clip{Media: describe(t, tracks...), First: make([]uint32, len(tracks))},
		[2]frames.Packetizer{{Most: 60000}, {Most: 60000}}}
}

// send queues a frame of size bytes that starts with prefix.
func (f *feeder) send(track, ts int, prefix string, size int) {
	f.Packets, f.Next = slices.Delete(f.Packets, 0, f.Next), 0
	frame := append([]byte(prefix), make([]byte, size-len(prefix))...)
	add := func(pkt []byte) { f.Packets = append(f.Packets, cliptest.Packet{Track: track, Raw: bytes.Clone(pkt)}) }
	if f.Media[track].Type == "video" {
		f.packetizers[track].WriteNAL(rtp.H264, frame, uint32(ts), true, add)
	} else {
		f.packetizers[track].WriteAudio(media.AAC, frame, uint32(ts), add)
	}
}

func liveHeap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// checkGrowth calls step n times, and fails if the live heap ever grows by more than limit MiB.
func checkGrowth(t *testing.T, limit, n int, step func(i int)) {
	t.Helper()
	before := liveHeap()
	for i := range n {
		if step(i); i%(n/16) != 0 {
			continue
		}
		if grown := (liveHeap() - before) >> 20; grown > limit {
			t.Fatalf("the heap grew by %d MiB in %d steps, want at most %d", grown, i, limit)
		}
	}
}

// A packager is the part of the MP4, TS and radio packagers that a viewer and a worker use.
type packager[T any] interface {
	Work(limit int) bool
	Skip(*T) *T
}

// checkSlowViewer sends 64 MiB to a packager whose viewer reads nothing, but is skipped ahead as real ones are.
func checkSlowViewer[T any](t *testing.T, limit, frameSize int, p packager[T], start func() *T, send func(i int)) {
	t.Helper()
	var viewer *T
	checkGrowth(t, limit, 64<<20/frameSize, func(i int) {
		send(i)
		if p.Work(1 << 30); viewer == nil {
			viewer = start()
		} else {
			viewer = p.Skip(viewer)
		}
	})
	if viewer == nil {
		t.Error("the viewer never started")
	}
}

func TestSlowViewerBacklogIsBounded(t *testing.T) {
	const size = 256 << 10
	for name, c := range map[string]struct{ gop, ticks int }{
		"no keyframes": {1 << 30, 3600},
		"slow clock":   {10, 1},
		"both":         {1 << 30, 1},
	} {
		sender := func(f *feeder) func(int) {
			return func(i int) { f.send(0, i*c.ticks, []string{h264.key, h264.delta}[min(i%c.gop, 1)], size) }
		}
		t.Run("MP4, "+name, func(t *testing.T) {
			f := newFeeder(t, h264)
			p, err := NewMP4(f, f.Media)
			proxytest.Must(t, err)
			checkSlowViewer(t, 20, size, p, func() *mp4.Fragment { return p.Start(canceled()) }, sender(f))
		})
		t.Run("TS, "+name, func(t *testing.T) {
			f := newFeeder(t, h264)
			p, err := NewTS(f, f.Media)
			proxytest.Must(t, err)
			p.Gather = 200e6
			checkSlowViewer(t, 22, size, p, func() *mpegts.PacketBurst { return p.Start(canceled()) }, sender(f))
		})
	}
	t.Run("radio at 6 Mbit/s", func(t *testing.T) {
		f := newFeeder(t, track{kind: "audio", rtpmap: "MPEG4-GENERIC/96000/1", fmtp: "sizelength=13;indexlength=3"})
		p, err := newRadio(f, f.Media, ".aac")
		proxytest.Must(t, err)
		checkSlowViewer(t, 5, 8000, p, func() *radio.Chunk { return p.Start(canceled()) },
			func(i int) { f.send(0, 1024*i, "", 8000) })
	})
}

// Audio is not queued without bound when video stops, nor video when audio stops.
func TestMissingTrackIsBounded(t *testing.T) {
	for name, c := range map[string]struct{ track, ticks int }{
		"video stops":                   {1, 1024},
		"video stops, audio in reverse": {1, -16000},
		"audio stops":                   {0, 3600},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newFeeder(t, h264, aac), newFeeder(t, h264, aac)
			toMP4, err := NewMP4(a, a.Media)
			proxytest.Must(t, err)
			toTS, err := NewTS(b, b.Media)
			proxytest.Must(t, err)
			checkGrowth(t, 20, 6000, func(i int) {
				for _, f := range []*feeder{a, b} {
					if i < 3 {
						f.send(0, 3600*i, h264.key, 100)
					}
					f.send(c.track, 9000+c.ticks*i, h264.delta, 8000)
				}
				toMP4.Work(1 << 30)
				toTS.Work(1 << 30)
			})
		})
	}
}

// A transport stream that sends its PAT only once is not kept from there on.
func TestPassthroughWithoutPATIsBounded(t *testing.T) {
	ts := joinBursts(muxTS(*generate(t, 2, h264)))
	c := cliptest.TransportStream(t, ts)
	p, err := NewTS(c, c.Media)
	proxytest.Must(t, err)
	p.Work(1 << 30)
	c.Packets = cliptest.TransportStream(t, bytes.Repeat(mpegts.Null[:], 700)).Packets
	checkGrowth(t, 10, 256, func(int) {
		c.Next = 0
		p.Work(1 << 30)
	})
}

// The TS muxer carries more tracks than a PMT of one packet has room for.
func TestManyTracks(t *testing.T) {
	c := generate(t, 2, append([]track{h264}, slices.Repeat([]track{opus}, 20)...)...)
	checkTS(t, *c)
	if n := len(demux(joinBursts(muxTS(*c))).Media); n != 21 {
		t.Errorf("the transport stream has %d tracks, want 21", n)
	}
}
