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

// An rtpOutput sends the packets of a feed to one place, each once, whoever is there. To the flow it is one more receiver.
type RTPSender struct {
	Sent    func(n int)       // counts bytes of media
	Aborted func(cause error) // is called after a panic on a worker; it must not block

	flow *flow.Flow
	to   []trackAddrs // by track

	mu     sync.Mutex
	batch  *Batch
	reader flow.Reader
	leave  func() // takes it out of the fan-out; nil while it sends nothing
	pacing bool   // the start burst is being sent
}

// A placeOf is where a track goes.
type trackAddrs struct{ rtp, rtcp *net.UDPAddr }

// newRTPOutput sends nothing before start. The first track goes to an address, each next one two ports on.
func NewRTPSender(f *flow.Flow, tracks int, out *Sockets, to netip.AddrPort) *RTPSender {
	o := &RTPSender{flow: f, batch: NewBatch(out)}
	for i := range tracks {
		port := int(to.Port()) + 2*i
		o.to = append(o.to, trackAddrs{&net.UDPAddr{IP: to.Addr().AsSlice(), Port: port}, &net.UDPAddr{IP: to.Addr().AsSlice(), Port: port + 1}})
	}
	return o
}

// start begins with what an opening has, and reports whether that is news: somebody has to pace it then.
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

// stop sends no more.
func (o *RTPSender) Stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.leave != nil {
		o.leave()
		o.reader.Stop()
		o.leave = nil
	}
}

// tell sends reports, by track.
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

// pace sends the start burst no faster than switches take it. It ends soon after stop.
func (o *RTPSender) Pace() {
	tick := time.NewTicker(PaceInterval)
	defer tick.Stop()
	for o.paceOnce() {
		<-tick.C
	}
}

// paces sends a piece of the start burst, and reports whether there is more.
func (o *RTPSender) paceOnce() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pacing = o.leave != nil && o.send(PacePackets)
	return o.pacing
}

// Flush implements flow.Receiver.
func (o *RTPSender) Flush(flow.Batch) (left bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.leave != nil && !o.pacing && o.send(MaxFlushPackets)
}

// Abort implements flow.Aborter.
func (o *RTPSender) Abort(cause error) { o.Aborted(cause) }

// some sends at most n packets, and reports whether any are left; mu is held.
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
