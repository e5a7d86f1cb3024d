//go:build e2e

package mp4

import (
	"bytes"
	"testing"

	"github.com/bluenviron/mediacommon/v2/pkg/formats/fmp4"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
)

// Each split track is a decodable file with the same samples at the same times.
func TestSplitTracks(t *testing.T) {
	t.Parallel()
	c := cliptest.Encode(t, h264SDP+aacSDP, "-c:v", "libx264", "-bf", "3", "-x264-params", "b-adapt=0", "-g",
		"25", "-c:a", "aac")
	p, err := newFed(c, c.Media)
	proxytest.Must(t, err)
	begin := p.tracker.Newest()
	for p.Work(1000) {
	}
	var fragments [][]byte
	var file []byte
	var head *InitSegment
	for f := begin.After(); f != nil; f = f.After() {
		fragments, head = append(fragments, f.Bytes), f.Head
		file = append(file, f.Bytes...)
	}
	for i, s := range head.SplitTracks(fragments...) {
		pts, dts := sampleTimes(t, file, i+1)
		alone := bytes.Join(s.Fragment(7, 500), nil)
		var parts fmp4.Parts
		proxytest.Must(t, parts.Unmarshal(alone))
		if len(parts) != 1 || len(parts[0].Tracks) != 1 || len(parts[0].Tracks[0].Samples) != len(pts) {
			t.Fatalf("track %d: %d fragments, want one with %d samples", i, len(parts), len(pts))
		}
		gotShown, gotDecoded := sampleTimes(t, alone, 1)
		for k := range pts {
			if gotShown[k] != pts[k]+500 || gotDecoded[k] != dts[k]+500 {
				t.Errorf("sample %d of track %d has PTS %d and DTS %d, want %d and %d", k, i, gotShown[k],
					gotDecoded[k], pts[k]+500, dts[k]+500)
			}
		}
		if at, length := s.Span(); at != pts[0] || length < dts[len(dts)-1]-dts[0] {
			t.Errorf("track %d starts at %d and lasts %d, want a start at %d", i, at, length, pts[0])
		}
		decode(t, append(head.Track(i).Bytes, alone...), "-f", "null", "-")
	}
}

// A snapshot is a file with exactly one decodable frame.
func TestSnapshot(t *testing.T) {
	f := func(name, description string, args ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cliptest.Encode(t, description, args...)
			p, err := newFed(c, c.Media)
			proxytest.Must(t, err)
			for p.Work(1000) {
			}
			first := p.Start(t.Context())
			if n := bytes.Count(decode(t, first.Snapshot(), "-fps_mode", "passthrough", "-f", "framemd5", "-"),
				[]byte("\n0,")); n != 1 {
				t.Errorf("%d frames, want one", n)
			}
			if p.Newest().Snapshot() != nil {
				t.Error("a non-keyframe has a snapshot")
			}
		})
	}
	f("H.264", h264SDP+aacSDP, "-c:v", "libx264", "-bf", "3", "-g", "20", "-c:a", "aac")
	f("H.265", h265SDP, "-c:v", "libx265", "-x265-params", "log-level=none", "-g", "20", "-tag:v", "hvc1", "-an")
}
