package codec

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// joinADTS returns one ADTS frame with the raw data blocks of several.
func joinADTS(frames [][]byte, hasCRC bool) []byte {
	b := slices.Clone(frames[0][:ADTSHeaderLen])
	if hasCRC {
		b[1] &^= 1
		b = append(b, make([]byte, 2*len(frames))...)
	}
	for _, f := range frames {
		if b = append(b, f[ADTSHeaderLen:]...); hasCRC && len(frames) > 1 {
			b = append(b, 0xff, 0xff)
		}
	}
	n := len(b)
	b[3], b[4], b[5], b[6] = b[3]&^3|byte(n>>11), byte(n>>3), byte(n<<5), byte(len(frames)-1)
	return b
}

func TestHuffmanCodesAreComplete(t *testing.T) {
	for i, h := range append(slices.Clone(spectrumCodes[1:]), scalefactorCode) {
		unused, codewords := 1, 0
		for _, n := range h.counts {
			unused, codewords = 2*unused-n, codewords+n
		}
		if unused != 0 || h.signs != "" && len(h.signs) != codewords {
			t.Errorf("code %d: %d codewords are unused; %d of %d have signs", i+1, unused, len(h.signs), codewords)
		}
	}
}

func TestLATM(t *testing.T) {
	const lc, frame = "00010 0011 0010 000", " 00000001 01100001"
	f := func(name, bits, config string, frames int) {
		t.Helper()
		var w bitWriter
		for _, c := range strings.ReplaceAll(bits, " ", "") {
			w.write(int(c-'0'), 1)
		}
		var c LATMConfig
		got, size := c.Split(nil, append(w.data, 0))
		if string(c.Config) != config || string(bytes.Join(got, nil)) != strings.Repeat("a", frames) ||
			frames > 0 && size != len(w.data) {
			t.Errorf("%s: config %x, frames %q, size %d of %d", name, c.Config, got, size, len(w.data))
		}
	}
	f("two subframes", "0 0 1 000001 0000000"+lc+"000 11111111 0 0"+frame+frame, "\x11\x90", 2)
	f("other data and a CRC", "0 0 1 000000 0000000"+lc+"000 11111111 1 0 00001000 1 10101010"+frame+"11111111",
		"\x11\x90", 1)
	f("version 1", "0 1 0 00 11111111 1 000000 0000000 00 00010011"+lc+"000 000 11111111 0 0"+frame, "\x11\x90\x00", 1)
	f("HE-AAC", "0 0 1 000000 0000000 00101 0110 0010 0011 00010 000 000 11111111 0 0"+frame, "\x2b\x11\x88\x00", 1)
	f("no configuration yet", "1"+frame, "", 0)
	f("truncated", "0 0 1 000000 0000000"+lc+"000 11111111 0 0 00001000", "", 0)
}

func FuzzAudioParsers(f *testing.F) {
	stereo := ADTSConfig{objectType: 2, rateIndex: 3, channelConfig: 2}
	frame := stereo.AppendFrame(nil, stereo.WithPCE(stereo.Silence()))
	f.Add(joinADTS([][]byte{frame, frame}, false))
	f.Add([]byte("\x20\x00\x11\x90\x1f\xe0\x0b\x08"))
	f.Add([]byte("\x0b\x77\x00\x3f\x34\x87\xc0\x00\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, _, size := ParseADTS(b); size > 0 && size <= len(b) {
			for _, block := range a.Split(nil, b[:size]) {
				a.AppendFrame(a.Config(), a.WithPCE(block))
			}
		}
		if a, ok := ADTSOf(b); ok {
			a.Standard().WithPCE(a.Silence())
		}
		if _, size := new(LATMConfig).Split(nil, b); size > len(b) {
			t.Errorf("a LATM element has %d of %d bytes", size, len(b))
		}
		if h, ok := ParseAC3(b); ok && (h.Size < AC3HeaderLen || h.Rate <= 0 || h.Channels() == 0) {
			t.Errorf("ParseAC3 returned %+v", h)
		}
		ParseOpusMapping("2", "1", string(b)).Fmtp()
	})
}
