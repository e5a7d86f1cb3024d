package hls

import (
	"fmt"
	"testing"
	"time"

	"weir/splitter/internal/format/hls"
)

var testSamples = make([]byte, 1<<20)

// newSegment returns a segment with a moof box of its own, as a muxer does for a single track.
func newSegment() *hls.Response {
	return &hls.Response{Pieces: [][]byte{[]byte("moof"), testSamples[4:]}, Keeps: time.Minute}
}

func TestPlayersShareARecentFile(t *testing.T) {
	var files recentFiles
	first := files.share("/seg1.m4s", newSegment())
	concurrent := files.share("/seg1.m4s", newSegment())
	if later := files.get("/seg1.m4s"); concurrent != first || later != first {
		t.Error("players get different buffers")
	}
	files.share(manifestName, newSegment())
	files.share("/substitute.m4s", &hls.Response{Pieces: newSegment().Pieces})
	if len(files.byName) != 1 {
		t.Errorf("%d files are kept, want none that may change", len(files.byName))
	}
}

func TestRecentFilesAreBounded(t *testing.T) {
	var files recentFiles
	want := maxRecentBytes / len(testSamples)
	for round := range 2 {
		for i := range 2 * want {
			if a := files.share(fmt.Sprint("/seg", round, i), newSegment()); a == nil {
				t.Fatal("a file beyond the bound is not served")
			}
		}
		kept := len(files.byName)
		files.sweep(time.Now().Add(recentFileTTL))
		if kept != want || len(files.byName) > 0 {
			t.Errorf("%d files are kept, want %d; %d do not expire", kept, want, len(files.byName))
		}
	}
}
