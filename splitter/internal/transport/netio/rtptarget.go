package netio

import (
	"net"
	"net/netip"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/media/flow"
)

// An RTPTarget is where the RTP and RTCP packets of a flow are sent over UDP.
type RTPTarget struct {
	From   netip.Addr // the source address; zero leaves it to the kernel
	Tracks []TrackAddrs
}

// TrackAddrs are the destinations of one track. They are nil if the track is not sent.
type TrackAddrs struct{ RTP, RTCP *net.UDPAddr }

// AddReports adds one RTCP packet per track to b, and skips nil entries.
func (t *RTPTarget) AddReports(b *DatagramBatch, reports [][]byte) {
	for i, r := range reports {
		if to := t.Tracks[i].RTCP; to != nil && r != nil {
			b.AddRTCP(r, to, t.From)
		}
	}
}

// AddPackets adds at most n packets of r to b, and returns the bytes of RTP and of RTCP among them. r must be ready.
func (t *RTPTarget) AddPackets(b *DatagramBatch, r *flow.Reader, n int) (rtpBytes, rtcpBytes int) {
	for n > 0 {
		pkt, ch, needsRewrite := r.Next()
		if pkt == nil {
			break
		}
		to := t.Tracks[ch/2]
		if to.RTP == nil {
			continue
		}
		n--
		if needsRewrite {
			pkt = b.Copy(pkt)
			r.Restamp(pkt)
		}
		switch {
		case ch%2 == 1:
			b.AddRTCP(pkt, to.RTCP, t.From)
			rtcpBytes += len(pkt)
		case len(pkt) > udp.MaxPayload || !rtp.Valid(pkt):
			b.CountTooLong()
		default:
			b.AddRTP(pkt, to.RTP, t.From)
			rtpBytes += len(pkt)
		}
	}
	return rtpBytes, rtcpBytes
}

// Pace calls send once per PaceInterval until it reports that it is done. When stop is closed, Pace no longer waits,
// and send must report that.
func Pace(stop <-chan struct{}, send func() (done bool)) {
	tick := time.NewTicker(PaceInterval)
	defer tick.Stop()
	for !send() {
		select {
		case <-stop:
		case <-tick.C:
		}
	}
}
