package frames

import (
	"bytes"
	"testing"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
)

// parseMedia returns the SDP media section for one track.
func parseMedia(t *testing.T, kind, info, fmtp string) *sdp.Media {
	t.Helper()
	s, err := sdp.Parse(
		[]byte("v=0\ns=-\nm=" + kind + " 0 RTP/AVP 96\na=rtpmap:96 " + info + "\na=fmtp:96 " + fmtp + "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return &s.Media[0]
}

// Packetized audio depacketizes to the same frames, fragmented or not.
func TestAudioRoundTrip(t *testing.T) {
	f := func(info, fmtp string, frame []byte, limit, packets int) {
		t.Helper()
		s := NewAudioDepacketizer(parseMedia(t, "audio", info, fmtp))
		w, n := Packetizer{Type: 96, SSRC: 7, Most: limit}, 0
		var got [][]byte
		for range 2 {
			w.WriteAudio(s.Voice, frame, 5, func(pkt []byte) {
				if n++; len(rtp.Payload(pkt)) > limit && s.Voice != media.Opus {
					t.Errorf("%s: a payload has %d bytes, want %d at most", info, len(rtp.Payload(pkt)), limit)
				}
				s.Depacketize(pkt, func(frame []byte, ts uint32, _ int) {
					if got = append(got, bytes.Clone(frame)); ts != 5 {
						t.Errorf("%s: timestamp %d", info, ts)
					}
				})
			})
		}
		if n != 2*packets || len(got) != 2 || !bytes.Equal(got[0], frame) || !bytes.Equal(got[1], frame) {
			t.Errorf("%s: %d packets, %d frames, want %d and 2", info, n, len(got), 2*packets)
		}
	}
	aac := bytes.Repeat([]byte{1, 2, 3}, 500)
	const mode = "sizelength=13;indexlength=3;indexdeltalength=3;config=1190"
	f("MPEG4-GENERIC/48000/2", mode, aac, 1504, 1)
	f("MPEG4-GENERIC/48000/2", mode, aac, 1400, 2)
	f("MPEG4-GENERIC/48000/2", mode, aac, 400, 4)
	mp3 := append([]byte{0xff, 0xfb, 0x90, 0xc4}, make([]byte, 413)...)
	f("MPA/90000", "", mp3, 1400, 1)
	f("MPA/90000", "", mp3, 200, 3)
	ac3 := append([]byte{0x0b, 0x77, 0, 0, 0x14, 0x40, 0x43, 0xe1}, make([]byte, 760)...) // 48 kHz, 192 kbit/s, stereo
	f("AC3/48000/2", "", ac3, 1400, 1)
	f("AC3/48000/2", "", ac3, 500, 2)
	f("AC3/48000/2", "", ac3, 300, 3)
	f("opus/48000/2", "", []byte("\x78an audio frame"), 5, 1)
}

// A long NAL unit is split into fragments within the size limit, which reassemble to the same unit.
func TestNALFragmentation(t *testing.T) {
	f := func(codec rtp.Codec, head string) {
		t.Helper()
		whole := append([]byte(head), bytes.Repeat([]byte("picture"), 100)...)
		w, n, u := Packetizer{Type: 96, Most: 100}, 0, videoFrameAssembler{codec: codec}
		w.WriteNAL(codec, whole, 5, true, func(pkt []byte) {
			n++
			if len(rtp.Payload(pkt)) > 100 || rtp.Marker(pkt) != (n == 8) || rtp.Timestamp(pkt) != 5 ||
				int(rtp.Seq(pkt)) != n {
				t.Errorf("packet %d of %d: % x", rtp.Seq(pkt), n, pkt[:16])
			}
			u.add(pkt)
		})
		if n != 8 || len(u.data) < 4 || !bytes.Equal(u.data[4:], whole) || !u.key {
			t.Errorf("%d packets, %d bytes, want 8 and %d", n, len(u.data)-4, len(whole))
		}
	}
	f(rtp.H264, "\x65")
	f(rtp.H265, "\x26\x01")
}
