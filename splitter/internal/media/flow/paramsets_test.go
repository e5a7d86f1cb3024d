package flow

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pion "github.com/pion/rtp"

	"weir/proxy/format/rtp"
)

const (
	setsSDP = sdpHeader + "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 packetization-mode=1; " +
		"sprop-parameter-sets=Z0IAHg==,aM4xsg==\r\n" + opus
	otherSDP = sdpHeader + "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 " +
		"sprop-parameter-sets=Z00AKA==,aO48gA==;packetization-mode=1\r\n" + opus
)

// describeNALs returns one letter per video packet, with a space after each marker. It also checks that sequence
// numbers have no gaps.
func describeNALs(t *testing.T, at *ringCursor) (got string) {
	t.Helper()
	var last *ringPacket
	for _, p := range readPackets(at, 0) {
		if last != nil && (p.seq != last.seq+1 || p.ssrc != last.ssrc || int32(p.ts-last.ts) < 0) {
			t.Errorf("sequence number %d after %d, timestamp %d after %d", p.seq, last.seq, p.ts, last.ts)
		}
		last = &p
		got += map[byte]string{5: "K", 1: "p", 7: "S", 8: "P", 24: "A", 6: "i"}[p.bytes[12]&31]
		if p.marker {
			got += " "
		}
	}
	return strings.TrimSpace(got)
}

// If a replacement source has other parameter sets in its SDP, they are inserted before each keyframe that lacks them.
func TestParameterSetsOfANewSource(t *testing.T) {
	now := time.Now()
	unit := func(c *camera, kinds ...byte) {
		now = now.Add(40 * time.Millisecond)
		c.TS[0] += 3600
		sps, pps := []byte{0x67, 0xaa, 0xbb, 0xcc}, []byte{0x68, 0xaa, 0xbb}
		if len(c.video.sets.current) == 2 { // use the sets from the source's SDP
			sps, pps = c.video.sets.current[0], c.video.sets.current[1]
		}
		payloads := map[byte][]byte{7: sps, 8: pps, 24: slices.Concat([]byte{24, 0, 4}, sps, []byte{0, 2, 0x65, 1})}
		for i, k := range kinds {
			p := payloads[k]
			if p == nil {
				p = []byte{0x60 | k, 0xaa, 0xbb}
			}
			c.Send(0, now, i == len(kinds)-1, p...)
		}
	}
	play := func(c *camera) {
		unit(c, 5, 5)
		unit(c, 1)
		unit(c, 6, 5)
		unit(c, 7, 8, 5)
		unit(c, 24)
		unit(c, 1)
	}
	const plain = "KK p iK SPK A p"
	f := func(what, first, second, want string) {
		t.Helper()
		c := newCamera(t, first)
		at := c.ring.writePosition()
		c.newEpoch(now)
		c.setSourceSDP(parseSDP(t, first))
		play(c)
		if got := describeNALs(t, &at); got != plain {
			t.Errorf("%s: the first source: %q, want %q", what, got, plain)
		}
		c.reconnect(now.Add(time.Second))
		now = now.Add(time.Second)
		c.setSourceSDP(parseSDP(t, second))
		play(c)
		if got := describeNALs(t, &at); got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
		// A new viewer also starts with parameter sets.
		start := startCursor(c.ring)
		if got := describeNALs(t, &start); got != "A p" {
			t.Errorf("%s: starts with %q", what, got)
		}
	}
	f("the same", setsSDP, setsSDP, plain)
	f("others", setsSDP, otherSDP, "SPKK p iSPK SPK A p")
	f("none described", setsSDP, avSDP, plain)
	f("described for the first time", avSDP, otherSDP, "SPKK p iSPK SPK A p")

	// After a return to the first source, its sets must be sent in band too, because viewers have replaced them.
	c := newCamera(t, setsSDP)
	at := c.ring.writePosition()
	c.newEpoch(now)
	for _, text := range []string{setsSDP, otherSDP, setsSDP} {
		c.setSourceSDP(parseSDP(t, text))
		unit(c, 5)
		now = now.Add(time.Second)
		c.reconnect(now)
	}
	var sets []string
	for _, p := range readPackets(&at, 0) {
		if rtp.H264.HasParameterSets(p.bytes[12:]) {
			sets = append(sets, string(p.bytes[12:]))
		}
	}
	if want := []string{"g\x4d\x00\x28", "g\x42\x00\x1e"}; strings.Join(sets, "|") != strings.Join(want, "|") {
		t.Errorf("parameter sets %q, want %q", sets, want)
	}
}

