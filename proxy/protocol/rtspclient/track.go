package rtspclient

import (
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// A track holds the description, transport and statistics of one media track.
type track struct {
	index         int
	url           string
	rootedURL     string // tried if SETUP is refused for url; see rootedControl
	media         sdp.Media
	codec         rtp.Codec
	isVideo       bool
	announcedSSRC *uint32
	refused       bool        // the server refused its SETUP
	cipher        *srtpCipher // nil without SRTP
	udp           udpPair     // unused for interleaved transport
	stats         receiveStats
	reports       receiverReportState
}

// observeRTCP records the sender reports in a compound RTCP packet, and reports whether it has a BYE for the track's
// SSRC.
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

// appendReport appends the track's receiver report to b.
func (t *track) appendReport(b []byte, ownSSRC uint32, now time.Duration) []byte {
	if t.stats.packets.Load() == 0 {
		return appendReport(b, ownSSRC, nil)
	}
	r := t.reports.nextBlock(&t.stats, now)
	return appendReport(b, ownSSRC, &r)
}
