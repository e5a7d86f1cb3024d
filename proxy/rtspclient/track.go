package rtspclient

import (
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// A track is one medium: what it is, where it comes from, what came.
type track struct {
	index     int
	url       string
	media     sdp.Media
	codec     rtp.Codec
	announced *uint32
	refused   bool    // by the server, which has the others
	cipher    *cipher // nil: nothing is encrypted but by TLS
	udp       udpPair // empty where media comes on the RTSP connection
	came      arrivals
	reports   reporter
}

// note reads what matters to us out of a compound RTCP packet: sender reports,
// and whether the track's source has just said goodbye.
func (t *track) note(pkt []byte, at time.Duration) (bye bool) {
	for p := range rtp.RTCPPackets(pkt) {
		switch p[1] {
		case typeSR:
			t.reports.hear(p, at)
		case typeBye:
			if names(p, t.came.ssrc.Load()) {
				t.came.bye.Store(true)
				bye = true
			}
		}
	}
	return bye
}

// report appends a receiver report to b.
func (t *track) report(b []byte, ours uint32, now time.Duration) []byte {
	if t.came.packets.Load() == 0 {
		return appendReport(b, ours, nil)
	}
	r := t.reports.on(&t.came, now)
	return appendReport(b, ours, &r)
}
