package media

import "testing"

func TestG726IsRepacked(t *testing.T) {
	g726 := RawAudioOf(new(AudioTrack("G726-24", 8000, 1)))
	if got := g726.Frame([]byte{0b11_010_001, 0b0_101_100_0, 0b000_111_11}); string(got) != "\x29\xcb\xb8" {
		t.Errorf("the samples 1 to 7 and 0 are %08b", got)
	}
}
