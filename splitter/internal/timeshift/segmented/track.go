package segmented

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/timeshift"
)

// muxedKey selects the video and the main audio, as far as a segment has them.
const muxedKey = timeshift.AudioKey + timeshift.VideoKey

// A selector names the tracks of a rendition that go in one playlist or Representation.
type selector struct{ rendition, key string }

// fileName returns the name of one of the selector's files, given what follows its common start.
func (s selector) fileName(rest string) string {
	return Prefix + s.rendition + "_" + s.key + "_" + rest
}

// tracks returns the indexes of the selected tracks in a format.
func (s selector) tracks(f *timeshift.Format) (some []int) {
	for i := range f.Tracks {
		key := f.Tracks[i].Key
		isMain := key == timeshift.VideoKey || key == timeshift.AudioKey || key == silenceKey
		isNamed := key == s.key || key == timeshift.VideoKey && s.isJoined()
		if isNamed || isMain && (s.key == muxedKey || s.hasSilence()) {
			some = append(some, i)
		}
	}
	return some
}

// init returns the init segment of the selected tracks, or nil if the format has none of them.
func (s selector) init(f *timeshift.Format) []byte {
	switch some := s.tracks(f); {
	case some == nil:
		return nil
	case len(some) > 1:
		return mp4.JoinInits(f.Tracks[some[0]].Init, f.Tracks[some[1]].Init).Bytes
	case f.Tracks[some[0]].Init == nil:
		return subtitle.WVTTInit(f.Tracks[some[0]].Language)
	default:
		return f.Tracks[some[0]].Init.Bytes
	}
}

// initName returns the name of init's result. Equal init segments of different formats have the same one.
func (s selector) initName(f *timeshift.Format) string {
	var hash uint32
	for _, i := range s.tracks(f) {
		if init := f.Tracks[i].Init; init != nil {
			hash = crc32.Update(hash, crc32.IEEETable, init.Bytes)
		}
	}
	return s.fileName(fmt.Sprintf("i%d.mp4", hash))
}

// timescale returns the ticks per second of a track's spans.
func timescale(t *timeshift.Track) int {
	if t.Init == nil {
		return subtitle.Timescale
	}
	return t.Init.Configs()[0].ClockRate
}

// isPacked reports whether HLS has a track as packed audio, as for a live stream.
func isPacked(t *timeshift.Track) bool { return t.Init != nil && t.Init.Layer > 0 }

// tracksOf returns each track that any of the segments has, as it first appears, but with its peak bandwidth.
func tracksOf(segments []*timeshift.Segment) (all []manifest.Track) {
	var last *timeshift.Format
	for _, s := range segments {
		if s.Format == last || s.IsGap {
			continue
		}
		last = s.Format
		for _, t := range last.Tracks {
			i := slices.IndexFunc(all, func(known manifest.Track) bool { return known.Key == t.Key })
			if i < 0 {
				all = append(all, manifest.Track{Track: t.Track, Key: t.Key, Init: t.Init, Bandwidth: t.Bandwidth})
			} else {
				all[i].Bandwidth = max(all[i].Bandwidth, t.Bandwidth)
			}
		}
	}
	return all
}

// CodecChanges returns the sorted times within a range at which the video or the main audio appears, ends, or gets
// another codec.
func CodecChanges(ctx context.Context, w *timeshift.Window, r timeshift.Range) []time.Time {
	all, _ := View{Range: r}.renditions(ctx, w) // the request for the playlist gets the error
	return codecChanges(all)
}

func codecChanges(all []rendition) (times []time.Time) {
	for _, r := range all {
		for i, s := range r.segments[1:] {
			previous := r.segments[i].Format
			if s.Format != previous && !slices.Equal(mainCodecs(previous), mainCodecs(s.Format)) {
				times = append(times, s.Start)
			}
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

func mainCodecs(f *timeshift.Format) (all []media.Codec) {
	for _, i := range (selector{key: muxedKey}).tracks(f) {
		all = append(all, media.CodecOf(f.Tracks[i].Init.Codecs))
	}
	return all
}
