package dash

import (
	"context"
	"time"

	"weir/splitter/hls"
	"weir/splitter/internal/format/codec"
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
// samples. It must not be cached, because its bytes are not those of the original.
func (mux *Muxer) Substitute(ctx context.Context, name string) (*hls.Response, error) {
	id, track, kind, number := parseFileName(name)
	if id == mux.id || len(id) != len(mux.id) {
		return nil, hls.ErrNotFound
	}
	for {
		all, _, err := mux.source.Segments(ctx)
		if err != nil {
			return nil, err
		}
		last := &all[len(all)-1]
		var pieces [][]byte
		switch {
		case !hasTrack(last, track):
		case kind == "init":
			pieces = [][]byte{last.Head.Tracks()[track].Head}
		case kind == "seg" && isPending(last, track, number):
			if err := mux.source.WaitSegment(ctx, last.Number); err != nil {
				return nil, err
			}
			continue
		case kind == "seg":
			pieces = mux.mediaAt(all, track, number)
		}
		if pieces == nil {
			return nil, hls.ErrNotFound
		}
		return &hls.Response{Type: "video/mp4", Pieces: pieces}, nil
	}
}

// isPending reports whether the segment that starts at a manifest time has begun, but comes after the last one.
func isPending(last *hls.Segment, track int, start int64) bool {
	rate := last.Head.Tracks()[track].Rate
	at, duration, _ := trackSpan(last, track)
	isAfter := start >= at+duration-codec.Ticks(startTolerance, rate)
	return duration > 0 && isAfter && start < ticksAt(time.Now(), rate)
}

// mediaAt returns the segments of a track that overlap the target duration from a manifest time on, since the other
// muxer may have cut at other keyframes. For a recent time without any, it returns an empty fragment, and players skip
// the gap. Otherwise it returns nil.
func (mux *Muxer) mediaAt(all []hls.Segment, track int, start int64) (pieces [][]byte) {
	head, now := all[len(all)-1].Head, time.Now()
	rate := head.Tracks()[track].Rate
	if start > ticksAt(now, rate) {
		return nil
	}
	from := start + codec.Ticks(startTolerance, rate)
	to := start + codec.Ticks(mux.source.TargetDuration()-startTolerance, rate)
	for i := range all {
		s := &all[i]
		if !hasTrack(s, track) {
			continue
		}
		if at, duration, offset := trackSpan(s, track); max(at, from) < min(at+duration, to) {
			pieces = append(pieces, s.Tracks()[track].Fragment(s.Number, offset)...)
		}
	}
	if pieces == nil && start >= ticksAt(now.Add(-maxGapAge), rate) {
		return head.SplitTracks()[track].Fragment(0, start)
	}
	return pieces
}
