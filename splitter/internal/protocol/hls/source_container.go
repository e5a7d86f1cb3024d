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
type container interface {
	// tracks are those that are read, pictures first. They stay the same.
	tracks() []*bmff.Track
	// read gives the samples of a segment as they are decoded, until give returns an error, which it returns as well. errTracks says that
	// there are others now, and any other error that the segment is damaged. The last one may be read anew.
	read(s *segment, give func(*bmff.Sample) error) error
	// write makes packets of the sample that is being given. Its times may have been moved.
	write(x *bmff.Sample, to func(pkt []byte))
}

// errEnough ends what reads a segment.
var errEnough = errors.New("enough has been read")

// contain finds out how the segments of a playlist are to be read. Their tracks have numbers from first on in the description. Of
// a transport stream one track of a kind is read, and near is the time at which others are.
func contain(s *segment, kind string, first int, near time.Duration) (container, error) {
	if _, isTS := tsrtp.Find(s.data); isTS || isSounds(s) {
		return newDemuxed(s, kind, first, near)
	}
	if s.head == nil {
		return nil, live.BadSourcef("the playlist's segments are neither MPEG-TS, fragmented MP4, AAC nor MP3: they begin with %.8q", s.data)
	}
	about, err := bmff.ReadInit(s.head)
	if err != nil {
		return nil, live.BadSourcef("%w", err)
	}
	b := &boxes{head: s.head, about: about}
	for i, t := range about.Tracks {
		b.out = append(b.out, t.NewPacketizer(first+i))
	}
	return b, nil
}

// Boxes are segments of fragmented MP4.
type boxes struct {
	head  []byte // what stood before the last one
	about *bmff.Init
	out   []*frames.Packetizer
}

func (b *boxes) tracks() []*bmff.Track { return b.about.Tracks }

func (b *boxes) read(s *segment, give func(*bmff.Sample) error) error {
	if !bytes.Equal(s.head, b.head) {
		about, err := bmff.ReadInit(s.head)
		if err == nil {
			err = sameTracks(b.about.Tracks, about.Tracks)
		}
		if err != nil {
			return err
		}
		b.about, b.head = about, s.head
	}
	samples, err := b.about.Samples(s.data)
	for i := range samples {
		if err := give(&samples[i]); err != nil {
			return err
		}
	}
	return err
}

func (b *boxes) write(x *bmff.Sample, to func(pkt []byte)) {
	b.about.Tracks[x.Track].Packetize(b.out[x.Track], x, to)
}
