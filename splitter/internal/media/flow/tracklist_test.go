package flow

import (
	"testing"

	"weir/splitter/internal/media"
)

func TestMainAudioShowsItsCurrentLanguage(t *testing.T) {
	f := newPublishedFlow(t, NewFanoutPool(1, 0)).input
	for _, language := range []string{"en", "es"} {
		s := parseSDP(t, avSDP)
		s.Media[1].SetAttribute("lang", language)
		f.SetTracks(s)
		if got := media.Tracks(f.Session().Media); len(got) != 2 || got[1].Language != language {
			t.Errorf("after a change to %s, the tracks are %+v", language, got)
		}
	}
}
