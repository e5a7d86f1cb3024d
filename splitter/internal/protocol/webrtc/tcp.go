package webrtc

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"sync"
	"time"

	"weir/proxy"
)

// maxTCPQueue is how many bytes may wait for a TCP connection. Further packets are dropped, as on a congested UDP path.
const maxTCPQueue = 512 << 10

// A tcpLink is a connection of ICE-TCP (RFC 6544), on which each packet follows its length (RFC 4571).
type tcpLink struct {
	sessions []*session // the one that the first check was for; only the reader uses it
	wake     chan struct{}

	mu    sync.Mutex
	queue []byte
}

// ServeConn implements proxy.ProtocolServer. The first packet must be a valid connectivity check.
func (s *Server) ServeConn(ctx context.Context, c *proxy.ClientConn) {
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	from := link{remote: c.Client.Addr, tcp: &tcpLink{wake: make(chan struct{}, 1)}}
	r, buf := bufio.NewReader(c), make([]byte, maxDatagram)
	first, err := readFrame(r, buf)
	if err != nil {
		return
	}
	session := s.dispatch(first, from)
	if session == nil {
		return
	}
	from.tcp.sessions = append(from.tcp.sessions, session)
	writer.Go(func() {
		defer c.Close()
		from.tcp.run(ctx, c, session.done, s.cfg.WriteTimeout)
	})
	for c.SetReadDeadline(time.Now().Add(2*consentTimeout)) == nil {
		pkt, err := readFrame(r, buf)
		if err != nil {
			return
		}
		s.dispatch(pkt, from)
	}
}

// readFrame reads one packet into buf.
func readFrame(r io.Reader, buf []byte) ([]byte, error) {
	if _, err := io.ReadFull(r, buf[:2]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint16(buf))
	if n > len(buf) {
		return nil, io.ErrShortBuffer
	}
	_, err := io.ReadFull(r, buf[:n])
	return buf[:n], err
}

// write queues a copy of pkt. It does not block.
func (l *tcpLink) write(pkt []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue)+len(pkt) <= maxTCPQueue {
		l.queue = append(binary.BigEndian.AppendUint16(l.queue, uint16(len(pkt))), pkt...)
		proxy.Notify(l.wake)
	}
}

// run writes the queue to c, until that fails, ctx is done, or the session has ended and its last packets are written.
func (l *tcpLink) run(ctx context.Context, c *proxy.ClientConn, ended <-chan struct{}, timeout time.Duration) {
	var out []byte
	for isLast := false; !isLast; {
		select {
		case <-ctx.Done():
			return
		case <-ended:
			isLast = true
		case <-l.wake:
		}
		l.mu.Lock()
		out, l.queue = l.queue, out[:0]
		l.mu.Unlock()
		c.SetWriteDeadline(time.Now().Add(timeout)) //nolint:errcheck // the write fails too
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}
