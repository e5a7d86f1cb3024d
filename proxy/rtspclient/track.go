package rtspclient

import (
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// A track is one medium: what it is, where it comes from, what came.
type track struct {
	index         int
	url           string
	media         sdp.Media
	codec         rtp.Codec
	announcedSSRC *uint32
	refused       bool        // by the server, which has the others
	cipher        *srtpCipher // nil: nothing is encrypted but by TLS
	udp           udpPair     // empty where media comes on the RTSP connection
	stats         receiveStats
	reports       reportState
}

// note reads what matters to us out of a compound RTCP packet: sender reports,
// and whether the track's source has just said goodbye.
func (t *track) observeRTCP(pkt []byte, at time.Duration) (bye bool) {
	for p := range rtp.RTCPPackets(pkt) {
		switch p[1] {
		case typeSR:
			t.reports.observeSR(p, at)
		case typeBye:
			if byeNamesSource(p, t.stats.ssrc.Load()) {
				t.stats.bye.Store(true)
				bye = true
			}
		}
	}
	return bye
}

// report appends a receiver report to b.
func (t *track) appendReport(b []byte, ownSSRC uint32, now time.Duration) []byte {
	if t.stats.packets.Load() == 0 {
		return appendReport(b, ownSSRC, nil)
	}
	r := t.reports.nextBlock(&t.stats, now)
	return appendReport(b, ownSSRC, &r)
}
