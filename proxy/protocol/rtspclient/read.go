package rtspclient

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
)

// readLoop reads from the connection until it ends.
func (c *Client) readLoop() {
	select {
	case c.conn.reading <- struct{}{}: // never released, because Run is the last reader
	case <-c.conn.dead:
		return
	}
	isEdge := c.Header().Get("Server") == "Weir" // it sends each frame in one write; polling would cost a tenth more
	var err error
	if c.opts.BatchReads && c.opts.Transport == "tcp" && !isEdge {
		err = c.conn.input.Serve(c.conn.br, messageHandler{c})
	}
	for err == nil {
		err = c.readMessage()
	}
	c.conn.fail(fmt.Errorf("connection ended: %w", err))
}

// A messageHandler is the tcp.MessageHandler of a client.
type messageHandler struct{ *Client }

func (h messageHandler) HandleMessage() error { return h.readMessage() }
func (messageHandler) EndBatch()              {}

// readMessage reads and handles one interleaved frame, response or request.
func (c *Client) readMessage() error {
	b, err := c.conn.br.Peek(1)
	if err != nil {
		return err
	}
	if b[0] == '$' {
		done, err := c.readFrame()
		if err != nil {
			return fmt.Errorf("in a frame: %w", noEOF(err))
		}
		if done {
			return nil
		}
	}
	msg, err := c.conn.msgs.Next()
	if err != nil {
		return err
	}
	switch m := msg.(type) {
	case *wire.Frame:
		c.handleFrame(m.Channel, m.Payload)
	case *wire.Response:
		c.deliver(m)
	case *wire.Request:
		return c.handleRequest(m)
	}
	return nil
}

// readFrame handles an interleaved frame in place in the read buffer, which avoids wire.Reader's copy. It returns false
// if the frame is larger than the buffer.
func (c *Client) readFrame() (done bool, err error) {
	head, err := c.conn.br.Peek(4)
	if err != nil {
		return false, err
	}
	n := 4 + int(head[2])<<8 + int(head[3])
	if n > c.conn.br.Size() {
		return false, nil
	}
	b, err := c.conn.br.Peek(n)
	if err != nil {
		return false, err
	}
	c.handleFrame(b[1], b[4:])
	_, err = c.conn.br.Discard(n)
	return true, err
}

// handleFrame dispatches an interleaved frame by its channel. It drops frames on unknown channels.
func (c *Client) handleFrame(channel byte, pkt []byte) {
	r := c.route[channel]
	if r == 0 {
		return
	}
	t := c.tracks[(r-1)/2]
	if r%2 == 1 {
		c.conn.input.NoteMedia()
		if rtp.Valid(pkt) && rtp.Marker(pkt) && t.isVideo {
			c.conn.input.EndFrame(rtp.Duration(int64(rtp.Timestamp(pkt)), 90000))
		}
		c.handleRTP(t, pkt)
		return
	}
	c.handleRTCP(t, pkt)
}

// handleRTP handles an RTP packet. Only the track's reader goroutine may call it.
func (c *Client) handleRTP(t *track, pkt []byte) {
	if t.cipher != nil {
		pkt = t.cipher.decryptRTP(pkt)
	}
	if !rtp.Valid(pkt) {
		return
	}
	t.stats.observe(pkt, c.progress.plays.Load())
	if c.progress.firstKey.Load() == 0 {
		now := int64(time.Since(c.start))
		c.progress.firstPacket.CompareAndSwap(0, now)
		if !c.detectsKeyframes || t.codec.IsRandomAccess(rtp.Payload(pkt)) || t.codec.IsIntra(rtp.Payload(pkt)) {
			c.progress.firstKey.CompareAndSwap(0, now)
		}
	}
	if c.opts.OnPacket != nil {
		c.opts.OnPacket(t.index, pkt)
	}
}

// handleRTCP handles a compound RTCP packet.
func (c *Client) handleRTCP(t *track, pkt []byte) {
	if t.cipher != nil {
		pkt = t.cipher.decryptRTCP(pkt)
	}
	if t.observeRTCP(pkt, time.Since(c.start)) {
		c.checkBye()
	}
	if c.opts.OnRTCP != nil {
		c.opts.OnRTCP(t.index, pkt)
	}
}

func (c *Client) checkBye() {
	if c.allSentBye() {
		proxy.Notify(c.allBye)
	}
}

// allSentBye reports whether every track that has received packets has also received an RTCP BYE.
func (c *Client) allSentBye() (all bool) {
	for _, t := range c.tracks {
		if t.stats.packets.Load() > 0 {
			if all = t.stats.bye.Load(); !all {
				return false
			}
		}
	}
	return all
}

// readUDP reads from one socket until it is closed.
func (c *Client) readUDP(t *track, sock *net.UDPConn, size int, handle func(*track, []byte)) {
	buf := make([]byte, size)
	for {
		if err := t.readDatagram(sock, buf, handle); err != nil {
			c.conn.fail(fmt.Errorf("read UDP: %w", err))
			return
		}
	}
}

// readDatagram reads one datagram, and handles it if it comes from the server's address. The source port is not
// checked, because a NAT may change it.
func (t *track) readDatagram(sock *net.UDPConn, buf []byte, handle func(*track, []byte)) error {
	n, from, err := sock.ReadFromUDPAddrPort(buf)
	if err != nil {
		return err
	}
	if a := from.Addr().Unmap(); a == t.udp.peer || a == t.udp.source {
		handle(t, buf[:n])
	}
	return nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
