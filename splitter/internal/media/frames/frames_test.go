package frames

import (
	"testing"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// If the SPS gives no reorder depth, DTS still increases, and stops exceeding PTS after the first frames.
func TestDTSWithUnsignaledReorderDepth(t *testing.T) {
	var o dtsEstimator
	o.reset(100, 0, 1)
	last := int64(0)
	for i, pts := range []int64{100, 400, 200, 300, 700, 500, 600, 1000, 800, 900} {
		at := o.next(pts)
		if at <= last || i >= 4 && at > pts {
			t.Errorf("frame %d has DTS %d, after %d, and PTS %d", i, at, last, pts)
		}
		last = at
	}
}

// The header parsers return the frame size, on which reassembly depends, and reject invalid headers.
func TestAudioHeaders(t *testing.T) {
	f := func(name string, read func([]byte) (AudioHeader, bool), b []byte, want AudioHeader) {
		t.Helper()
		if got, ok := read(append(b, make([]byte, 8)...)); !ok || got != want {
			t.Errorf("%s: %+v, %v, want %+v", name, got, ok, want)
		}
	}
	f("MP3, 128 kbit/s", MPEGHeader, []byte{0xff, 0xfb, 0x90, 0x64}, AudioHeader{
		Size: 417, Rate: 44100, Samples: 1152, Channels: 2, Layer: 3,
	})
	f("MP3, 24 kHz, 64 kbit/s, mono", MPEGHeader, []byte{0xff, 0xf3, 0x84, 0xc4}, AudioHeader{
		Size: 192, Rate: 24000, Samples: 576, Channels: 1, Layer: 3,
	})
	f("MP3, 11.025 kHz", MPEGHeader, []byte{0xff, 0xe3, 0x10, 0xc4},
		AudioHeader{Size: 52, Rate: 11025, Samples: 576, Channels: 1, Layer: 3})
	f("layer 2, 192 kbit/s", MPEGHeader, []byte{0xff, 0xfd, 0xa4, 0x00}, AudioHeader{
		Size: 576, Rate: 48000, Samples: 1152, Channels: 2, Layer: 2,
	})
	f("AC-3, 192 kbit/s", AC3Header, []byte{0x0b, 0x77, 0, 0, 0x14, 0x40, 0x40},
		AudioHeader{Size: 768, Rate: 48000, Samples: 1536, Channels: 2})
	for _, b := range [][]byte{
		{0xff, 0xfb, 0x00, 0}, {0xff, 0xfb, 0xf0, 0}, {0xff, 0xfb, 0x9c, 0}, {0xff, 0xeb, 0x90, 0},
		{0xff, 0xf9, 0x90, 0}, {1, 2, 3, 4},
	} {
		if _, ok := MPEGHeader(b); ok {
			t.Errorf("%x is taken for a frame", b)
		}
	}
}

// A fragmented MPEG audio frame is reassembled, and one whose first fragment is lost is dropped.
func TestFragmentedMPEGAudio(t *testing.T) {
	s, err := sdp.Parse([]byte("v=0\r\nm=audio 0 RTP/AVP 14\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	frame := append([]byte{0xff, 0xfb, 0x90, 0x64}, make([]byte, 413)...)
	header := make([]byte, rtp.HeaderLen)
	header[0] = 0x80
	packet := func(offset int, data ...byte) []byte {
		return append(append(header[:rtp.HeaderLen:rtp.HeaderLen], 0, 0, byte(offset>>8), byte(offset)), data...)
	}
	audio, n := NewAudioDepacketizer(&s.Media[0]), 0
	take := func(pkt []byte, want int) {
		t.Helper()
		n = 0
		audio.Depacketize(pkt, func(got []byte, ts uint32, ticks int) {
			if len(got) != len(frame) || ticks != 2351 || ts != uint32(2351*n) {
				t.Errorf("a frame of %d bytes at %d, %d ticks long", len(got), ts, ticks)
			}
			n++
		})
		if n != want {
			t.Errorf("%d frames, want %d", n, want)
		}
	}
	take(packet(300, frame[300:]...), 0)
	take(packet(0, frame[:300]...), 0)
	take(packet(300, frame[300:]...), 1)
	take(packet(0, append(frame[:len(frame):len(frame)], frame...)...), 2)
}

// Fragments of an audio frame that never completes are not kept beyond the size that the frame declares.
func TestAudioReassemblyIsBounded(t *testing.T) {
	aac := NewAudioDepacketizer(parseMedia(t, "audio", "MPEG4-GENERIC/48000/2", "sizelength=16;config=1190"))
	mp3 := NewAudioDepacketizer(parseMedia(t, "audio", "MPA/90000", ""))
	send := func(d *AudioDepacketizer, header string) {
		pkt := newPacket(int(d.sequence.seq+1), 0, false, []byte(header))
		d.Depacketize(append(pkt, make([]byte, 100)...), func([]byte, uint32, int) {})
	}
	eac3 := NewAudioDepacketizer(parseMedia(t, "audio", "eac3/48000", ""))
	send(mp3, "\x00\x00\x00\x00\xff\xfb\x90\x64")
	for range 5000 {
		send(aac, "\x00\x10\x1f\xff")
		send(mp3, "\x00\x00\x00\x01")
		send(eac3, "\x00\x01\x0b\x77\x40\x34\x34\x87") // a dependent substream
		if n := len(eac3.eac3.frame); n == 0 || n > maxEAC3Frame {
			t.Fatalf("%d bytes of E-AC-3 are buffered", n)
		}
		if len(aac.partial) > 0x1fff || len(mp3.partial) > 417 {
			t.Fatalf("%d bytes of AAC and %d of MP3 are buffered", len(aac.partial), len(mp3.partial))
		}
	}
}
