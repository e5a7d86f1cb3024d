package dash

import (
	"context"
	"errors"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/media/codec"
)

const (
	// startTolerance is how much the times of two muxers for one keyframe may differ. Segments are longer.
	startTolerance = 500 * time.Millisecond
	// maxGapAge is the age up to which a segment that only another muxer had is answered with an empty one.
	maxGapAge = time.Minute
)

// Substitute returns a replacement for a file in the manifest of another muxer of the same stream: one at an edge
// outside the cluster, or from before a restart. A player that has changed muxers between a manifest and its segments
// cannot do without it: dash.js repeats the URL, whatever later manifests say, and then reports a fatal error.
//
// All muxers share the timeline, so the replacement is this muxer's media at that time, or else a segment without
// samples. It must not be cached, because its bytes are not those of the original. If the two muxers have the same
// segments, Substitute behaves as Get does: ffmpeg and VLC keep the names of their first manifest for ever.
func (mux *Muxer) Substitute(ctx context.Context, name string) (*hls.Response, error) {
	id, file := parseFileName(name)
	track := file.track
	kind, number := file.kind, file.number
	if id == mux.id || len(id) != len(mux.id) {
		return nil, hls.ErrNotFound
	}
	for {
		all, _, err := mux.source.Segments(ctx)
		if err != nil {
			return nil, err
		}
		if kind == "seg" {
			res, err := mux.get(ctx, all, file)
			if err == nil {
				res.Keeps = 0
			}
			if !errors.Is(err, hls.ErrNotFound) {
				return res, err
			}
		}
		last := &all[len(all)-1]
		var pieces [][]byte
		switch t, ok := trackOf(last, track); {
		case !ok:
		case kind == "init":
			pieces = [][]byte{t.init()}
		case kind == "seg" && t.isPending(number):
			if err := mux.source.WaitSegment(ctx, last.Number); err != nil {
				return nil, err
			}
			continue
		case kind == "seg":
			pieces = mux.mediaAt(ctx, all, track, number)
		}
		if pieces == nil {
			return nil, hls.ErrNotFound
		}
		return &hls.Response{Type: "video/mp4", Pieces: pieces}, nil
	}
}

// isPending reports whether the segment that starts at a manifest time has begun, but comes after that of t.
func (t *track) isPending(start int64) bool {
	at, duration := t.span()
	isAfter := start >= at+duration-codec.Ticks(startTolerance, t.ClockRate)
	return duration > 0 && isAfter && start < ticksAt(time.Now(), t.ClockRate)
}

// mediaAt returns the segments of a track that overlap the target duration from a manifest time on, since the other
// muxer may have cut at other keyframes. For a recent time without any, it returns an empty fragment, and players skip
// the gap. Otherwise it returns nil.
func (mux *Muxer) mediaAt(ctx context.Context, all []hls.Segment, name trackName, start int64) (pieces [][]byte) {
	last, _ := trackOf(&all[len(all)-1], name)
	rate, now := last.ClockRate, time.Now()
	if start > ticksAt(now, rate) {
		return nil
	}
	from := start + codec.Ticks(startTolerance, rate)
	to := start + codec.Ticks(mux.source.TargetDuration()-startTolerance, rate)
	for i := range all {
		if at, duration := spanOf(&all[i], name); max(at, from) < min(at+duration, to) {
			t, _ := trackOf(&all[i], name)
			content, _ := mux.content(ctx, t) // audio that cannot be converted is a gap
			pieces = append(pieces, content...)
		}
	}
	if pieces == nil && start >= ticksAt(now.Add(-maxGapAge), rate) {
		return last.segment.Head.SplitTracks()[0].Fragment(0, start)
	}
	return pieces
}
