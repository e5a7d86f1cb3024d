package flow

import (
	"encoding/binary"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// A publishedFlow is the input of a publisher, which shares its GOP with the flow of the path.
type publishedFlow struct {
	input, path *Flow
	now         time.Time
	frames      uint32
	seq         [2]uint16
	packet      [1400]byte
}

func newPublishedFlow(t testing.TB, pool *FanoutPool) *publishedFlow {
	s := parseSDP(t, avSDP)
	p := &publishedFlow{input: pool.New(s), path: pool.New(s), now: time.Now()}
	for _, f := range []*Flow{p.input, p.path} {
		f.Begin(s, p.now)
		t.Cleanup(f.stop)
	}
	p.input.Forward(p.path, StartBurst, p.path.Packet).ShareGOP()
	p.deliverFrame()
	return p
}

// deliverFrame delivers 40 ms: two audio packets, and a video frame in eight fragments.
func (p *publishedFlow) deliverFrame() {
	const fragments, start, end = 8, 0x80, 0x40
	for i := range uint32(2) {
		p.now = p.now.Add(20 * time.Millisecond)
		p.deliver(1, p.packet[:360], (2*p.frames+i)*960, true)
	}
	kind := byte(1)
	if p.frames%50 == 0 {
		kind = 5
	}
	for i, flags := range [fragments]byte{0: start, fragments - 1: end} {
		copy(p.packet[rtp.HeaderLen:], []byte{28, flags | kind, 0x9a})
		p.deliver(0, p.packet[:], p.frames*3600, i == fragments-1)
	}
	p.frames++
}

func (p *publishedFlow) deliver(track int, pkt []byte, ts uint32, marker bool) {
	p.seq[track]++
	pkt[0], pkt[1] = 0x80, byte(96+track)
	if marker {
		pkt[1] |= 0x80
	}
	binary.BigEndian.PutUint16(pkt[2:], p.seq[track])
	binary.BigEndian.PutUint32(pkt[4:], ts)
	p.input.Packet(track, pkt, p.now)
}

// BenchmarkPublishedFrame measures the way of a frame of 11 KB through both flows of a published stream.
func BenchmarkPublishedFrame(b *testing.B) {
	p := newPublishedFlow(b, NewFanoutPool(1, 0))
	for b.Loop() {
		p.deliverFrame()
	}
}
