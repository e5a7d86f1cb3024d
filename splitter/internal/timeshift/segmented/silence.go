package segmented

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/timeshift"
)

// A SourceBuffer cannot gain or lose a track, so hls.js fails where a camera's audio is switched on or off. A muxed
// playlist therefore gives silence to the segments without audio. Their names have the hash of its init segment.
const (
	silenceKey    = "silence" // of that track
	silencePrefix = muxedKey + "-"
)

func (s selector) hasSilence() bool { return strings.HasPrefix(s.key, silencePrefix) }

func (s selector) withSilenceLike(t *timeshift.Track) selector {
	return selector{s.rendition, fmt.Sprint(silencePrefix, crc32.ChecksumIEEE(t.Init.Bytes))}
}

// of returns the selector in the names of a format's files.
func (s selector) of(f *timeshift.Format) selector {
	if t := trackOf(f, silenceKey); t != nil {
		return s.withSilenceLike(t)
	}
	return s
}

func trackOf(f *timeshift.Format, key string) *timeshift.Track {
	for i := range f.Tracks {
		if f.Tracks[i].Key == key {
			return &f.Tracks[i]
		}
	}
	return nil
}

func lacksAudio(s *timeshift.Segment) bool { return trackOf(s.Format, timeshift.AudioKey) == nil }

// withSilence adds a track to the segments without audio, if the file is a muxed playlist or has silence.
func (f *File) withSilence(
	ctx context.Context, w *timeshift.Window, segments []*timeshift.Segment,
) ([]*timeshift.Segment, error) {
	isMuxedPlaylist := f.key == muxedKey && f.extension == ".m3u8"
	needsAudio := isMuxedPlaylist || f.hasSilence()
	if !needsAudio || !slices.ContainsFunc(segments, lacksAudio) {
		return segments, nil
	}
	all, err := w.Segments(ctx, f.rendition, f.view.Range)
	if err != nil {
		return nil, err
	}
	for _, s := range firstOfEachFormat(all) {
		t := trackOf(s.Format, timeshift.AudioKey)
		if t == nil || t.Init.Silence(0, time.Millisecond) == nil {
			continue
		}
		if isMuxedPlaylist || f.withSilenceLike(t) == f.selector {
			return addSilence(segments, *t), nil
		}
	}
	return segments, nil
}

func addSilence(segments []*timeshift.Segment, t timeshift.Track) (all []*timeshift.Segment) {
	t.Key = silenceKey
	for _, s := range segments {
		if lacksAudio(s) {
			s = new(*s)
			s.Format = new(*s.Format)
			s.Format.Tracks = append(slices.Clip(s.Format.Tracks), t)
			s.Spans = append(slices.Clip(s.Spans), manifest.Span{})
		}
		all = append(all, s)
	}
	return all
}
