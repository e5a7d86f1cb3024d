package udp

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

// A tsSource receives MPEG-TS over UDP, with or without RTP.
type tsSource struct {
	*tsrtp.Packetizer
	leave   func()
	arrived chan struct{} // capacity 1; signals that early has grown
	ended   chan error    // capacity 1

	mu        sync.Mutex
	to        live.Sink // nil before Run
	early     [][]byte  // datagrams received before Run, which delivers them first
	earlySize int

	inRTP       bool
	payloadType uint8 // of the stream, if it is in RTP
	order       rtp.ReorderBuffer
	last        []byte // the previous datagram, to detect duplicates without RTP
	align       tsrtp.PacketAligner
}

var _ live.Source = (*tsSource)(nil)

// maxEarly is how many bytes of datagrams are kept before Run. Further ones are dropped.
const maxEarly = 2 * tsrtp.MaxPeek

// OpenTS implements live.OpenSourceFunc for udp:// and rtp:// URLs. It accepts MPEG-TS with or without RTP at either.
func OpenTS(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	u := *l.URL
	u.Fragment = ""
	in, err := udp.ParseListenURL(u.String())
	if err != nil {
		return nil, err
	}
	return listenTS(ctx, in, o.Log)
}

func listenTS(ctx context.Context, in udp.ListenConfig, log *zap.Logger) (_ live.Source, err error) {
	d := &tsSource{arrived: make(chan struct{}, 1), ended: make(chan error, 1)}
	if d.leave, err = (&socketSubscriber{receive: d.onDatagram, fail: d.fail, log: log}).subscribe(in); err != nil {
		return nil, err
	}
	if err := d.probe(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (d *tsSource) fail(err error) { proxy.TrySend(d.ended, err) }

func (d *tsSource) onDatagram(b []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.to != nil {
		if d.receive(b, time.Now(), d.to); d.Err != nil {
			d.fail(d.Err)
		}
	} else if d.earlySize < maxEarly {
		d.early, d.earlySize = append(d.early, bytes.Clone(b)), d.earlySize+len(b)
		proxy.Notify(d.arrived)
	}
}

// peek returns datagram i of those received before Run, waiting for it if necessary.
func (d *tsSource) peek(ctx context.Context, i int) ([]byte, error) {
	for {
		d.mu.Lock()
		early := d.early
		d.mu.Unlock()
		if i < len(early) {
			return early[i], nil
		}
		select {
		case <-d.arrived:
		case err := <-d.ended:
			return nil, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// probe reads until it knows whether the stream is MPEG-TS, and whether it is in RTP.
func (d *tsSource) probe(ctx context.Context) error {
	probe, size, before := tsrtp.PacketAligner{}, 0, []byte(nil)
	for i := 0; size < tsrtp.MaxUnaligned; i++ {
		b, err := d.peek(ctx, i)
		if ctx.Err() != nil {
			return fmt.Errorf("no MPEG-TS datagrams received: %w", ctx.Err())
		}
		if err != nil {
			return err
		}
		if rtp.Payload(b) != nil && startsWithTS(rtp.Payload(b)) {
			d.inRTP, d.payloadType = true, b[1]&0x7f
		}
		if !d.inRTP && before != nil && isNextRTP(b, before) {
			return live.BadSourcef(
				"received RTP with payload type %d that is not MPEG-TS; describe it with an SDP file",
				b[1]&0x7f)
		}
		before, size = b, size+len(b)
		if probe.Align(b, func([]byte) {}); d.inRTP || probe.IsSynced() {
			d.Packetizer = tsrtp.NewPacketizer(!d.inRTP) // RTP sequence numbers show loss already
			return nil
		}
	}
	first, _ := d.peek(ctx, 0) // has been received
	return live.BadSourcef("the datagrams are not MPEG-TS: the first starts with % x", first[:min(len(first), 8)])
}

// startsWithTS reports whether b starts with a TS or M2TS packet.
func startsWithTS(b []byte) bool {
	return len(b) >= tsrtp.PacketSize && (b[0] == tsrtp.SyncByte || b[4] == tsrtp.SyncByte && len(b)%192 == 0)
}

// isNextRTP reports whether b is the RTP packet that follows before.
func isNextRTP(b, before []byte) bool {
	return rtp.Payload(b) != nil && rtp.Payload(before) != nil && rtp.SSRC(b) == rtp.SSRC(before) &&
		rtp.Seq(b) == rtp.Seq(before)+1
}

// Features implements live.Source.
func (d *tsSource) Features() live.SourceFeatures {
	return live.SourceFeatures{TS: d}
}

// Description implements live.Source.
func (d *tsSource) Description() *sdp.Session { return tsrtp.Description() }

// Run implements live.Source.
func (d *tsSource) Run(ctx context.Context, to live.Sink) error {
	defer d.Close()
	d.start(to)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-d.ended:
		return err
	}
}

// start delivers the early datagrams to a sink, and makes later ones follow.
func (d *tsSource) start(to live.Sink) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	for _, b := range d.early {
		d.receive(b, now, to)
	}
	d.to, d.early = to, nil
}

// Close implements live.Source. It returns when no more packets are delivered.
func (d *tsSource) Close() { d.leave() }

func (d *tsSource) receive(b []byte, now time.Time, to live.Sink) {
	pack := func(ts []byte) { d.Packetize(ts, now, to) }
	if !d.inRTP {
		if !d.isDuplicate(b) {
			d.align.Align(b, pack)
		}
		return
	}
	if rtp.Payload(b) == nil || b[1]&0x7f != d.payloadType { // FEC packets may arrive at the same port
		return
	}
	if lost := d.order.Push(b, now, func(b []byte) { d.align.Align(rtp.Payload(b), pack) }); lost > 0 {
		to.Lost(lost * max(len(rtp.Payload(b))/tsrtp.PacketSize, 1))
	}
}

// isDuplicate reports whether a datagram repeats the previous one; some networks deliver every datagram twice.
// Datagrams of null packets may legitimately be equal.
func (d *tsSource) isDuplicate(b []byte) bool {
	if bytes.Equal(b, d.last) && !(len(b) >= tsrtp.PacketSize && b[0] == tsrtp.SyncByte &&
		tsrtp.PID(b[len(b)-len(b)%tsrtp.PacketSize-tsrtp.PacketSize:]) == tsrtp.NullPID) {
		return true
	}
	d.last = append(d.last[:0], b...)
	return false
}

// Peek implements tsrtp.TSSource.
func (d *tsSource) Peek(ctx context.Context, show func([]byte) bool) error {
	align, enough := tsrtp.PacketAligner{}, false
	for i, size := 0, 0; !enough && size < tsrtp.MaxPeek; i++ {
		b, err := d.peek(ctx, i)
		if err != nil {
			return fetch.PreferTimeout(ctx, err)
		}
		if size += len(b); d.inRTP {
			b = rtp.Payload(b)
		}
		align.Align(b, func(ts []byte) { enough = show(ts) || enough })
	}
	return nil
}
