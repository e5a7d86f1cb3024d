package remux

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"weir/splitter/internal/media"
)

// A viewer gets each cue once, also of a track that starts late, and the log keeps only the newest.
func TestCueLogIsBounded(t *testing.T) {
	tracks := []media.Track{{Kind: media.Video, Codec: media.H264}}
	log, _ := newCueLog(tracks)
	tracks = append(tracks, media.Track{ID: 1, Kind: media.Text, Codec: media.WebVTT, Language: "de"})
	if added, again := log.AddTracks(tracks), log.AddTracks(tracks); len(added) != 1 || again != nil {
		t.Fatalf("added %v, and then %v", added, again)
	}
	write := func(text string) {
		log.WriteFrame(&media.Frame{Track: 1, PTS: time.Second, Duration: time.Second, Data: []byte("line:0\n" + text)})
	}
	write("Hallo")
	got, next := log.Since(0)
	if want := "\x00\x00\x00\x4efree" +
		`{"key":"text-de","start":1,"end":2,"settings":"line:0","text":"Hallo"}`; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, _ = log.Since(next); got != nil {
		t.Errorf("got %q again", got)
	}
	for range 1000 {
		write(strings.Repeat("x", 1000))
	}
	write("last")
	if got, _ = log.Since(next); len(got) > maxCueLog || !bytes.HasSuffix(got, []byte(`"last"}`)) {
		t.Errorf("got %d bytes that end in %q", len(got), got[len(got)-20:])
	}
}
