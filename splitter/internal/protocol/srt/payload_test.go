package srt

import (
	"bytes"
	"slices"
	"testing"

	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
)

var (
	rtpHeader = []byte{0x80, 33, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3}
	plainTS   = bytes.Repeat(mpegts.Null[:], 7)
)

func TestRTPStripper(t *testing.T) {
	inRTP, other := slices.Concat(rtpHeader, plainTS), []byte("neither")
	for name, c := range map[string]struct{ in, want [][]byte }{
		"RTP":                  {[][]byte{inRTP, inRTP}, [][]byte{plainTS, plainTS}},
		"RTP among other data": {[][]byte{other, inRTP, other}, [][]byte{other, plainTS, other}},
		"RTP by chance":        {[][]byte{plainTS, inRTP}, [][]byte{plainTS, inRTP}},
	} {
		var s rtpStripper
		for i, payload := range c.in {
			if got := s.strip(payload); !bytes.Equal(got, c.want[i]) {
				t.Errorf("%s: payload %d has %d bytes", name, i, len(got))
			}
		}
	}
}

func TestBytesBetweenPacketsAreNoticed(t *testing.T) {
	losses := 0
	align := tsrtp.PacketAligner{OnSyncLoss: func() { losses++ }}
	for _, b := range [][]byte{plainTS[100:], plainTS, []byte("junk"), plainTS} {
		align.Align(b, func([]byte) {})
	}
	if losses != 1 {
		t.Errorf("%d losses of sync", losses)
	}
}

func FuzzRTPStripper(f *testing.F) {
	f.Add(slices.Concat(rtpHeader, plainTS))
	f.Fuzz(func(t *testing.T, payload []byte) {
		if got := new(rtpStripper).strip(payload); len(got) != len(payload) && !startsWithTS(got) {
			t.Errorf("got % x", got)
		}
	})
}
