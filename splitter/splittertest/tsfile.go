package splittertest

import (
	"bytes"
	"context"
	"encoding/binary"
	"sort"
)

// TSFile is an MPEG-TS file with the tracks of FragmentedMP4. It can have any size, because each range is generated
// when it is read.
type TSFile struct {
	Seconds int
	Packets func(second int) int   // TS packets in a second, padded with null packets
	Clock   func(second int) int64 // the DTS at the start of a second, at 90 kHz
	Late    int                    // seconds by which audio is muxed after its video

	starts []int64 // index of the first packet of each second
	Reads  []int64 // offsets of all reads so far
}

const (
	packetSize = 188
	pmtPID     = 0x1000
	videoPID   = 0x100
	audioPID   = 0x101
)

// Size implements asset.File.
func (r *TSFile) Size() int64 { return r.firstPacket(r.Seconds) * packetSize }

// firstPacket returns the index of the first packet of a second.
func (r *TSFile) firstPacket(second int) int64 {
	for len(r.starts) <= r.Seconds {
		n := len(r.starts)
		if n == 0 {
			r.starts = append(r.starts, 0)
			continue
		}
		r.starts = append(r.starts, r.starts[n-1]+int64(r.Packets(n-1)))
	}
	return r.starts[second]
}

// Range implements asset.File.
func (r *TSFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	r.Reads = append(r.Reads, from)
	to = min(to, r.Size())
	if from >= to {
		return nil, ctx.Err()
	}
	first := sort.Search(r.Seconds, func(n int) bool { return r.firstPacket(n+1)*packetSize > from })
	b := make([]byte, 0, to-from+int64(2*packetSize*r.Packets(first)))
	for n := first; n < r.Seconds && r.firstPacket(n)*packetSize < to; n++ {
		b = r.appendSecond(b, n)
	}
	skip := from - r.firstPacket(first)*packetSize
	return b[skip : skip+to-from], ctx.Err()
}

// appendSecond appends the packets of second n to b.
func (r *TSFile) appendSecond(b []byte, n int) []byte {
	x := make(tsPackets, 0, packetSize*(r.Packets(n)+VideoFrameRate))
	x.appendPSI(0, 0, []byte{0, 1, 0xe0 | pmtPID>>8, pmtPID & 0xff})
	x.appendPSI(pmtPID, 2, []byte{0xe0 | videoPID>>8, videoPID & 0xff, 0xf0, 0,
		0x1b, 0xe0 | videoPID>>8, videoPID & 0xff, 0xf0, 0,
		0x06, 0xe0 | audioPID>>8, audioPID & 0xff, 0xf0, 10, 5, 4, 'O', 'p', 'u', 's', 0x7f, 2, 0x80, 2})
	for i := range VideoFrameRate {
		at := r.Clock(n) + int64(i*90000/VideoFrameRate)
		x.appendPES(videoPID, 0xe0, at+90000/VideoFrameRate, at, annexBFrame(n*VideoFrameRate+i))
		for k := 0; k < AudioFrameRate/VideoFrameRate && n >= r.Late; k++ {
			number := i*AudioFrameRate/VideoFrameRate + k
			at := r.Clock(n-r.Late) + int64(number*90000/AudioFrameRate)
			x.appendPES(audioPID, 0xbd, at, at, append([]byte{0x7f, 0xe0, frameSize},
				numberedFrame(0xfc, (n-r.Late)*AudioFrameRate+number, frameSize)...))
		}
		x.pad(packetSize * (r.Packets(n) * (i + 1) / VideoFrameRate))
	}
	x.setContinuityCounters(n)
	return append(b, x[:packetSize*r.Packets(n)]...)
}

var nullPacket = append([]byte{0x47, 0x1f, 0xff, 0x10}, make([]byte, packetSize-4)...)

