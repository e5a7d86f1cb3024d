package cliptest

import (
	"bytes"

	"weir/proxy/format/sdp"
)

// A DemuxSink collects the output of the MPEG-TS demuxer into a Clip. It implements mpegts.Sink.
type DemuxSink struct {
	Clip
	Lives int // calls of Begin: one more after each discontinuity
}

// Begin implements mpegts.Sink.
func (d *DemuxSink) Begin(s *sdp.Session, at []uint32) {
	d.Lives++
	if d.Lives == 1 {
		d.Media, d.First = s.Media, at
	}
}

// Packet implements mpegts.Sink. Use Clip.Packet to read the recording.
func (d *DemuxSink) Packet(track int, pkt []byte) {
	d.Packets = append(d.Packets, Packet{Track: track, Raw: bytes.Clone(pkt)})
}
