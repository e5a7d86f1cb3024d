package rtsp

import (
	"context"
	"net"
	"net/netip"

	"weir/proxy"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/vod/playout"
)

// A packetSender sends the packets of an on-demand playback to one viewer.
type packetSender interface {
	// packet queues a copy of pkt and returns it, so that the caller can rewrite its header before send.
	packet(track int, pkt []byte) (own []byte)
	report(track int, pkt []byte)
	send() error
	// waitWritable blocks until more packets may be sent.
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
	w := &udpSender{
		c: v.conn, rtp: make([]*net.UDPAddr, len(v.stream.Media())), rtcp: make([]*net.UDPAddr, len(v.stream.Media())),
	}
	w.from = v.conn.DialedAddr()
	for _, t := range v.tracks {
		w.rtp[t.Number], w.rtcp[t.Number] = t.RTP, t.RTCP
	}
	return w
}

// An interleavedSender sends on the RTSP connection (RFC 2326 §10.12).
type interleavedSender struct {
	c        *connWriter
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

// queueBuffer queues a pooled buffer of interleaved frames, and takes ownership of it.
func (c *connWriter) queueBuffer(b *[]byte) error {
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
	default: // a response was queued in between
		c.out = append(c.out, *b...)
		c.s.scratch.Put(b)
	}
	c.mu.Unlock()
	c.flush()
	return err
}

// A udpSender sends to the viewer's UDP ports.
type udpSender struct {
	c         *connWriter
	rtp, rtcp []*net.UDPAddr // by track
	from      netip.Addr
	b         *netio.DatagramBatch
	n         int // packets since waitWritable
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
		w.b = w.c.s.batches.Get().(*netio.DatagramBatch)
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

// waitWritable sleeps for netio.PaceInterval after a full burst of packets, since UDP has no flow control.
func (w *udpSender) waitWritable(ctx context.Context) error {
	n := w.n
	if w.n = 0; n >= playout.MaxBurst && !proxy.Sleep(ctx, netio.PaceInterval) {
		return ctx.Err()
	}
	return nil
}
