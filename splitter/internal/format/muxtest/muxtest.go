// Package muxtest gives tests packagers that read RTP packets. Its own tests compare the formats with each other.
package muxtest

import (
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames/framestest"
)

// An MP4 is a packager with the reader that feeds it.
type MP4 struct {
	*mp4.Packager
	*framestest.Reader
	src DatedReader
}

// A DatedReader also knows the capture time of a track's timestamp.
type DatedReader interface {
	framestest.PacketReader
	Date(ts uint32, track int) time.Time
}

// NewMP4 returns a packager for the packets of src.
func NewMP4(src DatedReader, sections []sdp.Media) (*MP4, error) {
	p, err := mp4.NewPackager(media.Tracks(sections))
	if err != nil {
		return nil, err
	}
	return &MP4{p, framestest.NewReader(src, p), src}, nil
}

// Date returns the capture time of a fragment.
func (p *MP4) Date(f *mp4.Fragment) time.Time { return p.DateOf(f.Begins, p.src.Date) }

// A TS is like an MP4, for MPEG-TS.
type TS struct {
	*mpegts.Packager
	*framestest.Reader
}

// NewTS returns a packager for the packets of src.
func NewTS(src framestest.PacketReader, sections []sdp.Media) (*TS, error) {
	p, err := mpegts.NewPackager(media.Tracks(sections))
	if err != nil {
		return nil, err
	}
	return &TS{p, framestest.NewReader(src, p)}, nil
}
