package rtsp

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
)

const (
	// interleaveDelay is how long the first packets of a pull over UDP wait for those of the other tracks.
	interleaveDelay = 50 * time.Millisecond
	// maxInterleavedSize bounds the packets that wait, in bytes. Each counts heldPacketOverhead more than its length.
	maxInterleavedSize = 4 << 20
	heldPacketOverhead = 64
)

// An interleaver is a live.Sink that sorts the first packets of a pull over UDP by their media time.
//
// A server with a GOP cache starts with a burst. Each track has its own socket and reader, so all of one track's burst
// may be read first. Audio that is read before the keyframe would miss the GOP cache, and audio that is read after the
// video would have been replaced with silence.
type interleaver struct {
	live.Sink
	media   []sdp.Media
	started chan struct{} // closed by the first packet

	mu        sync.Mutex
	held      []heldPacket
	size      int
	isFlushed bool
}

type heldPacket struct {
	track   int
	data    []byte
	arrival time.Time
	offset  time.Duration // from the start of its track; set by sort
}

func newInterleaver(to live.Sink, media []sdp.Media) *interleaver {
	return &interleaver{Sink: to, media: media, started: make(chan struct{})}
}

// run passes the packets on interleaveDelay after the first one, or when the pull has ended.
func (v *interleaver) run(ended <-chan struct{}) {
	select {
	case <-v.started:
	case <-ended:
	}
	select {
	case <-time.After(interleaveDelay):
	case <-ended:
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.flush()
}

// Packet implements live.Sink.
func (v *interleaver) Packet(track int, pkt []byte, now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.isFlushed {
		v.Sink.Packet(track, pkt, now)
		return
	}
	if len(v.held) == 0 {
		close(v.started)
	}
	v.held = append(v.held, heldPacket{track: track, data: bytes.Clone(pkt), arrival: now})
	v.size += len(pkt) + heldPacketOverhead
	if v.size >= maxInterleavedSize {
		v.flush()
	}
}

// flush ends the wait. v.mu must be held.
func (v *interleaver) flush() {
	v.sort()
	held := v.held
	v.held, v.isFlushed = nil, true
	for _, p := range held {
		v.Sink.Packet(p.track, p.data, p.arrival)
	}
}

// sort assumes that the tracks start together, and puts the first video frame first. It keeps the order within a track,
// although the timestamps of B-frames step back.
func (v *interleaver) sort() {
	starts, offsets := map[int]uint32{}, map[int]time.Duration{}
	for i, p := range v.held {
		m, ts := &v.media[p.track], rtp.Timestamp(p.data)
		if _, ok := starts[p.track]; !ok {
			starts[p.track] = ts
			if m.Type != "video" {
				offsets[p.track] = time.Nanosecond
			}
		}
		ticks := int32(ts - starts[p.track])
		offsets[p.track] = max(offsets[p.track], rtp.Duration(int64(ticks), max(m.ClockRate, 1)))
		v.held[i].offset = offsets[p.track]
	}
	slices.SortStableFunc(v.held, func(a, b heldPacket) int { return cmp.Compare(a.offset, b.offset) })
}
