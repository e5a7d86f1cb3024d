package rtsp

import (
	"context"
	"net"
	"net/netip"

	"weir/proxy"
	"weir/splitter/internal/netio"
	"weir/splitter/internal/vod/playout"
)

// A sender is how packets go to one viewer.
type packetSender interface {
	// packet returns a copy of a packet, which leaves with send.
	packet(track int, pkt []byte) (own []byte)
	report(track int, pkt []byte)
	send() error
	// taken waits until the viewer takes more.
	waitWritable(ctx context.Context) error
}

func (v *vodSession) newSender() packetSender {
	if !v.udp {
		w := &interleavedSender{c: v.conn, channels: make([]int, len(v.stream.Media()))}
		for _, t := range v.tracks {
			w.channels[t.Number] = t.Channel
		}
		return w
	}
	w := &udpSender{c: v.conn, rtp: make([]*net.UDPAddr, len(v.stream.Media())), rtcp: make([]*net.UDPAddr, len(v.stream.Media()))}
	w.from = v.conn.DialedAddr()
	for _, t := range v.tracks {
		w.rtp[t.Number], w.rtcp[t.Number] = t.RTP, t.RTCP
	}
	return w
}

// interleaved is the viewer's own connection (RFC 2326 §10.12).
type interleavedSender struct {
	c        *conn
	channels []int // by track
	buf      *[]byte
}

func (w *interleavedSender) packet(track int, pkt []byte) []byte {
	return w.frame(w.channels[track], pkt)
}

func (w *interleavedSender) report(track int, pkt []byte) { w.frame(w.channels[track]+1, pkt) }

func (w *interleavedSender) frame(channel int, pkt []byte) []byte {
	if w.buf == nil {
		w.buf = w.c.s.scratch.Get().(*[]byte)
		*w.buf = (*w.buf)[:0]
	}
	b := append(*w.buf, '$', byte(channel), byte(len(pkt)>>8), byte(len(pkt)))
	*w.buf = append(b, pkt...)
	return (*w.buf)[len(b):]
}

func (w *interleavedSender) send() error {
	b := w.buf
	w.buf = nil
	return w.c.queueBuffer(b)
}

func (w *interleavedSender) waitWritable(ctx context.Context) error {
	for !w.c.isDrained() {
		if !proxy.Sleep(ctx, netio.PaceInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// hand takes what was lent by the splitter, to be written behind whole packets.
func (c *conn) queueBuffer(b *[]byte) error {
	if b == nil {
		return nil
	}
	c.mu.Lock()
	err := c.err
	switch {
	case err != nil:
		c.s.scratch.Put(b)
	case c.out == nil:
		c.out, c.pooled = *b, b
	default: // an answer came between
		c.out = append(c.out, *b...)
		c.s.scratch.Put(b)
	}
	c.mu.Unlock()
	c.flush()
	return err
}

// datagrams go to the viewer's ports.
type udpSender struct {
	c         *conn
	rtp, rtcp []*net.UDPAddr // by track
	from      netip.Addr
	b         *netio.Batch
	n         int // packets since taken
}

func (w *udpSender) packet(track int, pkt []byte) []byte {
	own := w.copy(pkt)
	w.b.AddRTP(own, w.rtp[track], w.from)
	w.n++
	w.c.Sent(len(own))
	return own
}

func (w *udpSender) report(track int, pkt []byte) {
	own := w.copy(pkt)
	w.b.AddRTCP(own, w.rtcp[track], w.from)
}

func (w *udpSender) copy(pkt []byte) []byte {
	if w.b == nil {
		w.b = w.c.s.batches.Get().(*netio.Batch)
	}
	return w.b.Copy(pkt)
}

func (w *udpSender) send() error {
	if w.b != nil {
		w.b.Send()
		w.c.s.batches.Put(w.b)
		w.b = nil
	}
	return nil
}

// taken goes by the pace of start bursts: nobody says what has come.
func (w *udpSender) waitWritable(ctx context.Context) error {
	n := w.n
	if w.n = 0; n >= playout.MaxBurst && !proxy.Sleep(ctx, netio.PaceInterval) {
		return ctx.Err()
	}
	return nil
}
