package netio

import (
	"net"
	"net/netip"
	"sync"

	"weir/splitter/internal/media/flow"
)

// An RTPSender sends each RTP and RTCP packet of a flow to one address, usually a multicast group. It is a
// flow.Receiver. Set its exported fields before Start.
type RTPSender struct {
	Sent    func(n int)       // counts bytes of media
	Aborted func(cause error) // is called after a panic on a worker; it must not block

	flow *flow.Flow
	to   RTPTarget

	mu     sync.Mutex
	batch  *DatagramBatch
	reader flow.Reader
	leave  func() // removes it from the fan-out; nil while stopped
	pacing bool   // the start burst is being sent
}

// NewRTPSender returns a stopped sender. The first track goes to the port of to, and each further track two ports
// higher.
func NewRTPSender(f *flow.Flow, tracks int, out *RTPSocketPair, to netip.AddrPort) *RTPSender {
	o := &RTPSender{flow: f, batch: NewBatch(out)}
	for i := range tracks {
		port := int(to.Port()) + 2*i
		o.to.Tracks = append(o.to.Tracks, TrackAddrs{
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
	o.to.AddReports(o.batch, reports)
	o.batch.Send()
}

// Pace sends the initial burst of cached packets slowly enough for network switches to buffer it. It returns when the
// sender has reached the live edge or is stopped.
func (o *RTPSender) Pace() {
	Pace(nil, func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.pacing = o.leave != nil && o.send(PacePackets)
		return !o.pacing
	})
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
	if bytes, _ := o.to.AddPackets(o.batch, &o.reader, n); bytes > 0 {
		o.Sent(bytes)
	}
	return o.reader.More()
}

// Ports returns the destination ports of a track.
func (o *RTPSender) Ports(track int) (rtp, rtcp int) {
	return o.to.Tracks[track].RTP.Port, o.to.Tracks[track].RTCP.Port
}
