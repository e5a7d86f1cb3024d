package netio

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/udp"
	"weir/splitter/flow"
)

// An RTPSender sends each RTP and RTCP packet of a flow to one address, usually a multicast group. It is a
// flow.Receiver. Set its exported fields before Start.
type RTPSender struct {
	Sent    func(n int)       // counts bytes of media
	Aborted func(cause error) // is called after a panic on a worker; it must not block

	flow *flow.Flow
	to   []trackAddrs // by track

	mu     sync.Mutex
	batch  *DatagramBatch
	reader flow.Reader
	leave  func() // removes it from the fan-out; nil while stopped
	pacing bool   // the start burst is being sent
}

// trackAddrs are the destinations of one track.
type trackAddrs struct{ rtp, rtcp *net.UDPAddr }

// NewRTPSender returns a stopped sender. The first track goes to the port of to, and each further track two ports
// higher.
func NewRTPSender(f *flow.Flow, tracks int, out *RTPSocketPair, to netip.AddrPort) *RTPSender {
	o := &RTPSender{flow: f, batch: NewBatch(out)}
	for i := range tracks {
		port := int(to.Port()) + 2*i
		o.to = append(o.to, trackAddrs{
			&net.UDPAddr{IP: to.Addr().AsSlice(), Port: port}, &net.UDPAddr{IP: to.Addr().AsSlice(), Port: port + 1},
		})
	}
	return o
}

// Start begins sending at a start point. It reports false if the sender is already running; otherwise the caller must
// call Pace.
func (o *RTPSender) Start(at *flow.StartPoint) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.leave != nil {
		return false
	}
	o.reader.Start(at)
	o.leave, o.pacing = o.flow.Join(o), true
	return true
}

// Stop stops sending. The sender can be started again.
func (o *RTPSender) Stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.leave != nil {
		o.leave()
		o.reader.Stop()
		o.leave = nil
	}
}

// SendReports sends one RTCP packet per track, and skips nil entries.
func (o *RTPSender) SendReports(reports [][]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, r := range reports {
		if r != nil {
			o.batch.AddRTCP(r, o.to[i].rtcp, netip.Addr{})
		}
	}
	o.batch.Send()
}

// Pace sends the initial burst of cached packets slowly enough for network switches to buffer it. It returns when the
// sender has reached the live edge or is stopped.
func (o *RTPSender) Pace() {
	tick := time.NewTicker(PaceInterval)
	defer tick.Stop()
	for o.paceOnce() {
		<-tick.C
	}
}

// paceOnce sends the next few packets of the initial burst from the cache, and reports whether more remain.
func (o *RTPSender) paceOnce() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pacing = o.leave != nil && o.send(PacePackets)
	return o.pacing
}

// Flush implements flow.Receiver.
func (o *RTPSender) Flush(flow.DatagramBatch) (left bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.leave != nil && !o.pacing && o.send(MaxFlushPackets)
}

// Abort implements flow.AbortableReceiver.
func (o *RTPSender) Abort(cause error) { o.Aborted(cause) }

// send sends at most n packets, and reports whether more are waiting. o.mu must be held.
func (o *RTPSender) send(n int) (left bool) {
	if !o.reader.Ready() {
		return false
	}
	o.reader.CatchUp()
	defer o.batch.Send()
	for range n {
		pkt, ch, needsRewrite := o.reader.Next()
		if needsRewrite {
			pkt = o.batch.Copy(pkt)
			o.reader.Restamp(pkt)
		}
		switch {
		case pkt == nil:
			return false
		case ch%2 == 1:
			o.batch.AddRTCP(pkt, o.to[ch/2].rtcp, netip.Addr{})
		case len(pkt) > udp.MaxPayload || !rtp.Valid(pkt):
			o.batch.CountTooLong()
		default:
			o.batch.AddRTP(pkt, o.to[ch/2].rtp, netip.Addr{})
			o.Sent(len(pkt))
		}
	}
	return o.reader.More()
}

// Ports returns the destination ports of a track.
func (o *RTPSender) Ports(track int) (rtp, rtcp int) {
	return o.to[track].rtp.Port, o.to[track].rtcp.Port
}