// annexBFrame returns frame n in Annex B format. A keyframe has the SPS and PPS before it.
func annexBFrame(n int) []byte {
	b, size := []byte("\x00\x00\x00\x01\x09\xf0"), frameSize
	head := byte(0x41)
	if n%VideoFrameRate == 0 {
		b = append(b, "\x00\x00\x00\x01\x67\x4d\x40\x0a\xec\xa3\x13\x60\x22\x00\x00\x03\x00\x02"+
			"\x00\x00\x03\x00\x64\x1e\x24\x4b\x2c\x00\x00\x00\x01\x68\xce\x0f\xc8"...)
		head, size = 0x65, keyframeSize
	}
	b = append(b, 0, 0, 0, 1, head)
	for shift := 28; shift >= 0; shift -= 7 { // the high bit avoids start codes
		b = append(b, 0x80|byte(n>>shift))
	}
	return append(b, bytes.Repeat([]byte{0xa5}, size)...)
}

// TSFrameNumber returns the number of a video sample that was read from a TSFile, or -1 if it has no slice.
func TSFrameNumber(sample []byte) (n int) {
	for len(sample) > 4 {
		size := 4 + int(binary.BigEndian.Uint32(sample))
		if kind := sample[4] & 31; kind == 1 || kind == 5 {
			for _, b := range sample[5:10] {
				n = n<<7 | int(b&0x7f)
			}
			return n
		}
		sample = sample[size:]
	}
	return -1
}

// tsPackets accumulates the TS packets of one second.
type tsPackets []byte

// appendPES appends one frame as a PES packet.
func (x *tsPackets) appendPES(pid uint16, id byte, pts, dts int64, data []byte) {
	head := []byte{0, 0, 1, id, 0, 0, 0x84, 0xc0, 10}
	for i, at := range []int64{pts, dts} {
		head = append(head, byte(0x31-0x20*i)|byte(at>>29)&0x0e, byte(at>>22), byte(at>>14)|1,
			byte(at>>7), byte(at<<1)|1)
	}
	first := byte(0x40)
	for rest := append(head, data...); len(rest) > 0; first = 0 {
		n := min(len(rest), packetSize-4)
		p := []byte{0x47, first | byte(pid>>8), byte(pid), 0x10}
		if fill := packetSize - 4 - n; fill > 0 {
			p[3] = 0x30
			p = append(append(p, byte(fill-1)), make([]byte, fill-1)...)
		}
		*x = append(append(*x, p...), rest[:n]...)
		rest = rest[n:]
	}
}

// appendPSI appends a PSI section that fits in one packet.
func (x *tsPackets) appendPSI(pid uint16, id byte, body []byte) {
	t := append([]byte{id, 0xb0, byte(len(body) + 9), 0, 1, 0xc1, 0, 0}, body...)
	sum := ^uint32(0)
	for _, b := range t {
		sum ^= uint32(b) << 24
		for range 8 {
			sum = sum<<1 ^ 0x04c11db7*(sum>>31)
		}
	}
	p := append([]byte{0x47, 0x40 | byte(pid>>8), byte(pid), 0x10, 0}, binary.BigEndian.AppendUint32(t, sum)...)
	*x = append(append(*x, p...), bytes.Repeat([]byte{0xff}, packetSize-len(p))...)
}

// setContinuityCounters sets the continuity counters in one second of packets. It assumes that each PID has the same
// number of packets in every second.
func (x tsPackets) setContinuityCounters(second int) {
	all, next := map[uint16]int{}, map[uint16]int{}
	each := func(do func(pid uint16, p []byte)) {
		for p := x; len(p) > 0; p = p[packetSize:] {
			if pid := binary.BigEndian.Uint16(p[1:]) & 0x1fff; pid != 0x1fff {
				do(pid, p)
			}
		}
	}
	each(func(pid uint16, _ []byte) { all[pid]++ })
	each(func(pid uint16, p []byte) {
		p[3] |= byte(second*all[pid]+next[pid]) & 15
		next[pid]++
	})
}

// pad appends null packets up to size bytes.
func (x *tsPackets) pad(size int) {
	for len(*x) < size {
		*x = append(*x, nullPacket...)
	}
}
