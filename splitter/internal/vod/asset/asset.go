// Package film cuts stored films into segments as live HLS has them (ISO/IEC 14496-12). A film is read by ranges:
//
//	MP4 ─────────► tables, fragments ─┐
//	playlist ────► list of strips ────┼──► Film: where each segment's samples are ──► Cut: the segment, when somebody asks
//	MPEG-TS ─────► recording ─────────┘
//
// An MP4 may have its header first or last, 64-bit offsets, edit lists, pictures that are shown in another order than
// they are decoded, and any frame rate. It may be fragmented, too, if it has an index of its fragments, or few of them.
// A playlist is one of HLS with an end. Its segments are shots, in fragmented MP4 or MPEG-TS. A recording has no index at all.
// Of each kind the first track counts that most players know. Nothing is decoded.
//
// The package knows no HTTP, keeps no media and starts no goroutine. A Film never changes: any goroutine may use it. Of a film
// of two hours it takes 4 to 8 MB. The same file gives the same segments everywhere.
package asset

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mp4"
)

// A File is one version of a stored file.
type File interface {
	// Range returns the bytes from one place up to another, and fewer where the file ends.
	Range(ctx context.Context, from, to int64) ([]byte, error)
	// Size is that of the file in bytes. It is asked for after the first Range only.
	Size() int64
}

// A Folder is a File that names others, as a playlist does.
type PlaylistFile interface {
	File
	// Beside returns a file that this one has by a URI.
	Beside(uri string) (File, error)
}

// Whole is how long files are at most that a playlist names, in bytes. A Range from 0 up to it wants all of such a file.
const WholeFile = 64 << 20

// A Broken is an error that says what is wrong with a file. All others are about reading it.
type FormatError string

// Error implements error.
func (b FormatError) Error() string { return string(b) }

func malformed(format string, args ...any) error { return FormatError(fmt.Sprintf(format, args...)) }

// A Film is where everything is in a file.
type Asset struct {
	Head     *mp4.InitSegment
	Segments []Segment
	Version  string  // the same for the same file, whoever has read it
	Rate     float64 // pictures per second, on average; 0 without pictures
	Keyed    bool    // each segment begins with a key frame
	Variants int     // films of the same content that the file stands for, see OpenVariant
	Plays    bool    // browsers play the file itself

	// Loop is how much later the film can begin anew. It is a little longer than the film: in no track may a sample be decoded
	// before the last one has ended, or browsers drop pictures until the next key frame.
	Loop time.Duration

	Weight int64 // in memory, in bytes

	tracks []track
	reader segmentReader
}

// A Segment is a piece of a film.
type Segment struct {
	Begins, Lasts time.Duration
	Size          int64 // in bytes, about
}

// A track is one that is played.
type track struct {
	mp4.TrackInfo
	config    DecoderConfig
	id        uint32  // in the file
	dtsOffset int64   // what is added to the file's time stamps, in ticks
	silence   silence // of a list; tables have their own
}

// media has the samples of segments.
type segmentReader interface {
	// gather adds the samples that a segment has of some tracks, by their places in Film.tracks.
	readSegment(ctx context.Context, f File, n int, tracks []int, sink SampleSink) error
}

// ErrNone says that there is no such segment or track.
var ErrNotFound = errors.New("the film has no such part")

// All stands for all tracks.
const AllTracks = -1

// Cut is a segment, of all tracks or only one, that is shown so much later than in the film. A track that is alone has the number 1,
// as Track.Head has it.
func (a *Asset) MuxSegment(ctx context.Context, from File, n, trackIndex int, shift time.Duration) (segment []byte, err error) {
	if trackIndex < AllTracks || trackIndex >= len(a.tracks) {
		return nil, ErrNotFound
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
		sink.Shift(k+1, rtp.Ticks(shift, a.tracks[i].Rate))
	}
	return sink.Fragment(int64(n) + 1), nil
}

// Lasts is the length of the film.
func (a *Asset) Duration() time.Duration {
	last := a.Segments[len(a.Segments)-1]
	return last.Begins + last.Lasts - a.Segments[0].Begins
}

// Longest is the length of the longest segment.
func (a *Asset) MaxSegmentDuration() (d time.Duration) {
	for _, s := range a.Segments {
		d = max(d, s.Lasts)
	}
	return d
}

// Bits are per second, at most and on average. The most is that of a segment that is no mere rest.
func (a *Asset) Bitrates() (peak, average int64) {
	var size int64
	var duration time.Duration
	longest := a.MaxSegmentDuration()
	for _, s := range a.Segments {
		size, duration = size+s.Size, duration+s.Lasts
		if s.Lasts >= longest/2 {
			peak = max(peak, bitrate(s.Size, s.Lasts))
		}
	}
	average = bitrate(size, duration)
	return max(peak, average), average
}

func bitrate(size int64, in time.Duration) int64 {
	return int64(float64(8*size) / max(in, time.Millisecond).Seconds())
}

// Segments end before the first key frame after shortest. Where none comes for longest they end without one: a player that begins
// there shows nothing until the next key frame.
const (
	minSegmentDuration = 4 * time.Second
	maxKeyframeWait    = 20 * time.Second
)
