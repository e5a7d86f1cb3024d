package mp4

import (
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/standalone"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A PacketReader provides the RTP packets of a flow and the sync between its tracks.
type PacketReader interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet. The packet is valid until
	// the next call.
	Packet() (pkt []byte, track int)
	// Align converts a timestamp of track from to the timestamp of track to for the same instant.
	Align(ts uint32, from, to int) uint32
	// Date returns the capture time of a track's timestamp, by the flow's clock.
	Date(ts uint32, track int) time.Time
}

// New returns a packager that reads RTP packets by itself. Only such a packager has Work, Date and TrackErrors.
func New(src PacketReader, sections []sdp.Media) (*Packager, error) {
	p, err := NewPackager(media.Tracks(sections))
	if err == nil {
		p.src, p.reader = src, standalone.NewReader(src, p)
	}
	return p, err
}

// Work packages up to about limit bytes of packets from the source, and reports whether more may be waiting.
func (p *Packager) Work(limit int) (more bool) { return p.reader.Work(limit) }

// Date returns the capture time of a fragment's video frame, or of its audio if there is no video.
func (p *Packager) Date(f *Fragment) time.Time {
	l := &p.reader.Timeline
	return p.src.Date(l.Last, p.reader.Lead.ID).Add(f.Begins - p.shift - p.duration(l.At))
}

// TrackErrors says why video or audio is missing from the output, with at most one error for each. The errors name the
// codec. It is safe for concurrent use.
func (p *Packager) TrackErrors() []error {
	t := p.omitted
	if t == nil {
		return p.reader.Errors()
	}
	unsupported := codec.NewTrackError(string(t.Kind), string(t.Codec), codec.ErrUnsupported)
	if t.Kind == media.Video {
		return append([]error{unsupported}, p.reader.Errors()...)
	}
	return append(p.reader.Errors(), unsupported)
}
