package cliptest

import (
	"bytes"

	"weir/proxy/sdp"
)

// A DemuxSink collects the output of the MPEG-TS demuxer into a Clip. It implements mpegts.Sink.
type DemuxSink struct {
	Clip
	Lives int // calls of Begin: one more after each discontinuity
}

// Begin implements mpegts.Sink.
func (r *DemuxSink) Begin(s *sdp.Session, at []uint32) {
	r.Lives++
	if r.Lives == 1 {
		r.Media, r.First = s.Media, at
	}
}

// Packet implements mpegts.Sink. Use Clip.Packet to read the recording.
func (r *DemuxSink) Packet(track int, pkt []byte) {
	r.Packets = append(r.Packets, Packet{Track: track, Raw: bytes.Clone(pkt)})
}
