package udp

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/proxy/udp"
	"weir/splitter/internal/fetch"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// A tsSource receives MPEG-TS over UDP, with or without RTP.
type tsSource struct {
	*tsrtp.Packetizer
	conn   *net.UDPConn
	from   netip.Addr // if valid, datagrams of other senders are ignored
	buf    []byte
	probed [][]byte // datagrams read while opening, which Run delivers first

	inRTP       bool
	payloadType uint8 // of the stream, if it is in RTP
	order       rtp.ReorderBuffer
	last        []byte // the previous datagram, to detect duplicates without RTP
	align       tsrtp.PacketAligner
}

var _ live.Source = (*tsSource)(nil)

// maxDatagram is the size of the largest UDP datagram.
const maxDatagram = 64 << 10

// OpenTS implements live.OpenFunc for udp:// and rtp:// URLs. It accepts MPEG-TS with or without RTP at either.
func OpenTS(ctx context.Context, l *proxy.Link, _ live.OpenOptions) (live.Source, error) {
	u := *l.URL
	u.Fragment = ""
	in, err := udp.ParseListenURL(u.String())
	if err != nil {
		return nil, err
	}
	return listenTS(ctx, in)
}

func listenTS(ctx context.Context, in udp.ListenConfig) (live.Source, error) {
	conn, err := in.Listen()
	if err != nil {
		return nil, err
	}
	d := &tsSource{conn: conn, from: in.From, buf: make([]byte, maxDatagram)}
	if err := d.probe(ctx); err != nil {
		conn.Close() //nolint:errcheck // the socket was only read
		return nil, err
	}
	return d, nil
}

// probe reads until it knows whether the stream is MPEG-TS, and whether it is in RTP.
func (d *tsSource) probe(ctx context.Context) error {
	defer d.interruptOn(ctx)()
	probe, size, before := tsrtp.PacketAligner{}, 0, []byte(nil)
	for size < tsrtp.MaxUnaligned {
		b, err := d.read()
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
		before, size = bytes.Clone(b), size+len(b)
		d.probed = append(d.probed, before)
		if probe.Align(b, func([]byte) {}); d.inRTP || probe.IsSynced() {
			d.Packetizer = tsrtp.NewPacketizer(!d.inRTP) // RTP sequence numbers show loss already
			return nil
		}
	}
	return live.BadSourcef("the datagrams are not MPEG-TS: the first starts with % x",
		d.probed[0][:min(len(d.probed[0]), 8)])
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

// interruptOn makes reads fail when ctx is done, until release is called.
func (d *tsSource) interruptOn(ctx context.Context) (release func()) {
	stop := context.AfterFunc(ctx, func() { d.conn.SetReadDeadline(time.Now()) }) //nolint:errcheck
	return func() { stop() }
}

// read returns the next datagram, which is valid until the following read.
func (d *tsSource) read() ([]byte, error) {
	for {
		n, from, err := d.conn.ReadFromUDPAddrPort(d.buf)
		if err != nil || n > 0 && (!d.from.IsValid() || from.Addr().Unmap() == d.from) {
			return d.buf[:n], err
		}
	}
}

// Description implements live.Source.
func (d *tsSource) Description() *sdp.Session { return tsrtp.Description() }

// Run implements live.Source.
func (d *tsSource) Run(ctx context.Context, to live.Sink) error {
	defer d.interruptOn(ctx)()
	now := time.Now()
	for _, b := range d.probed {
		d.receive(b, now, to)
	}
	d.probed = nil
	for d.Err == nil {
		b, err := d.read()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		d.receive(b, time.Now(), to)
	}
	return d.Err
}

// Close implements live.Source. It leaves the multicast group.
func (d *tsSource) Close() { d.conn.Close() } //nolint:errcheck // the socket was only read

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
		to.Lost(lost)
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

func (d *tsSource) Peek(ctx context.Context, show func([]byte) bool) error {
	defer d.interruptOn(ctx)()
	align, enough, size := tsrtp.PacketAligner{}, false, 0
	look := func(b []byte) {
		if size += len(b); d.inRTP {
			b = rtp.Payload(b)
		}
		align.Align(b, func(ts []byte) { enough = show(ts) || enough })
	}
	for _, b := range d.probed {
		look(b)
	}
	for !enough && size < tsrtp.MaxPeek {
		b, err := d.read()
		if err != nil {
			return fetch.PreferTimeout(ctx, err)
		}
		d.probed = append(d.probed, bytes.Clone(b))
		look(b)
	}
	return nil
}
