package flow

import (
	"testing"
	"time"
)

// A new H.265 viewer starts at the beginning of the last keyframe's access unit.
func TestH265Start(t *testing.T) {
	const h265SDP = sdpHeader + "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H265/90000\r\n"
	c := newCamera(t, h265SDP)
	now := time.Now()
	c.newEpoch(now)
	nal := func(kind byte, marker bool) { c.Send(0, now, marker, kind<<1, 1, 0xaa, 0xbb) }
	picture := func(kinds ...byte) {
		now = now.Add(40 * time.Millisecond)
		c.TS[0] += 3600
		for i, k := range kinds {
			nal(k, i == len(kinds)-1)
		}
	}
	picture(1)              // a trailing picture, which is no random access point
	picture(32, 33, 34, 19) // VPS, SPS, PPS, IDR
	picture(1)
	picture(35, 21) // access unit delimiter, CRA
	picture(1)
	at := startCursor(c.ring)
	pkt, _, _ := at.packet()
	if pkt == nil || pkt[12]>>1 != 35 {
		t.Fatalf("a new viewer starts at %x, want the access unit of the last keyframe", pkt)
	}
	if n := len(readPackets(&at, 0)); n != 3 {
		t.Errorf("%d packets behind the start, want 3", n)
	}
}

// A new MPEG-TS viewer starts at the PAT before the last keyframe, although every RTP packet has its own timestamp.
func TestTransportStreamStart(t *testing.T) {
	const tsSDP = sdpHeader + "m=video 0 RTP/AVP 33\r\n"
	ts := func(head ...byte) []byte { return append(head, make([]byte, 188-len(head))...) }
	tables := ts(0x47, 0x40, 0, 0x10, 0, 0, 0xb0)
	key := ts(0x47, 0x41, 0, 0x30, 7, 0x50, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xe0)
	other := ts(0x47, 0x41, 0, 0x30, 7, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xe0)
	f := func(what string, from, want int, packets ...[]byte) {
		t.Helper()
		c := newCamera(t, tsSDP)
		now := time.Now()
		c.newEpoch(now)
		for _, p := range packets {
			now = now.Add(10 * time.Millisecond)
			c.TS[0] += 900
			c.Send(0, now, false, p...)
		}
		c.flushNow(now)
		at, waiting := c.ring.start()
		if waiting {
			t.Errorf("%s: nothing to start with", what)
			return
		}
		got := readPackets(&at, 0)
		if len(got) != want {
			t.Errorf("%s: %d packets behind the start, want %d", what, len(got), want)
		}
		for i, p := range got {
			if string(p.bytes[12:]) != string(packets[from+i]) {
				t.Errorf("%s: packet %d is another one", what, i)
			}
		}
	}
	f("PAT and keyframe in one packet", 1, 3, other, append(tables, key...), other, other)
	f("PAT before", 0, 2, key, other)
	f("PAT some packets before", 2, 5, key, other, tables, other, key, other, other)
	f("PAT between keyframes", 2, 3, key, other, tables, key, other)
	f("no PAT", 3, 2, key, other, other, key, other)
}

// An MPEG-TS stream that never signals random access passes from the first PAT of each epoch. New viewers start at the
// newest PAT until a keyframe is signaled.
func TestTransportStreamWithoutKeyframes(t *testing.T) {
	ts := func(head ...byte) []byte { return append(head, make([]byte, 188-len(head))...) }
	tables := ts(0x47, 0x40, 0, 0x10, 0, 0, 0xb0)
	f := func(what string, media []byte) {
		t.Helper()
		c := newCamera(t, sdpHeader+"m=video 0 RTP/AVP 33\r\n")
		now := time.Now()
		c.newEpoch(now)
		at := c.ring.writePosition()
		send := func(packets ...[]byte) {
			for _, p := range packets {
				now = now.Add(10 * time.Millisecond)
				c.TS[0] += 900
				c.Send(0, now, false, p...)
			}
			c.flushNow(now)
		}
		for life := range 2 {
			send(media, tables, media, media, tables, media)
			if n := len(readPackets(&at, 0)); n != 5 {
				t.Errorf("%s, epoch %d: %d packets pass, want the 5 from the first PAT on", what, life, n)
			}
			start, waiting := c.ring.start()
			if waiting {
				t.Errorf("%s, epoch %d: nothing to start with", what, life)
			} else if n := len(readPackets(&start, 0)); n != 2 {
				t.Errorf("%s, epoch %d: a viewer starts %d packets back, want 2", what, life, n)
			}
			c.reconnect(now)
		}
		key := ts(0x47, 0x41, 0, 0x30, 7, 0x50, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xe0)
		send(tables, media, tables, key, media, tables, media)
		start, waiting := c.ring.start()
		if waiting {
			t.Errorf("%s: no start point after a keyframe", what)
		} else if n := len(readPackets(&start, 0)); n != 5 {
			t.Errorf("%s: a viewer starts %d packets back, want the 5 from the PAT before the keyframe on", what, n)
		}
	}
	f("radio", ts(0x47, 0x41, 0, 0x30, 7, 0x50, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xc0))
	f("video without random_access_indicator", ts(0x47, 0x41, 0, 0x10, 0, 0, 1, 0xe0))
}

// flushNow publishes the pending packets.
func (c *camera) flushNow(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flush(now)
}

// For each codec with keyframe detection, the gate drops frames before the first keyframe, and viewers start at the
// newest.
func TestStartAtKeyframeForOtherCodecs(t *testing.T) {
	f := func(rtpmap string, key, other []byte) {
		t.Helper()
		c := newCamera(t, sdpHeader+"m=video 0 RTP/AVP 96\r\na=rtpmap:96 "+rtpmap+"/90000\r\n")
		at := c.ring.writePosition()
		now := time.Now()
		c.newEpoch(now)
		frame := func(p []byte) {
			now = now.Add(40 * time.Millisecond)
			c.TS[0] += 3600
			c.Send(0, now, false, p...)
			c.Send(0, now, true, 0, 1, 1, 1, 1, 1, 1, 1, 1)
		}
		for _, p := range [][]byte{other, key, other, key, other, other} {
			frame(p)
		}
		if n := len(readPackets(&at, 0)); n != 10 {
			t.Errorf("%s: %d packets passed the gate, want 10", rtpmap, n)
		}
		at, waiting := c.ring.start()
		if n := len(readPackets(&at, 0)); waiting || n != 6 {
			t.Errorf("%s: %d packets behind the start (waits %v), want 6", rtpmap, n, waiting)
		}
	}
	f("AV1", []byte{0x18, 0x0a, 1}, []byte{0x10, 0x32, 0})
	f("VP8", []byte{0x10, 0x10, 2}, []byte{0x10, 0x11, 2})
	f("VP9", []byte{0x08, 0x82}, []byte{0x48, 0x86})
	f("MP4V-ES", []byte{0, 0, 1, 0xb0, 1}, []byte{0, 0, 1, 0xb6, 0x50})
	f("MPV", []byte{0, 0, 0x39, 0}, []byte{0, 0, 0x1a, 0})
}
