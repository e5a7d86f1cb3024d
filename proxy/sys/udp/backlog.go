package udp

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// largeBacklog limits the send backlog of a port that serves many viewers, and smallBacklog that of any other
	// socket, in bytes. One destination host can use at most half of a backlog.
	largeBacklog = 128 << 20
	smallBacklog = 8 << 20
	// maxDelay is how long a datagram may wait in a backlog before it is dropped.
	maxDelay = 2 * time.Second
	// timeSlice is how long the queue of one destination host may use a socket before it yields the socket to waiting
	// queues.
	timeSlice = 20 * time.Millisecond
	// datagramOverhead is the memory charged for each queued datagram besides its bytes.
	datagramOverhead = 128
)

// A sendBacklog holds the datagrams that did not fit in a port's send buffer.
//
// The kernel charges a datagram to its socket until the NIC has sent it. A keyframe for many viewers therefore exceeds
// any send buffer, and the default net.core.wmem_max holds less than two keyframes of 1080p.
//
// Each destination host has its own queue, drained by a goroutine that exists while the queue does. The goroutines
// borrow sockets from a pool and return them at most half full. A host behind a slow link, or one that has stopped
// answering ARP, thus blocks one socket of the pool, and the other hosts use the rest.
type sendBacklog struct {
	limit  int
	v6     bool
	pool   chan *backlogSocket
	hosts  atomic.Int32 // len(queues), for the hot path
	lost   atomic.Int64
	drains sync.WaitGroup

	mu     sync.Mutex
	queues map[netip.Addr]*perHostSendQueue
	bytes  int
	closed bool
}

// A backlogSocket is a socket that drains queues. Its writer is created on first use.
type backlogSocket struct {
	conn syscall.Conn
	socketWriter
}

// A perHostSendQueue is the backlog of one destination host. sendBacklog.mu guards it.
type perHostSendQueue struct {
	host    netip.Addr
	waiting []queuedMessage
	bytes   int // includes the messages that the drain goroutine has taken but not yet sent
}

// A queuedMessage is a copy of a message in a backlog.
type queuedMessage struct {
	message
	bytes   int // charged to the backlog
	expires time.Time
}

func newBacklog(limit int, v6 bool, sockets ...syscall.Conn) *sendBacklog {
	b := &sendBacklog{limit: limit, v6: v6, pool: make(chan *backlogSocket, len(sockets))}
	for _, c := range sockets {
		b.pool <- &backlogSocket{conn: c}
	}
	return b
}

func hostOf(p *message) netip.Addr { return p.to.AddrPort().Addr().Unmap() }

// divert moves each message whose destination host already has a backlog queue to that queue, so that it cannot
// overtake earlier ones. It returns the other messages, which can be sent directly. It reorders msgs.
func (b *sendBacklog) divert(msgs []message) (direct []message) {
	if b.hosts.Load() == 0 {
		return msgs
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	n := 0
	for i := range msgs {
		if q := b.queues[hostOf(&msgs[i])]; q != nil {
			b.push(q, &msgs[i])
			continue
		}
		msgs[n], msgs[i] = msgs[i], msgs[n] // swapped, because each message reuses its bufs
		n++
	}
	return msgs[:n]
}

// add queues copies of msgs.
func (b *sendBacklog) add(msgs []message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return
	}
	if b.queues == nil {
		b.queues = map[netip.Addr]*perHostSendQueue{}
	}
	for i := range msgs {
		host := hostOf(&msgs[i])
		q := b.queues[host]
		if q == nil {
			q = &perHostSendQueue{host: host}
			b.queues[host] = q
			b.hosts.Add(1)
			b.drains.Go(func() { b.drain(q) })
		}
		b.push(q, &msgs[i])
	}
}

// push appends a copy of p to q. It drops p if q would then be larger than the backlog's remaining free space, so that
// long queues leave room for short ones. b.mu must be held.
func (b *sendBacklog) push(q *perHostSendQueue, p *message) {
	size := p.length + len(p.bufs)*datagramOverhead
	if q.bytes+size > b.limit-b.bytes-size {
		b.lost.Add(int64(len(p.bufs)))
		return
	}
	m := queuedMessage{message: *p, bytes: size, expires: time.Now().Add(maxDelay)}
	m.bufs = make([][]byte, len(p.bufs))
	data := make([]byte, 0, p.length)
	for i, pkt := range p.bufs {
		data = append(data, pkt...)
		m.bufs[i] = data[len(data)-len(pkt):]
	}
	q.waiting = append(q.waiting, m)
	q.bytes += size
	b.bytes += size
}

// drain sends q's messages until there are none left.
func (b *sendBacklog) drain(q *perHostSendQueue) {
	for taken := b.take(q); len(taken) > 0; {
		s := <-b.pool
		if s.out == nil {
			s.socketWriter = newWriter(s.conn, b.v6)
		}
		for start := time.Now(); len(taken) > 0 && time.Since(start) < timeSlice; {
			n := s.writeQueued(taken)
			b.release(q, taken[:n])
			b.lost.Add(int64(s.lost))
			s.lost = 0
			s.out.wait()
			if taken = taken[n:]; len(taken) == 0 {
				taken = b.take(q)
			}
		}
		b.pool <- s
	}
}

// writeQueued sends messages until the send buffer is full, and returns how many were sent or have expired.
func (w *socketWriter) writeQueued(queued []queuedMessage) (n int) {
	for now := time.Now(); n < len(queued) && now.After(queued[n].expires); n++ {
		w.lost += len(queued[n].bufs)
	}
	msgs := make([]message, min(len(queued)-n, batchSize))
	for i := range msgs {
		msgs[i] = queued[n+i].message
	}
	rest := w.write(msgs)
	n += len(msgs) - len(rest)
	if len(rest) > 0 {
		queued[n].message = rest[0] // it may have been sent in part
	}
	return n
}

// take removes and returns all messages that wait in q. If there are none, it removes q from the backlog.
func (b *sendBacklog) take(q *perHostSendQueue) []queuedMessage {
	b.mu.Lock()
	defer b.mu.Unlock()
	taken := q.waiting
	if q.waiting = nil; len(taken) == 0 {
		delete(b.queues, q.host)
		b.hosts.Add(-1)
	}
	return taken
}

// release subtracts the sizes of messages that were sent or have expired from the byte counts of q and the backlog, and
// frees the messages.
func (b *sendBacklog) release(q *perHostSendQueue, done []queuedMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range done {
		q.bytes -= done[i].bytes
		b.bytes -= done[i].bytes
	}
	clear(done)
}

// takeLost returns the number of datagrams dropped since the last call.
func (b *sendBacklog) takeLost() int {
	if b.lost.Load() == 0 { // cheaper than Swap, which would make all workers contend for the cache line
		return 0
	}
	return int(b.lost.Swap(0))
}

// close waits for the drain goroutines. The sockets must be closed first.
func (b *sendBacklog) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.drains.Wait()
}
