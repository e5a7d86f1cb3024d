package srt

import (
	"weir/proxy/rtp"
	"weir/splitter/internal/format/tsrtp"
)

// An rtpStripper removes the headers from a stream of MPEG-TS in RTP (RFC 2250), which gateways forward as it is. The
// first payloads decide for the whole connection, because a plain stream that is cut within its packets may look like
// RTP by chance.
type rtpStripper struct{ isPlain, isRTP bool }

// strip implements srtconn.Config.Unwrap.
func (s *rtpStripper) strip(payload []byte) []byte {
	if !s.isPlain && !s.isRTP {
		s.isPlain, s.isRTP = startsWithTS(payload), startsWithTS(rtp.Payload(payload))
	}
	if s.isRTP && startsWithTS(rtp.Payload(payload)) {
		return rtp.Payload(payload)
	}
	return payload // if it is not MPEG-TS, the source discards it with a warning
}

func startsWithTS(b []byte) bool { return len(b) >= tsrtp.PacketSize && b[0] == tsrtp.SyncByte }