// For H.265, the VPS, SPS and PPS of a replacement source are inserted in that order.
func TestH265ParameterSetsOfANewSource(t *testing.T) {
	const (
		first = sdpHeader + "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H265/90000\r\na=fmtp:96 sprop-vps=QAE=; " +
			"sprop-sps=QgE=; sprop-pps=RAE=\r\n"
		second = sdpHeader + "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H265/90000\r\na=fmtp:96 sprop-pps=RAEC; " +
			"sprop-sps=QgEC; sprop-vps=QAEC\r\n"
	)
	now := time.Now()
	c := newCamera(t, first)
	at := c.ring.writePosition()
	unit := func(packets ...[]byte) {
		now = now.Add(40 * time.Millisecond)
		c.TS[0] += 3600
		for i, p := range packets {
			c.Send(0, now, i == len(packets)-1, p...)
		}
	}
	nal := func(kind byte) []byte { return []byte{kind << 1, 1, 0xaa} }
	play := func() {
		unit(nal(19), nal(19))                                                // IDR
		unit(nal(1))                                                          // trailing picture
		unit(nal(35), nal(21))                                                // delimiter, CRA
		unit(nal(32), nal(33), nal(34), nal(19))                              // with its own sets
		unit([]byte{48 << 1, 1, 0, 3, 66, 1, 0xaa, 0, 3, 38, 1, 0xaa})        // SPS and IDR aggregated
		unit([]byte{49 << 1, 1, 0x80 | 20, 0xaa}, []byte{49 << 1, 1, 20, 20}) // a fragmented IDR
	}
	kinds := func() (got string) {
		names := map[byte]string{1: "p", 19: "K", 21: "K", 32: "V", 33: "S", 34: "P", 35: "d", 48: "A", 49: "F"}
		for _, p := range readPackets(&at, 0) {
			got += names[p.bytes[12]>>1]
			if d := len(p.bytes); d == 15 && p.bytes[12]>>1 >= 32 && p.bytes[12]>>1 <= 34 && p.bytes[14] == 2 {
				got += "'" // from the second SDP
			}
			if p.marker {
				got += " "
			}
		}
		return strings.TrimSpace(got)
	}
	f := func(text, want string) {
		t.Helper()
		c.reconnect(now)
		c.setSourceSDP(parseSDP(t, text))
		play()
		if got := kinds(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f(first, "KK p dK VSPK A FF")
	f(second, "V'S'P'KK p dV'S'P'K VSPK A V'S'P'FF")
	f(first, "VSPKK p dVSPK VSPK A VSPFF")
}

// Upstream loss stays visible when parameter sets are inserted.
func TestInsertKeepsGaps(t *testing.T) {
	now := time.Now()
	c := newCamera(t, setsSDP)
	at := c.ring.writePosition()
	c.newEpoch(now)
	c.SendFrame(true, 2, now)
	c.reconnect(now)
	c.setSourceSDP(parseSDP(t, otherSDP))
	c.SendFrame(true, 2, now)
	c.Seq[0] += 3 // lost
	c.SendFrame(true, 1, now)
	got := readPackets(&at, 0)
	var gaps []uint16
	for i, p := range got[1:] {
		if d := p.seq - got[i].seq - 1; d != 0 {
			gaps = append(gaps, d)
		}
	}
	if len(got) != 9 || len(gaps) != 1 || gaps[0] != 3 {
		t.Errorf("%d packets with gaps %v, want 9 with one of 3", len(got), gaps)
	}
}

// A replacement source's payload types are mapped to the first source's, also on inserted parameter sets. Types that
// are not in the viewers' SDP are dropped.
func TestPayloadTypesOfANewSource(t *testing.T) {
	c := newCamera(t, setsSDP)
	at := c.ring.writePosition()
	now := time.Now()
	c.newEpoch(now)
	c.setSourceSDP(parseSDP(t, setsSDP))
	c.SendFrame(true, 1, now)
	c.reconnect(now)
	c.setSourceSDP(parseSDP(t, strings.NewReplacer("AVP 96", "AVP 100 101", ":96", ":100", "AVP 97", "AVP 96", ":97",
		":96").Replace(otherSDP)))
	send := func(track int, pt uint8, payload ...byte) {
		c.TS[track] += 3600
		c.Packet(track, marshalRTP(
			&pion.Packet{Header: pion.Header{Version: 2, PayloadType: pt, Marker: true, SequenceNumber: c.Seq[track],
				Timestamp: c.TS[track], SSRC: c.ID}, Payload: payload}), now.Add(time.Second))
		c.Seq[track]++
	}
	send(0, 100, 0x65, 1)
	send(0, 101, 0x65, 2)
	send(1, 96, 1, 2, 3)
	send(0, 100, 0x41, 1)
	c.flushNow(now.Add(time.Second))
	var got []string
	for _, p := range readPackets(&at, 0, 2) {
		got = append(got, fmt.Sprintf("%d:%d", p.bytes[1]&0x7f, p.bytes[12]&31))
	}
	if want := "96:5 96:7 96:8 96:5 97:1 96:1"; strings.Join(got, " ") != want {
		t.Errorf("payload and NAL types %v, want %s", got, want)
	}
}
