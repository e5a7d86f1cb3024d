package hls

import (
	"slices"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
)

// Shaka 5 misreads a low-latency video playlist in two ways, which this file avoids:
//
//   - At the first load, it searches three segments for closed captions. If fewer are complete, it takes the open one,
//     and fails because that has no URI.
//   - If a part's declared start, measured against its timestamps, is earlier than that of the first part by as little
//     as a rounding error, it resets its parser and loses the rest of the GOP.
//
// The playlists stay valid. The remedies cost some latency, so a stream with a single playlist does without them.

// probedSegments is how many segments Shaka searches for closed captions.
const probedSegments = 3

// guardsLiveEdge reports whether the remedies apply to a rendition of g.
func (m *Muxer) guardsLiveEdge(g *segment, r rendition) bool {
	return g.hasVideo(r) && m.hasRenditions(g)
}

func (g *segment) hasVideo(r rendition) bool {
	return g.init.HasVideo() && (r == muxed || r == videoOnly)
}

func (m *Muxer) hasRenditions(g *segment) bool {
	isListed := func(t mp4.ProgramTrack) bool { return !t.IsOnRequest }
	return m.ladder != nil || g.program != nil && slices.ContainsFunc(g.program.Tracks, isListed)
}

// forFirstLoad returns the snapshot for a request without delivery directives. While there are few segments, its
// playlist ends with the last complete one. The next reload brings the rest.
func (m *Muxer) forFirstLoad(s *playlistSnapshot, r rendition) *playlistSnapshot {
	if s.listed >= probedSegments || !m.guardsLiveEdge(s.open(), r) {
		return s
	}
	trimmed := *s
	trimmed.low, trimmed.hidesOpen = &playlistCache{}, true
	return &trimmed
}

// partMargin returns by how much one part of each segment is declared longer than it is. init is nil for subtitles.
//
// In video it is the first part, so that all others seem late to Shaka. In subtitles it is the last. hls.js 1.7 stops
// loading them if that part ends before its segment, as it seems to when a reload realigns the playlist by date. The
// margin covers two steps of nextDate.
func (m *Muxer) partMargin(g *segment, r rendition, init *mp4.InitSegment) time.Duration {
	switch {
	case init == nil:
		return m.subtitleMargin()
	case m.guardsLiveEdge(g, r):
		return manifest.DurationUnit
	}
	return 0
}

func (m *Muxer) subtitleMargin() time.Duration {
	return min(m.TargetDuration()/100, m.continuity.Part/2).Round(time.Millisecond)
}

// partHoldBack returns three times the longest part target of any playlist (Apple's HLS authoring specification 14.3).
// All playlists of a stream must have the same (rfc8216bis §6.2.4).
func (m *Muxer) partHoldBack(g *segment) time.Duration {
	if m.hasRenditions(g) {
		return 3 * (m.continuity.Part + m.subtitleMargin())
	}
	return 3 * m.continuity.Part
}

// declaresIndependence reports whether a low-latency playlist has EXT-X-INDEPENDENT-SEGMENTS. Without the tag,
// video.js 8 steps back to an independent part whenever its buffer is empty. If it has just loaded that part, it loads
// it again and again, and then gives up. The tag is left out while a listed segment starts within a GOP.
func declaresIndependence(listed []segment, r rendition) bool {
	isDependent := func(g segment) bool { return g.isRefresh || g.startsInGOP() }
	return listed[0].hasVideo(r) && !slices.ContainsFunc(listed, isDependent)
}
