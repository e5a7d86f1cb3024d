package radio

import (
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames/framestest"
)

// A fedPackager is a packager with the reader that feeds it.
type fedPackager struct {
	*Packager
	*framestest.Reader
}

type titledReader interface {
	Packet() (pkt []byte, track int)
	Title() string
}

type oneTrack struct{ titledReader }

func (oneTrack) Align(ts uint32, _, _ int) uint32 { return ts }

func newFed(src titledReader, sections []sdp.Media, f Format) (*fedPackager, error) {
	p, err := NewPackager(media.Tracks(sections), f, src.Title)
	if err != nil {
		return nil, err
	}
	return &fedPackager{p, framestest.NewReader(oneTrack{src}, p)}, nil
}
