package playout

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpac3"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpav1"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtph264"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtph265"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpmpeg4audio"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpvp9"
	"github.com/pion/rtp"

	weirrtp "weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

// filled returns n bytes that start with the given ones.
func filled(n int, first ...byte) []byte {
	b := bytes.Repeat([]byte{0xa5}, n)
	copy(b, first)
	return b
}

// lengthPrefixed joins NAL units into an MP4 sample.
func lengthPrefixed(units ...[]byte) (frame []byte) {
	for _, u := range units {
		frame = append(binary.BigEndian.AppendUint32(frame, uint32(len(u))), u...)
	}
	return frame
}

func trackOf(c media.Codec, sets ...[]byte) *track {
	return &track{payloadFormat: &payloadFormat{rtp: media.Track{Codec: c}}, sets: sets}
}

// An oversized Opus frame is dropped, because it would corrupt the framing of interleaved RTP.
func TestOversizedOpusFrameIsDropped(t *testing.T) {
	trackOf(media.Opus).packetize(newPacketizer(), make([]byte, 70000), true, func(pkt []byte) {
		t.Errorf("a packet of %d bytes", len(pkt))
	})
}

// gortsplib's depacketizers reassemble frames of any size.
func TestPacketizersRoundTrip(t *testing.T) {
	type decoder = func(*rtp.Packet) ([][]byte, error)
	f := func(name string, of *track, frame []byte, decode decoder, want ...[]byte) {
		t.Helper()
		var packets []*rtp.Packet
		of.packetize(newPacketizer(), frame, true, func(pkt []byte) {
			payload := slices.Clone(pkt[weirrtp.HeaderLen:])
			if len(payload) > maxPayload+4 {
				t.Errorf("%s: a payload of %d bytes", name, len(payload))
			}
			p := &rtp.Packet{
				Header:  rtp.Header{Version: 2, SequenceNumber: uint16(len(packets)), Timestamp: 9},
				Payload: payload,
			}
			packets = append(packets, p)
		})
		packets[len(packets)-1].Marker = true
		var got [][]byte
		for i, p := range packets {
			units, err := decode(p)
			if got = append(got, units...); err != nil && i == len(packets)-1 {
				t.Errorf("%s: %v", name, err)
			}
		}
		if !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("%s: %d units from %d packets, want the original %d", name, len(got), len(packets), len(want))
		}
	}
	sps, pps := filled(20, 0x67, 0x42, 0xc0, 0x1e), filled(5, 0x68)
	isKey, more, sei := filled(9000, 0x65), filled(maxPayload, 0x65), filled(30, 0x06)
	h264decoder := &rtph264.Decoder{PacketizationMode: 1}
	proxytest.Must(t, h264decoder.Init())
	f("H.264", trackOf(media.H264, [][]byte{sps, pps}...), lengthPrefixed(filled(2, 9), sei, isKey, more),
		h264decoder.Decode, sps, pps, sei, isKey, more)
	f("H.264 with its sets", trackOf(media.H264, [][]byte{sps, pps}...), lengthPrefixed(sps, pps, isKey),
		h264decoder.Decode, sps, pps, isKey)
	vps, sps5, key5 := filled(20, 32<<1, 1), filled(20, 33<<1, 1), filled(5000, 19<<1, 1)
	h265decoder := &rtph265.Decoder{}
	proxytest.Must(t, h265decoder.Init())
	f("H.265", trackOf(media.H265, [][]byte{vps, sps5}...), lengthPrefixed(key5), h265decoder.Decode,
		vps, sps5, key5)
	av1decoder := &rtpav1.Decoder{}
	proxytest.Must(t, av1decoder.Init())
	header, obu := filled(12, 1<<3|2, 10), filled(3000, 6<<3)
	f("AV1", trackOf(media.AV1), slices.Concat([]byte{2<<3 | 2, 0}, header, obu), av1decoder.Decode,
		slices.Concat([]byte{1 << 3}, header[2:]), obu)
	vp9decoder := &rtpvp9.Decoder{}
	proxytest.Must(t, vp9decoder.Init())
	f("VP9", trackOf(media.VP9), filled(4000, 0x82), func(p *rtp.Packet) ([][]byte, error) {
		frame, err := vp9decoder.Decode(p)
		if errors.Is(err, rtpvp9.ErrMorePacketsNeeded) {
			return nil, err
		}
		return [][]byte{frame}, err
	}, filled(4000, 0x82))
	aac := &rtpmpeg4audio.Decoder{SizeLength: 13, IndexLength: 3, IndexDeltaLength: 3}
	proxytest.Must(t, aac.Init())
	f("AAC", trackOf(media.AAC), filled(400), aac.Decode, filled(400))
	var parts []byte
	// gortsplib expects the size of each fragment, unlike RFC 3640 §3.2.1.1
	f("AAC of many channels", trackOf(media.AAC), filled(3000), func(p *rtp.Packet) ([][]byte, error) {
		if size := binary.BigEndian.Uint16(p.Payload[2:]) >> 3; size != 3000 {
			t.Errorf("a fragment gives the frame size as %d, want 3000", size)
		}
		if parts = append(parts, p.Payload[4:]...); !p.Marker {
			return nil, nil
		}
		return [][]byte{parts}, nil
	}, filled(3000))
	ac3 := &rtpac3.Decoder{}
	proxytest.Must(t, ac3.Init())
	// An AC-3 frame at 48 kHz and 448 kbit/s has 1792 bytes.
	syncframe := filled(1792, 0x0b, 0x77, 0, 0, 0x1e)
	f("AC-3", trackOf(lowerCaseAC3), syncframe, ac3.Decode, syncframe)
}

func TestEAC3SyncframesAreFragmentedSeparately(t *testing.T) {
	long := append([]byte("\x0b\x77\x03\xe7\x34\x87"), make([]byte, 1994)...)
	short := append([]byte("\x0b\x77\x40\x05\x34\x87"), make([]byte, 6)...)
	var got string
	frame := slices.Concat(long, short)
	trackOf(media.EAC3).packetize(newPacketizer(), frame, true, func(pkt []byte) {
		payload := pkt[weirrtp.HeaderLen:]
		got += fmt.Sprintf("%x:%d ", payload[:2], len(payload)-2)
	})
	if want := "0102:1400 0102:600 0001:12 "; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Edges of different releases that share a multicast group must split frames at the same bytes.
func TestPayloadSizes(t *testing.T) {
	f := func(name string, of *track, frame []byte, want ...int) {
		t.Helper()
		var got []int
		of.packetize(newPacketizer(), frame, false, func(pkt []byte) { got = append(got, len(pkt)-weirrtp.HeaderLen) })
		if !slices.Equal(got, want) {
			t.Errorf("%s: payloads of %v bytes, want %v", name, got, want)
		}
	}
	f("H.264", trackOf(media.H264), lengthPrefixed(filled(1400, 1), filled(1401, 1), filled(1402, 1)),
		1400, 1402, 1402, 3)
	f("H.265", trackOf(media.H265), lengthPrefixed(filled(1403, 2, 1)), 1403, 4)
	f("AV1", trackOf(media.AV1), filled(1401, 6<<3), 1401, 2)
	f("VP9", trackOf(media.VP9), filled(1401), 1401, 2)
	f("AAC", trackOf(media.AAC), filled(1401), 1404, 5)
	f("MPEG audio", trackOf(media.MPEGAudio), filled(1401), 1404, 5)
	f("AC-3", trackOf(lowerCaseAC3), filled(1401), 1402, 3)
	f("Opus", trackOf(media.Opus), filled(3000), 3000)
}
