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
type sender interface {
	// packet returns a copy of a packet, which leaves with send.
	packet(track int, pkt []byte) (own []byte)
	report(track int, pkt []byte)
	send() error
	// taken waits until the viewer takes more.
	taken(ctx context.Context) error
}

func (v *filmViewer) newSender() sender {
	if !v.udp {
		w := &interleaved{c: v.conn, channels: make([]int, len(v.film.Media()))}
		for _, t := range v.tracks {
			w.channels[t.Number] = t.Channel
		}
		return w
	}
	w := &datagrams{c: v.conn, rtp: make([]*net.UDPAddr, len(v.film.Media())), rtcp: make([]*net.UDPAddr, len(v.film.Media()))}
	w.from = v.conn.DialedAddr()
	for _, t := range v.tracks {
		w.rtp[t.Number], w.rtcp[t.Number] = t.RTP, t.RTCP
	}
	return w
}

// interleaved is the viewer's own connection (RFC 2326 §10.12).
type interleaved struct {
	c        *conn
	channels []int // by track
	lent     *[]byte
}

func (w *interleaved) packet(track int, pkt []byte) []byte { return w.frame(w.channels[track], pkt) }

func (w *interleaved) report(track int, pkt []byte) { w.frame(w.channels[track]+1, pkt) }

func (w *interleaved) frame(channel int, pkt []byte) []byte {
	if w.lent == nil {
		w.lent = w.c.s.scratch.Get().(*[]byte)
		*w.lent = (*w.lent)[:0]
	}
	b := append(*w.lent, '$', byte(channel), byte(len(pkt)>>8), byte(len(pkt)))
	*w.lent = append(b, pkt...)
	return (*w.lent)[len(b):]
}

func (w *interleaved) send() error {
	b := w.lent
	w.lent = nil
	return w.c.hand(b)
}

func (w *interleaved) taken(ctx context.Context) error {
	for !w.c.told() {
		if !proxy.Sleep(ctx, netio.PaceInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// hand takes what was lent by the splitter, to be written behind whole packets.
func (c *conn) hand(b *[]byte) error {
	if b == nil {
		return nil
	}
	c.mu.Lock()
	err := c.dead
	switch {
	case err != nil:
		c.s.scratch.Put(b)
	case c.out == nil:
		c.out, c.lent = *b, b
	default: // an answer came between
		c.out = append(c.out, *b...)
		c.s.scratch.Put(b)
	}
	c.mu.Unlock()
	c.kick()
	return err
}

// datagrams go to the viewer's ports.
type datagrams struct {
	c         *conn
	rtp, rtcp []*net.UDPAddr // by track
	from      netip.Addr
	b         *netio.Batch
	n         int // packets since taken
}

func (w *datagrams) packet(track int, pkt []byte) []byte {
	own := w.copy(pkt)
	w.b.AddRTP(own, w.rtp[track], w.from)
	w.n++
	w.c.Sent(len(own))
	return own
}

func (w *datagrams) report(track int, pkt []byte) {
	own := w.copy(pkt)
	w.b.AddRTCP(own, w.rtcp[track], w.from)
}

func (w *datagrams) copy(pkt []byte) []byte {
	if w.b == nil {
		w.b = w.c.s.batches.Get().(*netio.Batch)
	}
	return w.b.Copy(pkt)
}

func (w *datagrams) send() error {
	if w.b != nil {
		w.b.Send()
		w.c.s.batches.Put(w.b)
		w.b = nil
	}
	return nil
}

// taken goes by the pace of start bursts: nobody says what has come.
func (w *datagrams) taken(ctx context.Context) error {
	n := w.n
	if w.n = 0; n >= playout.MaxBurst && !proxy.Sleep(ctx, netio.PaceInterval) {
		return ctx.Err()
	}
	return nil
}
