package frames

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weir/splitter/internal/media/codec"
)

// packBits converts a string of 0 and 1 to bytes, padded with zeros. It ignores spaces.
func packBits(s string) (b []byte) {
	for i, c := range strings.ReplaceAll(s, " ", "") {
		if i%8 == 0 {
			b = append(b, 0)
		}
		b[i/8] |= byte(c-'0') << (7 - i%8)
	}
	return b
}

// auHeaders returns an AU header section with the given bits.
func auHeaders(s string) string {
	return string(append([]byte{0, byte(len(strings.ReplaceAll(s, " ", "")))}, packBits(s)...))
}

func adts(rate, channels int, frame string) string {
	h, _ := codec.NewADTSConfig(new(aacLC(rate, channels)))
	return string(h.AppendFrame(nil, []byte(frame)))
}

// inBandLATM returns an audioMuxElement with a frame. Its configuration, if any, is AAC-LC in stereo at 48 kHz.
func inBandLATM(hasConfig bool, frame string) string {
	s := "1"
	if hasConfig {
		s = "0 0 1 000000 0000 000 0001000110010000 000 11111111 0 0"
	}
	for _, b := range append([]byte{byte(len(frame))}, frame...) {
		s += fmt.Sprintf("%08b", b)
	}
	return string(packBits(s))
}

const (
	generic = "MPEG4-GENERIC/48000/2"
	hbr     = "sizelength=13;indexlength=3;indexdeltalength=3;config=1190"
	silence = "\x21\x00\x00\x00\x00\x1c"
	latm    = "MP4A-LATM/48000/2"
)

// An aacTest has payloads with one timestamp each. A "|" separates the fragments of one, and an empty fragment is lost.
type aacTest struct {
	name, rtpmap, fmtp string
	payloads           []string
	want               string
}

var aacTests = []aacTest{
	{"AAC-hbr", generic, hbr, []string{auHeaders("0000000000011 000 0000000000010 000") + "abcde"}, "abc de"},
	{"AAC-lbr", generic, "sizeLength=6;indexLength=2;indexDeltaLength=2;config=1190",
		[]string{auHeaders("000011 00 000010 00") + "abcde"}, "abc de"},
	{"size alone", generic, "sizelength=13;config=1190",
		[]string{auHeaders("0000000000011 0000000000010") + "abcde"}, "abc de"},
	{"no index delta", generic, "sizelength=13;indexlength=3;config=1190",
		[]string{auHeaders("0000000000011 000 0000000000010") + "abcde"}, "abc de"},
	{"undeclared index delta", generic, "sizelength=13;indexlength=3;config=1190",
		[]string{auHeaders("0000000000011 000 0000000000010 000") + "abcde"}, "abc de"},
	{"all fields", generic, "sizelength=5;indexlength=2;indexdeltalength=1;CTSDeltaLength=4;DTSDeltaLength=3;" +
		"randomAccessIndication=1;streamStateIndication=2;auxiliaryDataSizeLength=6;config=1190",
		[]string{auHeaders("00011 00 0 1101 1 11 00010 0 11111 0 1 11") + string(packBits("000101 11111")) + "abcde"},
		"abc de"},
	{"constant size", generic, "constantSize=2;config=1190", []string{"abcd"}, "ab cd"},
	{"no headers", generic, "config=1190", []string{"abcd"}, "abcd"},
	{"fragments", generic, hbr, []string{"\x00\x10\x00\x20ab|\x00\x10\x00\x20cd"}, "abcd"},
	{"lost fragments", generic, hbr, []string{
		"\x00\x10\x00\x20ab|", "|\x00\x10\x00\x20gh", "\x00\x10\x00\x20ij|\x00\x10\x00\x20kl",
	}, "ijkl"},
	{"ADTS", generic, hbr, []string{auHeaders("0000000001010 000") + adts(48000, 2, "abc")}, "abc"},
	{"ADTS without AU headers", generic, hbr, []string{adts(48000, 2, "abc") + adts(48000, 2, "de")}, "abc de"},
	{"ADTS that contradicts the SDP", generic, "config=1588", []string{adts(48000, 2, "abc")}, "abc"},
	{"ADTS with two blocks", generic, hbr, []string{"\xff\xf1\x4c\x80\x02\x7f\xfd" + silence + silence},
		silence + " " + silence},
	{"truncated ADTS", generic, hbr, []string{adts(48000, 2, "abc")[:9]}, ""},
	{"LATM", latm, "cpresent=0;config=400023203fc0", []string{"\x03abc", "\x02de\x01f"}, "abc de f"},
	{"LATM, short config", latm, "config=40002320", []string{"\x03abc"}, "abc"},
	{"LATM, long config", latm, "cpresent=0;config=400023203fc00000", []string{"\x03abc"}, "abc"},
	{"LATM, long frame", latm, "config=400023203fc0", []string{"\xff\x01" + strings.Repeat("a", 256)},
		strings.Repeat("a", 256)},
	{"LATM, lost fragments", latm, "config=400023203fc0",
		[]string{"\x04ab|cd", "\x04ef|", "|\x01x", "\x04ij|kl"}, "abcd ijkl"},
	{"LATM in band", "MP4A-LATM/90000", "cpresent=1",
		[]string{inBandLATM(false, "x"), inBandLATM(true, "abc"), inBandLATM(false, "de")}, "abc de"},
	{"LATM in band, padded", "MP4A-LATM/90000", "cpresent=1",
		[]string{inBandLATM(true, "abc") + "\x00", inBandLATM(false, "de") + "\x00\x00\x00"}, "abc de"},
	{"LATM in band, two elements", "MP4A-LATM/90000", "cpresent=1",
		[]string{inBandLATM(true, "abc") + inBandLATM(false, "de"), inBandLATM(false, "x") + "\xff"}, "abc de"},
	{"ADTS without a channel configuration", generic, hbr, []string{adts(48000, 0, "abc")}, "abc"},
	{"ADTS that corrects the profile", generic, "config=0990", []string{adts(48000, 2, "abc")}, "abc"},
}

