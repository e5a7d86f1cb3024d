package webrtc

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/bluenviron/gortsplib/v4/pkg/format"
	"github.com/pion/rtcp"
	pionrtp "github.com/pion/rtp"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
)

func rtpPacket(seq uint16, timestamp uint32, marker bool, payload ...byte) []byte {
	b := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16([]byte{0x80, 96}, seq), timestamp)
	if marker {
		b[1] |= 0x80
	}
	return append(append(b, 0, 0, 0, 7), payload...)
}

func unit(size int, head ...byte) []byte {
	return append(head, bytes.Repeat([]byte{1, 2, 3, 4, 5, 6, 7}, size/7)...)
}

// gortsplib packetizes a keyframe at 1460 bytes, and must get the same back from the packets for browsers.
func TestRepacketize(t *testing.T) {
	type (
		encode = func([][]byte) ([]*pionrtp.Packet, error)
		decode = func(*pionrtp.Packet) ([][]byte, error)
	)
	whole := func(e func([]byte) ([]*pionrtp.Packet, error), d func(*pionrtp.Packet) ([]byte, error)) (encode, decode) {
		return func(u [][]byte) ([]*pionrtp.Packet, error) { return e(u[0]) },
			func(p *pionrtp.Packet) ([][]byte, error) { b, err := d(p); return [][]byte{b}, err }
	}
	vp9Key := []byte{0x82, 0x49, 0x83, 0x42, 0x00, 0x77, 0xf0, 0x32, 0x34}
	for codec, c := range map[rtp.Codec]struct {
		sets, units [][]byte
		open        func() (encode, decode)
	}{
		rtp.H264: {[][]byte{unit(7, 0x67), unit(7, 0x68)}, [][]byte{unit(9000, 0x65), unit(70, 0x65)},
			func() (encode, decode) {
				f := &format.H264{PayloadTyp: 96, PacketizationMode: 1}
				return must(f.CreateEncoder()).Encode, must(f.CreateDecoder()).Decode
			}},
		rtp.H265: {[][]byte{unit(7, 64, 1), unit(7, 66, 1), unit(7, 68, 1)}, [][]byte{unit(9000, 38, 1)},
			func() (encode, decode) {
				f := &format.H265{PayloadTyp: 96}
				return must(f.CreateEncoder()).Encode, must(f.CreateDecoder()).Decode
			}},
		rtp.AV1: {nil, [][]byte{unit(14, 0x08), unit(9000, 0x30), unit(70, 0x30)}, func() (encode, decode) {
			f := &format.AV1{PayloadTyp: 96}
			return must(f.CreateEncoder()).Encode, must(f.CreateDecoder()).Decode
		}},
		rtp.VP8: {nil, [][]byte{unit(9000, 0x10, 0, 0, 0x9d, 0x01, 0x2a)}, func() (encode, decode) {
			f := &format.VP8{PayloadTyp: 96}
			return whole(must(f.CreateEncoder()).Encode, must(f.CreateDecoder()).Decode)
		}},
		rtp.VP9: {nil, [][]byte{unit(9000, vp9Key...)}, func() (encode, decode) {
			f := &format.VP9{PayloadTyp: 96}
			return whole(must(f.CreateEncoder()).Encode, must(f.CreateDecoder()).Decode)
		}},
	} {
		encode, decode := c.open()
		var got [][]byte
		r := repacketizer{codec: codec, sets: c.sets, emit: func(f videoFrame) {
			for i, payload := range f.payloads {
				if len(payload) > maxPayload || !f.isKey {
					t.Errorf("codec %d: a payload of %d bytes; keyframe: %v", codec, len(payload), f.isKey)
				}
				var p pionrtp.Packet
				proxytest.Must(t, p.Unmarshal(rtpPacket(uint16(i), f.timestamp, i == len(f.payloads)-1, payload...)))
				got, _ = decode(&p)
			}
		}}
		for _, p := range must(encode(c.units)) {
			r.push(must(p.Marshal()))
		}
		if want := slices.Concat(c.sets, c.units); !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("codec %d: got %d units, which differ from the %d that were sent", codec, len(got), len(want))
		}
	}
}

