package hls

import (
	"bytes"
	"errors"
	"time"

	"weir/splitter/frames"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// A container reads the segments of one playlist, each of which goes on where the one before has ended.
type segmentReader interface {
	// tracks are those that are read, pictures first. They stay the same.
	tracks() []*bmff.Track
	// read gives the samples of a segment as they are decoded, until give returns an error, which it returns as well. errTracks says that
	// there are others now, and any other error that the segment is damaged. The last one may be read anew.
	read(s *segment, emit func(*bmff.Sample) error) error
	// write makes packets of the sample that is being given. Its times may have been moved.
	write(x *bmff.Sample, to func(pkt []byte))
}

// errEnough ends what reads a segment.
var errStopReading = errors.New("enough has been read")

// contain finds out how the segments of a playlist are to be read. Their tracks have numbers from first on in the description. Of
// a transport stream one track of a kind is read, and near is the time at which others are.
func newSegmentReader(s *segment, kind string, first int, near time.Duration) (segmentReader, error) {
	if _, isTS := tsrtp.Find(s.data); isTS || isPackedAudio(s) {
		return newTSReader(s, kind, first, near)
	}
	if s.init == nil {
		return nil, live.BadSourcef("the playlist's segments are neither MPEG-TS, fragmented MP4, AAC nor MP3: they begin with %.8q", s.data)
	}
	about, err := bmff.ReadInit(s.init)
	if err != nil {
		return nil, live.BadSourcef("%w", err)
	}
	b := &fmp4Reader{init: s.init, movie: about}
	for i, t := range about.Tracks {
		b.out = append(b.out, t.NewPacketizer(first+i))
	}
	return b, nil
}

// Boxes are segments of fragmented MP4.
type fmp4Reader struct {
	init  []byte // what stood before the last one
	movie *bmff.Init
	out   []*frames.Packetizer
}

func (b *fmp4Reader) tracks() []*bmff.Track { return b.movie.Tracks }

func (b *fmp4Reader) read(s *segment, emit func(*bmff.Sample) error) error {
	if !bytes.Equal(s.init, b.init) {
		about, err := bmff.ReadInit(s.init)
		if err == nil {
			err = sameTracks(b.movie.Tracks, about.Tracks)
		}
		if err != nil {
			return err
		}
		b.movie, b.init = about, s.init
	}
	samples, err := b.movie.Samples(s.data)
	for i := range samples {
		if err := emit(&samples[i]); err != nil {
			return err
		}
	}
	return err
}

func (b *fmp4Reader) write(x *bmff.Sample, to func(pkt []byte)) {
	b.movie.Tracks[x.Track].Packetize(b.out[x.Track], x, to)
}
