package muxtest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
)

// mp4File returns the fragments of a clip after the first one's init segment, as a viewer of live.mp4 gets them.
func mp4File(t *testing.T, c cliptest.Clip) (file []byte, head *mp4.InitSegment) {
	t.Helper()
	fragments, _ := muxMP4(c)
	if len(fragments) == 0 {
		t.Fatal("there are no fragments")
	}
	head, file = fragments[0].Head, bytes.Clone(fragments[0].Head.Bytes)
	for _, f := range fragments {
		if file = append(file, f.Bytes...); f.Head != head {
			t.Fatal("the init segment changes")
		}
	}
	return file, head
}

// After the loss of any one packet, every output is valid, has no empty sample, and goes on to the end.
func TestOutputsAfterPacketLoss(t *testing.T) {
	for _, video := range []track{h264, h265} {
		whole := generate(t, 5, video, aac)
		all, _ := muxMP4(*whole)
		for i := len(whole.Packets) / 5; i < 2*len(whole.Packets)/5+1; i++ {
			c := *whole
			c.Packets = slices.Delete(slices.Clone(c.Packets), i, i+1)
			for _, check := range []func(*testing.T, cliptest.Clip){checkMP4, checkHLS, checkDASH, checkTS} {
				check(t, c)
			}
			fragments, _ := muxMP4(c)
			for _, f := range fragments {
				if data := f.Head.SplitTracks(f.Bytes)[0].Append(nil); f.Key && len(data) < 250 ||
					!f.Key && !bytes.HasSuffix(data, []byte("a delta frame")) {
					t.Fatalf("%s without packet %d: sample %q", video.rtpmap, i, data)
				}
			}
			if n := bytes.Count(joinBursts(muxTS(c)), []byte("\x00\x00\x01\xe0")); min(n, len(fragments)) < len(all)-5 {
				t.Errorf("%s without packet %d: %d frames in MP4 and %d in TS", video.rtpmap, i, len(fragments), n)
			}
		}
	}
}

// withAudioPayloads returns a clip of 8 kHz mono AAC whose audio has another description and other payloads.
func withAudioPayloads(t *testing.T, tracks []track, rtpmap, fmtp, payload string) cliptest.Clip {
	c, last := *generate(t, 3, tracks...), len(tracks)-1
	c.Media = describe(t, append(tracks[:last:last], track{kind: "audio", rtpmap: rtpmap, fmtp: fmtp})...)
	for i, p := range c.Packets {
		if p.Track == last {
			c.Packets[i].Raw = append(p.Raw[:rtp.HeaderLen:rtp.HeaderLen], payload...)
		}
	}
	return c
}

// Every form of AAC gives the same outputs, even if only the stream itself has the right configuration.
func TestAACFormsInAllOutputs(t *testing.T) {
	f := func(name, rtpmap, fmtp, payload string) {
		t.Helper()
		for _, tracks := range [][]track{{h264, aac}, {aac}} {
			plain := withAudioPayloads(t, tracks, aac.rtpmap, aac.fmtp, "\x00\x10\x00\x10\x21\x42")
			c := withAudioPayloads(t, tracks, rtpmap, fmtp, payload)
			want, _ := mp4File(t, plain)
			if got, _ := mp4File(t, c); !bytes.Equal(got, want) ||
				!bytes.Equal(joinBursts(muxTS(c)), joinBursts(muxTS(plain))) ||
				!bytes.Equal(muxRadio(c, ".aac"), muxRadio(plain, ".aac")) {
				t.Errorf("%s, %d tracks: an output differs", name, len(tracks))
			}
		}
	}
	f("ADTS", "MPEG4-GENERIC/8000/2", "sizelength=13;indexlength=3;config=1190",
		"\x00\x10\x00\x48\xff\xf1\x6c\x40\x01\x3f\xfc\x21\x42")
	f("LATM", "MP4A-LATM/8000/1", "cpresent=0;config=40002b103fc0", "\x02\x21\x42")
	f("LATM in band", "MP4A-LATM/8000/2", "cpresent=1", "\x20\x00\x15\x88\x1f\xe0\x11\x0a\x10")
}

// AV1 and VP9 are for MP4 only.
func TestTrackErrors(t *testing.T) {
	c := cliptest.Clip{Media: describe(t, track{kind: "video", rtpmap: "VP9/90000", fmtp: "x=y"}, ac3)}
	p, err := NewMP4(&c, c.Media)
	proxytest.Must(t, err)
	if got := fmt.Sprint(p.Errors()); got != "[VP9 video: waiting for a keyframe]" || len(p.Tracks()) != 1 {
		t.Errorf("got %s with the tracks %v, want none for AC-3", got, p.Tracks())
	}
	if _, err := NewTS(&c, c.Media[:1]); !errors.Is(err, mpegts.ErrTracks) {
		t.Errorf("MPEG-TS with VP9: %v", err)
	}
}

// The init segment has the SPS's pixel aspect ratio, and the track's width in square pixels.
func TestPixelAspectRatio(t *testing.T) {
	wide := h264 // the same SPS with aspect_ratio_idc 14, which is 4:3
	wide.fmtp = "sprop-parameter-sets=Z0LAKNkAeAIn5cOA,aMuDyyA="
	_, head := mp4File(t, *generate(t, 1, wide))
	size := binary.BigEndian.AppendUint64(nil, 2560<<48|1080<<16)
	if !bytes.Contains(head.Bytes, []byte("pasp\x00\x00\x00\x04\x00\x00\x00\x03")) ||
		!bytes.Contains(head.Bytes, size) {
		t.Errorf("init segment %q", head.Bytes)
	}
}

// Browsers stall the video where the audio has a gap, so packets without usable frames must become silence.
func TestUnusableAudioBecomesSilence(t *testing.T) {
	c := generate(t, 6, h264, aac)
	for _, p := range c.Packets {
		if p.Track == 1 && p.At > 2 {
			p.Raw[14] = 0xff // the AU header announces a frame that never ends
		}
	}
	fragments, _ := muxMP4(*c)
	tracks := readMP4(fragments, c.Media).tracks
	if video, audio := tracks[0][len(tracks[0])-1], tracks[1][len(tracks[1])-1]; audio.dts < video.dts-0.5 {
		t.Errorf("the audio ends at %.2f s, and the video at %.2f s", audio.dts, video.dts)
	}
}
