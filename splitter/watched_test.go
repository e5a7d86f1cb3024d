package splitter

import (
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/splitter/flow"
)

// feedOf makes a feed that a camera plays into from some time on.
func feedOf(t testing.TB, s *Splitter, at time.Time) (*feed, *proxytest.Camera) {
	f := newFeed(name{path: "/cam"}, s)
	f.become(parseSDP(t, avSDP))
	f.flow.Begin(f.sdp, at)
	t.Cleanup(func() { f.flow.End(time.Now()) })
	f.source.state = "up"
	s.met.streams.begin(f)
	close(f.opened)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.feeds[f.name] = f
	return f, proxytest.NewCamera(f.flow.Packet)
}

// fromHere is a reader of what comes next.
func fromHere(f *feed) *flow.Reader {
	r := f.flow.NewReader()
	r.Start(f.flow.FindStart(flow.StartEdge, time.Now()))
	return &r
}

// A packetRead is what a reader finds.
type packetRead struct {
	channel uint8
	seq     uint16
	ts      uint32
	ssrc    uint32
	bytes   []byte
}

// readAll reads on and returns the packets of some channels, all if none is named.
func readAll(r *flow.Reader, channels ...uint8) (got []packetRead) {
	for r.Ready() {
		pkt, ch, _ := r.Next()
		if pkt == nil {
			break
		}
		if len(channels) == 0 || slices.Contains(channels, ch) {
			got = append(got, packetRead{ch, rtp.Seq(pkt), rtp.Timestamp(pkt), rtp.SSRC(pkt), pkt})
		}
	}
	return got
}

// published waits until the newest packet of a camera's track can be read.
func published(t testing.TB, f *feed, c *proxytest.Camera, track int) {
	t.Helper()
	r := f.flow.NewReader()
	proxytest.WaitFor(t, "all is published", func() bool {
		ps := readAll(&r, uint8(2*track))
		return len(ps) > 0 && ps[len(ps)-1].seq == c.Seq[track]-1
	})
}

// A residue samples the media that a feed has had, to see how much of it is still in memory.
type residue struct {
	newest *flow.Reader
	pieces []weak.Pointer[byte]
	size   int // bytes for each of them
}

func residueOf(f *feed) *residue { return &residue{newest: fromHere(f)} }

// look takes a sample of what has come since the last one.
func (r *residue) look() {
	ps := readAll(r.newest)
	for _, p := range ps {
		r.size += len(p.bytes)
	}
	if len(ps) > 0 {
		r.pieces = append(r.pieces, weak.Make(&ps[len(ps)-1].bytes[0]))
	}
}

// bytes is about how much is still in memory.
func (r *residue) bytes() int {
	runtime.GC()
	live := 0
	for _, p := range r.pieces {
		if p.Value() != nil {
			live++
		}
	}
	return r.size / len(r.pieces) * live
}
