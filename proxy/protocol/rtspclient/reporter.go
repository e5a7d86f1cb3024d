package rtspclient

import (
	"math/rand/v2"
	"time"

	"weir/proxy/format/rtp"
)

// ReportInterval is how often a receiver sends its reports.
const ReportInterval = reportInterval

// A Reporter makes the RTCP receiver reports of a Client for a track that arrives in another way, such as from a
// publisher. Its methods may run at the same time, but each on only one goroutine.
type Reporter struct {
	track track
	ssrc  uint32
	start time.Time
}

// NewReporter returns a reporter with a random SSRC.
func NewReporter() *Reporter { return &Reporter{ssrc: rand.Uint32(), start: time.Now()} }

// ObserveRTP counts an RTP packet, unless it is invalid.
func (r *Reporter) ObserveRTP(pkt []byte) {
	if rtp.Valid(pkt) {
		r.track.stats.observe(pkt, 0)
	}
}

// ObserveRTCP records the sender reports in a compound RTCP packet.
func (r *Reporter) ObserveRTCP(pkt []byte) { r.track.observeRTCP(pkt, time.Since(r.start)) }

// AppendReport appends the next receiver report to b.
func (r *Reporter) AppendReport(b []byte) []byte {
	return r.track.appendReport(b, r.ssrc, time.Since(r.start))
}
