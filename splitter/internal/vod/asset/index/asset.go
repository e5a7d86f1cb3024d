// Package index describes a stored file, whatever its container: its tracks, its segments, and the readers of their
// samples. Everything that a file declares is validated; see limits.go.
package index

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// A File gives random access to one version of a stored file.
type File interface {
	// Range returns the bytes in [from, to), or fewer at the end of the file.
	Range(ctx context.Context, from, to int64) ([]byte, error)
	// Size returns the file's size in bytes. It is called only after the first Range.
	Size() int64
}

// A PlaylistFile is a File that can open the files that it references.
type PlaylistFile interface {
	File
	// Beside returns the file at a URI relative to this one.
	Beside(uri string) (File, error)
}

// WholeFile is the maximum size in bytes of a file that a playlist references. Range(0, WholeFile) requests all of such
// a file.
const WholeFile = 64 << 20

// A FormatError describes why a file is malformed or unsupported. All other errors come from reading the file.
type FormatError string

// Error implements error.
func (b FormatError) Error() string { return string(b) }

// Malformed returns a FormatError.
func Malformed(format string, args ...any) error { return FormatError(fmt.Sprintf(format, args...)) }

// An Asset is the index of a stored file: its tracks, its segments, and where their samples are.
type Asset struct {
	Head     *mp4.InitSegment
	Segments []Segment
	Version  string  // a content hash, the same on every edge
	Rate     float64 // average frames per second; 0 without video
	Keyed    bool    // every segment is known to be decodable without the previous one
	Variants int     // number of variants in the file; see OpenVariant
	Plays    bool    // browsers can play the source file directly

	Dependent bool             // some segment is known to need the previous one
	LeadIn    time.Duration    // the time at the start of the first segment that the file's edit list hides
	Video     bmff.VideoFormat // the zero value without video

	// Loop is the time from one start of the asset to the next when it plays in a loop. It is slightly longer than the
	// asset, so that no track's DTS goes backward. Otherwise browsers drop video until the next keyframe.
	Loop time.Duration

	Alternates []Alternate
	Foreign    []Alternate       // the audio that is left out, but can be converted; see Track.ForeignFormat
	Splices    []manifest.Splice // the ad markers of an HLS playlist; see StartDate
	Captions   string            // the closed captions in the video, as in media.Track
	// IsIncomplete means that an alternate could not be read from another file, so a later Open may find more.
	IsIncomplete bool

	Weight int64 // memory used by the index, in bytes

	tracks []Track
	reader SegmentReader

	eventCodecs []media.Codec // of the markers that the media may have
	events      EventReader   // nil if there are none

	isProgressive bool
	keyframes     []time.Duration // the PTS of the first frame and the later keyframes, if it could follow a plan
}

// A Segment describes one media segment by its start time, duration and size.
type Segment struct {
	Begins, Lasts time.Duration
	Size          int64 // estimated, in bytes
}

// End returns the time at which the segment ends.
func (s Segment) End() time.Duration { return s.Begins + s.Lasts }

// A SegmentReader reads the samples of segments from one kind of container.
type SegmentReader interface {
	// ReadSegment passes the samples of segment n to sink. tracks holds indexes into Asset.tracks.
	ReadSegment(ctx context.Context, f File, n int, tracks []int, sink SampleSink) error
}

// ErrNotFound is returned for a segment, track or variant that the asset does not have.
var ErrNotFound = errors.New("no such segment, track or variant")

// AllTracks selects all tracks in MuxSegment.
const AllTracks = -1

// MuxSegment returns segment n as fragmented MP4, with shift added to its timestamps. It contains one track or
// AllTracks. A single track gets track ID 1, as in its own init segment.
func (a *Asset) MuxSegment(
	ctx context.Context, from File, n, trackIndex int, shift time.Duration,
) (segment []byte, err error) {
	parts, err := a.MuxSegmentParts(ctx, from, n, trackIndex, shift)
	if err != nil {
		return nil, err
	}
	return bytes.Join(parts, nil), nil
}

// MuxSegmentParts is like MuxSegment, but does not copy the samples. The parts refer to what File.Range has returned,
// and the Asset keeps no reference to that.
func (a *Asset) MuxSegmentParts(
	ctx context.Context, from File, n, trackIndex int, shift time.Duration,
) (parts [][]byte, err error) {
	if trackIndex < AllTracks || trackIndex >= len(a.tracks) {
		return nil, ErrNotFound
	}
	if err := CheckPlayable(a); err != nil {
		return nil, err
	}
	tracks := []int{trackIndex}
	if trackIndex == AllTracks {
		tracks = a.allTracks()
	}
	var sink mp4.FragmentBuilder
	if err := a.readLimited(ctx, from, n, tracks, &sink); err != nil {
		return nil, err
	}
	for k, i := range tracks {
		sink.Shift(k+1, rtp.Ticks(shift, a.tracks[i].ClockRate))
	}
	return sink.FragmentParts(int64(n) + 1), nil
}

// Duration returns the length of the asset.
func (a *Asset) Duration() time.Duration {
	return a.Segments[len(a.Segments)-1].End() - a.Segments[0].Begins
}

// MaxSegmentDuration returns the duration of the longest segment.
func (a *Asset) MaxSegmentDuration() (d time.Duration) {
	for _, s := range a.Segments {
		d = max(d, s.Lasts)
	}
	return d
}

// Bitrates returns the peak and the average bitrate in bits per second. The peak ignores segments shorter than half of
// the longest, whose keyframe would inflate it.
func (a *Asset) Bitrates() (peak, average int64) {
	var size int64
	var duration time.Duration
	longest := a.MaxSegmentDuration()
	for _, s := range a.Segments {
		size, duration = size+s.Size, duration+s.Lasts
		if s.Lasts >= longest/2 {
			peak = max(peak, Bitrate(s.Size, s.Lasts))
		}
	}
	average = Bitrate(size, duration)
	return max(peak, average), average
}

// TrackBitrate returns the peak bitrate of track i alone, in bits per second. Except for a progressive MP4, the audio's
// bitrate is an estimate from the segments that were read, and the video has the rest.
func (a *Asset) TrackBitrate(i int) int64 {
	peak, _ := a.Bitrates()
	switch {
	case len(a.tracks) == 1:
		return peak
	case a.tracks[i].Bitrate > 0:
		return a.tracks[i].Bitrate
	case i == 0:
		return max(peak-a.tracks[1].Bitrate, peak/10)
	}
	return min(peak, typicalAudioBitrate)
}

// typicalAudioBitrate stands in for the bitrate of audio that starts late.
const typicalAudioBitrate = 128_000

// TrunEntrySize is the number of bytes that each sample adds to a moof box.
const TrunEntrySize = 16

// MuxedBitrate returns the bitrate of samples with the given total size, once they are in a segment.
func MuxedBitrate(size, samples int64, in time.Duration) int64 {
	return Bitrate(size+TrunEntrySize*samples, in)
}

// Bitrate returns the bits per second of size bytes in a duration.
func Bitrate(size int64, in time.Duration) int64 {
	return int64(float64(8*size) / max(in, time.Millisecond).Seconds())
}

// A segment ends at the first keyframe after MinSegmentDuration. If there is none within MaxKeyframeWait, it ends
// anyway, and a player that starts at the next segment shows nothing until a keyframe.
const (
	MinSegmentDuration = 4 * time.Second
	MaxKeyframeWait    = 20 * time.Second
)
