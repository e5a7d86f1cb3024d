package hlssource

import (
	"os"
	"slices"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

// Without EXT-X-MAP, a segment's own moov box describes it and the segments that follow.
func TestSegmentsWithTheirOwnMoov(t *testing.T) {
	file := func(name string) []byte {
		b, err := os.ReadFile("../../vod/testdata/media/" + name)
		proxytest.Must(t, err)
		return b
	}
	first := &downloadedSegment{data: slices.Concat(file("init.mp4"), file("fmp4_0.m4s"))}
	r, err := newSegmentDemuxer(first, "video", 0, 0)
	proxytest.Must(t, err)
	frames := 0
	for _, s := range []*downloadedSegment{first, {data: file("fmp4_1.m4s")}} {
		proxytest.Must(t, r.read(s, func(x *media.Frame) error { frames += 1 - x.Track; return nil }))
	}
	if frames != 24 {
		t.Errorf("%d video frames, want 24", frames)
	}
}
