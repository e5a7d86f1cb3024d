package mpegts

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

func newFed(src framestest.PacketReader, sections []sdp.Media) (*fedPackager, error) {
	p, err := NewPackager(media.Tracks(sections))
	if err != nil {
		return nil, err
	}
	return &fedPackager{p, framestest.NewReader(src, p)}, nil
}