func TestAV1PacketsEndInsideAnOBU(t *testing.T) {
	for size := maxPayload - 30; size < maxPayload+5; size++ {
		obus, r := [][]byte{make([]byte, size), {8, 1}, make([]byte, 2*size)}, repacketizer{}
		payloads := packOBUs(obus, false)
		for i, p := range payloads {
			r.addOBUs(p, uint16(i))
			if len(p) > maxPayload || (p[0]&0x40 != 0) != (i < len(payloads)-1) {
				t.Errorf("size %d: payload %d has %d bytes, and the header %#x", size, i, len(p), p[0])
			}
		}
		if !slices.EqualFunc(r.units, obus, bytes.Equal) {
			t.Errorf("size %d: the OBUs have changed", size)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestBFrames(t *testing.T) {
	key, p, b, referencedB := []byte{0x65, 0x88}, []byte{0x41, 0x9a}, []byte{0x01, 0x9e}, []byte{0x41, 0x9e}
	for name, c := range map[string]struct {
		third []byte
		want  string
	}{
		"B-frame":           {b, "[0 2 3] true false"},
		"referenced":        {referencedB, "[0 2] true true"},
		"a wrong timestamp": {p, "[0 2 1 3] false false"},
	} {
		var got []uint32
		r := repacketizer{codec: rtp.H264, emit: func(f videoFrame) { got = append(got, f.timestamp) }}
		for i, nal := range [][]byte{key, p, c.third, p} {
			r.push(rtpPacket(uint16(i), []uint32{0, 2, 1, 3}[i], true, nal...))
		}
		if got := fmt.Sprint(got, r.hasBFrames, r.isUnusable); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestIncompleteUnitIsDropped(t *testing.T) {
	r := repacketizer{codec: rtp.H264, emit: func(videoFrame) { t.Error("got a frame") }}
	r.push(rtpPacket(1, 0, false, 0x7c, 0x85, 1))
	r.push(rtpPacket(3, 0, true, 0x7c, 0x45, 3))
}

func FuzzRepacketize(f *testing.F) {
	f.Add(uint8(0), []byte{0x78, 0, 2, 0x67, 1, 0, 2, 0x65, 1}, []byte{0x7c, 0xc1, 0x9e})
	f.Add(uint8(2), []byte{0x48, 1, 8, 2, 0x30, 1}, []byte{0x90, 1})
	f.Fuzz(func(t *testing.T, codec uint8, first, second []byte) {
		r := repacketizer{codec: rtp.H264 + rtp.Codec(codec%5), emit: func(f videoFrame) {
			if slices.ContainsFunc(f.payloads, func(p []byte) bool { return len(p) == 0 || len(p) > maxPayload }) {
				t.Error("a payload is empty or too long")
			}
		}}
		for i, payload := range [][]byte{first, second, first, second} {
			r.push(rtpPacket(uint16(i), uint32(9-i/2), i%2 == 1, payload...))
		}
		r.declaresBFrames()
	})
}

// Whatever the viewer requests and however often it starts again, a sequence number stands for one packet, and the
// timestamps of frames increase. Both wrap around during the test.
func TestSenderNeverReusesANumber(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	l := newPacketLog(90000)
	s := newSender(&track{log: l}, &section{chosen: &sdp.Format{PayloadType: 96}, ssrc: 1})
	packetAt := func(w *window, position int64) []byte {
		return append(s.appendHeader(nil, w, position), w.at(position).payload...)
	}
	sent, previous, resent := map[int64][]byte{}, []byte(nil), 0
	for frame := range 20000 {
		payload := binary.BigEndian.AppendUint32(nil, uint32(frame))
		l.addVideo(videoFrame{[][]byte{payload, payload, payload}, 1<<32 - 1e7 + uint32(frame)*3600, frame%50 == 0})
		l.publish()
		w := l.published.Load()
		if s.run == nil || s.next < w.first || random.IntN(100) == 0 {
			s.startAtKeyframe(w, 1+random.Int64N(maxSpeed))
			if previous = bytes.Clone(previous); previous != nil {
				previous[1] |= 0x80 // a new frame follows
			}
		}
		for n := random.IntN(20); n > 0 && s.next < w.end(); n-- {
			pkt := packetAt(w, s.next)
			if previous != nil && (rtp.Seq(pkt) != rtp.Seq(previous)+1 ||
				rtp.Marker(previous) != (int32(rtp.Timestamp(pkt)-rtp.Timestamp(previous)) > 0)) {
				t.Fatalf("%x follows %x", pkt, previous)
			}
			sent[s.index], previous = pkt, pkt
			s.advance(w)
		}
		index := s.index + 5 - random.Int64N(100)
		if position, ok := s.find(uint16(index)); ok && w.has(position) {
			if resent++; !bytes.Equal(packetAt(w, position), sent[index]) {
				t.Fatalf("packet %d was %x, and is now %x", index, sent[index], packetAt(w, position))
			}
		}
	}
	if resent < 10000 || s.index < 1<<16 {
		t.Errorf("only %d retransmissions among %d packets", resent, s.index)
	}
}

func TestLogIsBounded(t *testing.T) {
	for _, size := range []int{1, maxPayload} {
		l, payload := newPacketLog(90000), make([]byte, size)
		for i := range 2 * maxLogPackets {
			l.addVideo(videoFrame{payloads: [][]byte{payload}, isKey: i == 0})
			l.publish()
		}
		if len(l.packets) > maxLogPackets || l.bytes > maxLogBytes || l.has(l.key) {
			t.Errorf("%d packets and %d bytes, keyframe: %v", len(l.packets), l.bytes, l.has(l.key))
		}
	}
}

func TestLongG711PacketsAreSplit(t *testing.T) {
	l := newPacketLog(8000)
	l.addAudio(rtpPacket(0, 100, false, make([]byte, 2048)...))
	if last := l.packets[len(l.packets)-1]; l.bytes != 2048 || last.timestamp != 100+1920 || len(last.payload) != 128 {
		t.Errorf("%d bytes, of which %d at %d", l.bytes, len(last.payload), last.timestamp)
	}
}

func TestReceiver(t *testing.T) {
	var got []string
	r := &receiver{clockRate: 90000, holdTimeout: videoHoldTimeout, deliver: func(pkt []byte) {
		got = append(got, fmt.Sprintf("%d:%x", rtp.Seq(pkt), pkt[rtp.HeaderLen:]))
	}}
	now := time.Unix(1e9, 0)
	extended, padding := rtpPacket(0, 0, false, 0xbe, 0xde, 0, 1, 0x10, 1, 0, 0, 0xc), rtpPacket(1, 0, false, 0, 2)
	extended[0], padding[0] = 0x90, 0xa0
	for _, pkt := range [][]byte{rtpPacket(65534, 0, false, 0xa), extended, padding, rtpPacket(3, 0, false, 0xd)} {
		r.push(pkt, now)
	}
	nacks := fmt.Sprint(r.nacks(now), r.nacks(now), r.nacks(now.Add(nackInterval)))
	if nacks != "[65535 2] [] [65535 2]" {
		t.Errorf("NACKs: %s", nacks)
	}
	r.push(rtpPacket(65535, 0, false, 0xb), now)
	r.push(rtpPacket(65535, 0, false, 0xb), now)
	r.release(now.Add(videoHoldTimeout))
	if want := []string{"65534:0a", "65535:0b", "0:0c", "2:0d"}; !slices.Equal(got, want) || r.lost != 1 {
		t.Errorf("got %v and lost %d, want %v and 1", got, r.lost, want)
	}
	if report := r.report(now); report.FractionLost != 256/3 || report.LastSequenceNumber != 1<<16+3 {
		t.Errorf("report: %+v", report)
	}
}

// numbered returns a packet with a transport-wide sequence number in the extension 3.
func numbered(seq uint16) []byte {
	pkt := rtpPacket(0, 0, false, 0xbe, 0xde, 0, 1, 0x31, byte(seq>>8), byte(seq), 0, 0xa)
	pkt[0] |= 0x10
	return pkt
}

func TestArrivalReports(t *testing.T) {
	l, start := arrivalLog{extension: 3}, time.Unix(1e9, 0)
	ms := func(n int) time.Time { return start.Add(time.Duration(n) * time.Millisecond) }
	want := func(now int, text string) {
		t.Helper()
		var report rtcp.TransportLayerCC
		proxytest.Must(t, report.Unmarshal(must(l.report(ms(now)).Marshal())))
		got, at := fmt.Sprint(report.BaseSequenceNumber, report.PacketStatusCount), 64000*int64(report.ReferenceTime)
		for _, d := range report.RecvDeltas {
			at += d.Delta
			got += fmt.Sprintf(" %dms", at/1000)
		}
		if got != text {
			t.Errorf("got %s, want %s", got, text)
		}
	}
	for _, p := range [][2]int{{65534, 0}, {0, 5}, {65535, 7}, {7, 200}} { // sequence number and time
		l.add(numbered(uint16(p[0])), ms(p[1]))
	}
	want(200, "65534 10 0ms 7ms 5ms 200ms")
	l.add(numbered(6), ms(201))
	l.add(numbered(9), ms(202))
	if l.report(ms(210)) != nil {
		t.Error("a second report came too soon")
	}
	want(250, "8 2 202ms")
	l.add(numbered(40000), ms(60000))
	want(60000, "40000 1 60000ms")
}

func FuzzArrivals(f *testing.F) {
	f.Add(numbered(1), numbered(maxArrivals), uint16(9000))
	f.Fuzz(func(t *testing.T, first, second []byte, delay uint16) {
		l, now := arrivalLog{extension: 3}, time.Unix(1e9, 0)
		l.add(first, now)
		l.add(second, now.Add(time.Duration(delay)*time.Millisecond))
		if report := l.report(now); report != nil {
			if _, err := rtcp.Unmarshal(must(report.Marshal())); err != nil || report.MarshalSize() > maxPayload {
				t.Errorf("a report of %d bytes: %v", report.MarshalSize(), err)
			}
		}
	})
}

func FuzzReceiver(f *testing.F) {
	f.Add([]byte{0x80, 0, 1, 0x90, 9, 0, 0xa0, 0x7f, 0xff, 0x8f, 0, 2})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, now := &receiver{holdTimeout: time.Second, deliver: func([]byte) {}}, time.Unix(1e9, 0)
		for ; len(b) >= 3; b = b[3:] {
			pkt := rtpPacket(binary.BigEndian.Uint16(b[1:]), 0, false, b...)
			pkt[0] = 0x80 | b[0]&0x3f
			r.push(pkt, now)
			if r.nacks(now); len(r.held)+len(r.missing) > maxHeld {
				t.Fatalf("%d packets are held, and %d missing", len(r.held), len(r.missing))
			}
		}
		r.report(now)
	})
}

func TestHasUnusualRate(t *testing.T) {
	for format, want := range map[sdp.Format]bool{
		{Encoding: "PCMU", ClockRate: 8000}:                false,
		{Encoding: "PCMU", ClockRate: 16000}:               true,
		{Encoding: "PCMA", ClockRate: 8000, Channels: "2"}: true,
		{Encoding: "MPEG4-GENERIC", ClockRate: 48000}:      false,
	} {
		if got := hasUnusualRate(sdp.Media{Type: "audio", Format: format}); got != want {
			t.Errorf("%+v: %v, want %v", format, got, want)
		}
	}
}