// A valid configuration is kept as it is, whatever the rtpmap says. Any other is replaced by AAC-LC.
func TestAACConfig(t *testing.T) {
	f := func(name, config, want string) {
		t.Helper()
		s := NewAudioDepacketizer(parseMedia(t, "audio", generic, "config="+config))
		got := fmt.Sprintf("%x %d %d %d", s.Config, s.AAC.Type, s.AAC.SampleRate, codec.AACChannels(&s.AAC))
		if got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	pce := hex.EncodeToString(packBits("00010 0100 0000 000 0000 01 0100 0010 0001 0000 01 000 0000 0 0 0" +
		"10000 00000 10001 0000 000 00000000"))
	f("Main", "0a08", "0a08 1 44100 1")
	f("LTP", "2410", "2410 4 16000 2")
	f("HE-AAC", "2b118800", "2b118800 2 24000 2")
	f("5.1 in a PCE", pce, pce+" 2 44100 6")
	f("missing PCE", "1200", "1190 2 48000 2")
	f("truncated", "12", "1190 2 48000 2")
	f("absent", "", "1190 2 48000 2")
}

// Err reports ADTS frames whose raw data blocks cannot be told apart.
func TestUnusableAAC(t *testing.T) {
	s, frame := NewAudioDepacketizer(parseMedia(t, "audio", generic, hbr)), []byte(adts(48000, 2, "abc"))
	frame[6] |= 1
	for i := range 2 * maxBarrenPackets {
		if errors.Is(s.Err(), codec.ErrBadAudio) != (i >= maxBarrenPackets) {
			t.Fatalf("after %d packets, Err is %v", i, s.Err())
		}
		s.Depacketize(newPacket(i, 0, true, frame), func([]byte, uint32, int) { t.Error("a frame came out") })
	}
	frame[6] &^= 1
	if s.Depacketize(newPacket(2*maxBarrenPackets, 0, true, frame), func([]byte, uint32, int) {}); s.Err() != nil {
		t.Errorf("after a frame, Err is %v", s.Err())
	}
}

func TestAAC(t *testing.T) {
	for _, x := range aacTests {
		s, seq := NewAudioDepacketizer(parseMedia(t, "audio", x.rtpmap, x.fmtp)), 0
		if (s.Err() != nil) != (x.fmtp == "cpresent=1") {
			t.Errorf("%s: before any packet, Err is %v", x.name, s.Err())
		}
		var got []string
		for i, payload := range x.payloads {
			fragments := strings.Split(payload, "|")
			for k, p := range fragments {
				if seq++; p == "" {
					continue
				}
				pkt := newPacket(seq, uint32(10000*i), k == len(fragments)-1, []byte(p))
				s.Depacketize(pkt, func(frame []byte, _ uint32, ticks int) {
					if got = append(got, string(frame)); ticks != 1024*s.Rate/48000 {
						t.Errorf("%s: a frame lasts %d ticks", x.name, ticks)
					}
				})
			}
		}
		if strings.Join(got, " ") != x.want || hex.EncodeToString(s.Config) != "1190" || s.Err() != nil {
			t.Errorf("%s: frames %q, config %x, %v", x.name, got, s.Config, s.Err())
		}
	}
}

// The fragments of two MPEG audio frames are not joined when those between them are lost.
func TestLostMPEGAudioFragments(t *testing.T) {
	s := NewAudioDepacketizer(parseMedia(t, "audio", "MPA/90000", "x=y"))
	put := func([]byte, uint32, int) { t.Error("a frame came out") }
	s.Depacketize(newPacket(1, 0, false, append([]byte("\x00\x00\x00\x00\xff\xfb\x90\x64"), make([]byte, 296)...)), put)
	s.Depacketize(newPacket(4, 2351, true, append([]byte("\x00\x00\x01\x2c"), make([]byte, 117)...)), put)
}

func FuzzAudio(f *testing.F) {
	encodings := []string{generic, latm, "MP4A-LATM/90000", "MPA/90000", "AC3/48000", "opus/48000/2"}
	for _, x := range aacTests {
		f.Add(byte(slices.Index(encodings, x.rtpmap)), x.fmtp, []byte(strings.Join(x.payloads, "|")))
	}
	f.Add(byte(3), "", []byte{0, 0, 0, 0, 0xff, 0xfb, 0x90, 0x64})
	f.Add(byte(4), "", []byte{0, 0, 0x0b, 0x77, 0, 0, 0x14, 0x40, 0x40})
	f.Fuzz(func(t *testing.T, which byte, fmtp string, payloads []byte) {
		m := parseMedia(t, "audio", encodings[int(which)%len(encodings)], "x=y")
		m.Fmtp = fmtp
		s := NewAudioDepacketizer(m)
		if s == nil {
			return
		}
		for i, p := range bytes.Split(payloads, []byte("|")) {
			s.Depacketize(newPacket(i, 0, len(p)%4 != 0, p), func(frame []byte, _ uint32, ticks int) {
				if len(frame) == 0 || ticks <= 0 {
					t.Fatalf("a frame of %d bytes and %d ticks", len(frame), ticks)
				}
			})
		}
	})
}
