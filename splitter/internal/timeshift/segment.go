// Package timeshift keeps the recent past of live streams on disk, and finds it again by time.
//
//	HLS muxer ──► Recording ──► store ──► Archive ──► Window ──► playlists, MPEG-TS, RTSP, clips
//	                                         ▲
//	                                    other edges
//
// A stream has one rendition, or those of its ladder, and a rendition is a sequence of segments. Their timestamps are
// Unix time, so the name and the bytes of a segment do not depend on the range that a viewer has asked for.
//
// The package knows no output protocol. docs/design/timeshift.md describes the files.
package timeshift

import (
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// Names of renditions. Those of a ladder have the names of its muxers. No name contains "_", "." or "/".
const (
	// MainRendition is the only one of a stream without a ladder.
	MainRendition = "main"
	// TransportRendition is an MPEG-TS feed as it has arrived. Its one track has transport packets.
	TransportRendition = "transport"
)

// A Format describes consecutive segments of a rendition. It is immutable, and stored as JSON, so fields may only be
// added.
type Format struct {
	// Run counts the discontinuities of the stream. Within a run, each segment continues the previous one.
	Run int64
	// Since is when the rendition got these tracks, began a gap, or resumed. It starts a DASH Period.
	Since          time.Time
	TargetDuration time.Duration
	Tracks         []Track // the video first, if there is any, and then the main audio
	HasID3         bool    `json:",omitempty"`
	IsFallback     bool    `json:",omitempty"` // the media is that of a fallback, which exports omit
	// Muxer is the ID of the live muxer, which its successors inherit, and Skew how much higher its numbers are.
	Muxer string `json:",omitempty"`
	Skew  int64  `json:",omitempty"`
}

// A Track is a track of a rendition.
type Track struct {
	media.Track                  // its kind and labels; for video also its captions and frame rate
	Key         string           // unique in the rendition, and fit for a file name
	Init        *mp4.InitSegment `json:",omitempty"` // of this track alone; nil unless it is video or audio
	Bandwidth   int64            // the peak so far, in bits per second
}

// A Segment is the index entry of a recorded segment. It is immutable.
type Segment struct {
	Format   *Format
	Number   int64 // one more than that of the previous segment, unless an edge is missing
	Start    time.Time
	Duration time.Duration
	IsKey    bool // it starts with a keyframe
	IsGap    bool // it has no media, because this rendition of a ladder was missing

	// Slew is the sum of the small steps between segments by which the rendition's times have followed the clock, in
	// whole milliseconds. With it subtracted, the samples of consecutive segments meet.
	Slew time.Duration

	// Spans has the earliest PTS and the duration of each track of Format, in its ticks since the Unix epoch. Those of
	// subtitles are milliseconds. A track without samples has the duration 0.
	Spans   []manifest.Span
	Splices []manifest.Splice // the SCTE-35 commands that take effect in it

	file   *fileRef
	extent extent
}

// End returns the time at which the segment ends.
func (s *Segment) End() time.Time { return s.Start.Add(s.Duration) }

// sequence returns the segment's number in its live muxer.
func (s *Segment) sequence() int64 { return s.Number + s.Format.Skew }

// isRemote reports whether another edge has the segment, which may be nil.
func (s *Segment) isRemote() bool { return s != nil && s.file != nil && s.file.edge != "" }

// Content is the media of a segment, by track of its Format. It must not be modified. Video and audio are one fragment
// each, for Track.Init.SplitTracks. Subtitles are a JSON array of media.Cue. With Format.HasID3, a further element has
// emsg boxes.
type Content [][]byte
