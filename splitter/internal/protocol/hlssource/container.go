package hlssource

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A segmentDemuxer demuxes the consecutive segments of one media playlist.
type segmentDemuxer interface {
	// tracks returns the tracks that are read, video first. They never change.
	tracks() []*bmff.Track
	// further returns the other audio and sparse tracks that have been found so far. The list only grows. Their samples
	// have the Track numbers after those of tracks.
	further() []media.Track
	// read calls emit for each sample of a segment in decoding order, and returns the first error of emit. It returns
	// errTracksChanged if the segment has different tracks, and any other error if it is damaged. The last segment may
	// be read again.
	read(s *downloadedSegment, emit func(*media.Frame) error) error
	// write packetizes the sample that emit has been called with. The caller may have shifted its timestamps.
	write(x *media.Frame, to func(pkt []byte))
}

// audioOf returns the audio among the tracks of r, which is the last of them, or nil.
func audioOf(r segmentDemuxer) *bmff.Track {
	if t := r.tracks()[len(r.tracks())-1]; t.Kind == media.Audio {
		return t
	}
	return nil
}

// errStopReading is returned by an emit function that needs no more samples.
var errStopReading = errors.New("stop reading")

// newSegmentDemuxer returns a reader for the format of s, a playlist's first segment. first is the SDP index of the
// reader's first track. From MPEG-TS, its main track is of the given kind. near is the timestamp of the other
// tracks, which is needed to unwrap that track's 33-bit PTS.
func newSegmentDemuxer(s *downloadedSegment, kind media.Kind, first int, near time.Duration) (segmentDemuxer, error) {
	if _, isTS := tsrtp.Find(s.data); isTS || isPackedAudio(s) {
		return newTSReader(s, kind, first, near)
	}
	init := s.initSection()
	if init == nil {
		return nil, live.BadSourcef(
			"unsupported segment format, want MPEG-TS, fragmented MP4, AAC or MP3: the segment starts with %.8q",
			s.data)
	}
	desc, err := bmff.ReadInit(init)
	if err != nil {
		return nil, live.BadSourcef("%w", err)
	}
	b := &fmp4Reader{init: init, movie: desc, feed: s.feed}
	b.events = []media.Track{media.SparseTrack(media.ID3, 0)} // an MPD must declare tags before the first one arrives
	for i, t := range desc.Tracks {
		b.out = append(b.out, t.NewPacketizer(first+i))
	}
	return b, nil
}

// initSection returns the segment's EXT-X-MAP section, or else the moov box that some packagers put in the segment
// itself. It returns nil if there is neither.
func (s *downloadedSegment) initSection() []byte {
	if s.init != nil {
		return s.init
	}
	return bytes.Clone(bmff.FindMoov(s.data))
}

// An fmp4Reader reads fragmented MP4 segments.
type fmp4Reader struct {
	init  []byte // the init segment of the last segment
	movie *bmff.InitSegment
	out   []*frames.Packetizer

	events   []media.Track // those of emsg boxes
	eventOut frames.Packetizer
	feed     *live.Feed
}

func (b *fmp4Reader) tracks() []*bmff.Track  { return b.movie.Tracks }
func (b *fmp4Reader) further() []media.Track { return b.events }

func (b *fmp4Reader) read(s *downloadedSegment, emit func(*media.Frame) error) error {
	if init := s.initSection(); init != nil && !bytes.Equal(init, b.init) {
		desc, err := bmff.ReadInit(init)
		if err == nil {
			err = sameTracks(b.movie.Tracks, desc.Tracks)
		}
		if err != nil {
			return err
		}
		b.movie, b.init = desc, init
	}
	samples, err := b.movie.Frames(s.data)
	samples = b.withEvents(samples, s.data)
	for i := range samples {
		if err := emit(&samples[i]); err != nil {
			return err
		}
	}
	return err
}

// withEvents inserts the events of a segment among its samples, each before the first sample at or after its time.
func (b *fmp4Reader) withEvents(samples []media.Frame, segment []byte) []media.Frame {
	if len(samples) == 0 {
		return nil
	}
	first := slices.MinFunc(samples, func(x, y media.Frame) int { return cmp.Compare(x.PTS, y.PTS) })
	for _, e := range bmff.Events(segment, first.PTS) {
		t := media.SparseTrack(e.Codec, 0)
		if !slices.Contains(b.events, t) {
			b.events = append(b.events, t)
		}
		at := slices.IndexFunc(samples, func(x media.Frame) bool { return x.Track == 0 && x.PTS >= e.PTS })
		if at < 0 {
			at = len(samples)
		}
		samples = slices.Insert(samples, at,
			media.Frame{Track: len(b.out) + slices.Index(b.events, t), PTS: e.PTS, Data: e.Data})
	}
	return samples
}

func (b *fmp4Reader) write(x *media.Frame, to func(pkt []byte)) {
	if x.Track < len(b.out) {
		b.movie.Tracks[x.Track].WriteFrame(b.out[x.Track], x, to)
	} else if !b.eventOut.WriteSparse(x.Data, 0, 0, to) {
		b.feed.Warn(largeMetadataWarning)
	}
}
