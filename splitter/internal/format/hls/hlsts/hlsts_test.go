package hlsts

import (
	"strings"
	"testing"
	"time"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/media"
)

// Each frame goes to one segment of video, although the frames lag behind the boundaries of their own segments.
func TestEachAudioFrameIsSharedOnce(t *testing.T) {
	const ms, length, frame, lag = time.Millisecond, 2 * time.Second, 20 * time.Millisecond, 100 * time.Millisecond
	for _, step := range []time.Duration{700 * ms, length - ms/2, length, length + ms/2, 5000 * ms} {
		next := -lag
		for video := (Span{0, step}); video.From < time.Minute; video = (Span{video.To, video.To + step}) {
			for start := time.Duration(0); start < time.Minute; start += length {
				share, ok := video.Share(Span{start, start + length})
				var all []media.Frame
				for at := start; ok && at < start+length; at += frame {
					all = append(all, media.Frame{DTS: at - lag})
				}
				for _, f := range share.Trim(all) {
					if f.DTS != next || f.DTS < video.From-lag-ms || f.DTS >= video.To {
						t.Fatalf("%v has the frame at %v, want %v", video, f.DTS, next)
					}
					next += frame
				}
			}
		}
		if next != time.Minute-lag {
			t.Errorf("with segments of %v, the audio ends at %v", step, next)
		}
	}
}

func TestSegmentNames(t *testing.T) {
	for _, want := range []Segment{
		{"weir_ab_video_init3.mp4", "weir_ab_video_seg17.m4s", 1},
		{"weir_past_main_audio_i99.mp4", "weir_past_main_audio_s5-40.m4s", 1},
		{"film_0_ab_all_init.mp4", "film_0_ab_all_3_900.m4s", 1},
	} {
		name, hasQuery := strings.CutSuffix(segmentURI(want.Init+"?a_b.c", want.Media+"?a_b.c", 17), "?a_b.c")
		if got, _ := ParseSegment(name); got != want || !hasQuery || playlist.Of(name) != playlist.Segment {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

func FuzzParseSegment(f *testing.F) {
	f.Add("weir_ab_map3.seg17.1.ts")
	f.Fuzz(func(t *testing.T, name string) {
		if s, ok := ParseSegment(name); ok && (IsSegment(s.Init) || IsSegment(s.Media) || s.counter > 15) {
			t.Errorf("%q is made of %v", name, s)
		}
	})
}

func TestNegativeCompositionOffsets(t *testing.T) {
	var all []media.Frame
	for dts, pts := range []time.Duration{0, 3, 1, 2, 4} {
		all = append(all, media.Frame{DTS: time.Duration(dts) * time.Second, PTS: pts * time.Second})
	}
	prepareFrames(new(media.VideoTrack(media.H264)), all)
	for i, f := range all {
		if f.DTS > f.PTS || i > 0 && f.DTS <= all[i-1].DTS {
			t.Errorf("frame %d has DTS %v and PTS %v", i, f.DTS, f.PTS)
		}
	}
}
