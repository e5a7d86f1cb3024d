package mkvfile

import (
	"strings"
	"testing"

	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/media"
)

func FuzzForeignTrack(f *testing.F) {
	ticksOf := func(id, private, frame string, bits uint8) int {
		t := newForeignTrack(&matroska.Track{
			Track: media.Track{Kind: media.Audio, Channels: 2}, CodecID: id, CodecPrivate: []byte(private),
			SampleRate: 48000, BitDepth: int(bits),
		})
		if t == nil {
			return -1
		}
		return t.foreignTicks(nil, []byte(frame))
	}
	seed := func(id, private, frame string, bits uint8, want int) {
		f.Add(id, private, frame, bits)
		if got := ticksOf(id, private, frame, bits); got != want {
			f.Errorf("%s: a frame has %d samples, want %d", id, got, want)
		}
	}
	seed("A_DTS", "", "\x7f\xfe\x80\x01\xfc\x7c\x7d\xb2\x77\x00\x0d\x3b", 0, 1024)
	seed("A_VORBIS", "\x01vorbis"+strings.Repeat("\xb8", 300), "\x00", 0, 576)
	seed("A_VORBIS", "\x01vorbis", "", 0, -1)
	seed("A_PCM/INT/LIT", "", "lllrrrlllrrr", 24, 2)
	seed("A_PCM/INT/LIT", "", "", 0, -1)
	seed("A_MS/ACM", "\x06\x00", "lrlr", 0, 2)
	f.Fuzz(func(_ *testing.T, id, private, frame string, bits uint8) { ticksOf(id, private, frame, bits) })
}
