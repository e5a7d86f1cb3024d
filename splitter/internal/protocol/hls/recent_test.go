package hls

import (
	"fmt"
	"testing"
	"time"

	"weir/splitter/hls"
)

var testSamples = make([]byte, 1<<20)

// newSegment returns a segment with a moof box of its own, as a muxer does for a single track.
func newSegment() *hls.Response {
	return &hls.Response{Pieces: [][]byte{[]byte("moof"), testSamples[4:]}, Keeps: time.Minute}
}

func TestPlayersShareARecentFile(t *testing.T) {
	var files recentFiles
	first, _ := files.share("/seg1.m4s", newSegment())
	concurrent, _ := files.share("/seg1.m4s", newSegment())
	if later, _ := files.get("/seg1.m4s"); concurrent != first || later != first {
		t.Error("players get different buffers")
	}
	files.share(manifestName, newSegment())
	files.share("/substitute.m4s", &hls.Response{Pieces: newSegment().Pieces})
	if len(files.byName) != 1 {
		t.Errorf("%d files are kept, want none that may change", len(files.byName))
	}
}

// A file that a single player requests is never worth a copy in the kernel, however busy its stream is.
func TestOnlyRepeatedFilesArePopular(t *testing.T) {
	var files recentFiles
	files.share("/seg0.m4s", newSegment())
	for i, repeats := range []int{popularRepeats - 1, popularRepeats, 0} {
		for range repeats {
			files.get("/seg0.m4s")
		}
		files.sweep(time.Time{})
		name := fmt.Sprint("/seg", i+1, ".m4s")
		_, first := files.share(name, newSegment())
		if _, second := files.get(name); first || second != (repeats == popularRepeats) {
			t.Errorf("after %d repeats, the first request is popular: %t, and the second: %t", repeats, first, second)
		}
	}
}

func TestRecentFilesAreBounded(t *testing.T) {
	var files recentFiles
	want := maxRecentBytes / len(testSamples)
	for round := range 2 {
		for i := range 2 * want {
			if a, _ := files.share(fmt.Sprint("/seg", round, i), newSegment()); a == nil {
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
