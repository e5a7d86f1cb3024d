package diagnose

import (
	"testing"

	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

func TestTracksBeyondTheLimitAreExplained(t *testing.T) {
	tracks := make([]media.Track, maxTracks+1)
	for i := range tracks {
		tracks[i] = media.SparseTrack(media.WebVTT, 90000)
		tracks[i].ID = i
	}
	hls := Format{Name: "HLS", Carried: func(_ *live.Feed, all []media.Track) []media.Track { return all }}
	got := Formats{hls}.Omissions(nil, tracks)[maxTracks-1:]
	if got[0] != "" || got[1] != "HLS: only the first 32 tracks are carried" {
		t.Errorf("the last two tracks have the reasons %q", got)
	}
}
