package mpegts

import (
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/standalone"
	"weir/splitter/internal/media"
)

// A PacketReader provides the RTP packets of a flow and the sync between its tracks.
type PacketReader interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet. The packet is valid until
	// the next call.
	Packet() (pkt []byte, track int)
	// Align converts a timestamp of track from to the timestamp of track to for the same instant.
	Align(ts uint32, from, to int) uint32
}

// New returns a packager that reads RTP packets by itself. Only such a packager has Work and TrackErrors.
func New(src PacketReader, sections []sdp.Media) (*Packager, error) {
	p, err := NewPackager(media.Tracks(sections))
	if err == nil {
		p.reader = standalone.NewReader(src, p)
	}
	return p, err
}

// Work packages up to about limit bytes of packets from the source, and reports whether more may be waiting.
func (p *Packager) Work(limit int) (more bool) { return p.reader.Work(limit) }

// TrackErrors says why tracks of the output yield no frames. The errors name the codec. It is safe for concurrent use.
func (p *Packager) TrackErrors() []error { return p.reader.Errors() }
