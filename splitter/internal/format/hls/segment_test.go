package hls

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"
)

// VLC takes the time of the audio from the first moof box, even if the audio arrives in bursts.
func TestFirstFragmentDatesTheAudio(t *testing.T) {
	b := newBroadcast(t, aacTrack("en"))
	b.burst = 350 * time.Millisecond
	b.play(11 * time.Second)
	for _, g := range b.m.segments[1 : len(b.m.segments)-1] {
		data := g.parts[0].bytes
		times := strings.Split(string(data[:binary.BigEndian.Uint32(data)]), "tfdt")[1:]
		want, _ := g.tracks()[1].Span()
		if len(times) != 2 || binary.BigEndian.Uint64([]byte(times[1][4:])) != uint64(want) {
			t.Errorf("segment %d starts with %x, want audio at %x", g.number, times, want)
		}
	}
}
