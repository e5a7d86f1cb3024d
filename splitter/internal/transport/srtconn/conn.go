// Package srtconn implements SRT connections in live mode (draft-sharabayko-srt-01), as a listener and as a caller. A
// connection carries bytes in one direction. Section numbers refer to that draft.
//
// The wire format, the cookies and the encryption are those of github.com/datarhei/gosrt. Its listener, caller and
// connection are replaced, because of four defects:
//
//   - It opens its own socket, so an upgrade cannot pass the port on. Its connection type is unexported, and so cannot
//     be put on another socket.
//   - Its listener ignores a repeated conclusion, so one lost response fails the caller.
//   - Its receiver delivers by the sender's timestamps, but does not follow the sender's clock. At 50 ppm, that adds
//     4 s of delay a day, or leaves no time for retransmissions after 40 minutes.
//   - A write of more than 1,024 packets returns EOF, and one keyframe can be that large.
//
// Only the last could be worked around from outside. Rendezvous, file mode, packet filters, bonding, AES-GCM and the
// handshake of SRT before 1.3 are not supported.
//
// The lock order is Request.mu or caller.mu, then Listener.mu or Conn.mu, then that of the Socket or the
// scheduler.
package srtconn

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/datarhei/gosrt/circular"
	"github.com/datarhei/gosrt/packet"
	"go.uber.org/zap"

	"weir/proxy"
)

const (
	// tickInterval is how often a connection acknowledges (§4.8.1), or sends a share of its queue.
	tickInterval      = 10 * time.Millisecond
	keepAliveInterval = time.Second

	// A connection ends when its peer has been silent for minIdleTimeout, or for idleMargin beyond the latency.
	minIdleTimeout = 5 * time.Second
	idleMargin     = 2 * time.Second

	// window is the most packets that either side holds for retransmissions.
	window = 16384
	// maxBuffered bounds the bytes that wait for Receive, or that Send has queued.
	maxBuffered = 16 << 20
	headerSize  = 16
)

// The errors with which a connection ends, besides net.ErrClosed.
var (
	ErrShutdown = errors.New("the peer closed the SRT connection")
	ErrIdle     = errors.New("the SRT peer has sent nothing")
)

// Config configures one side of a connection.
type Config struct {
	IsSender bool
	// Latency is how long the receiver delays packets, and so how long a repair may take. The larger value of the two
	// sides applies.
	Latency time.Duration
	// IsImmediate makes a receiver deliver packets as soon as they are in order. It then pauses at each gap.
	IsImmediate bool
	// Unwrap returns the part of a payload that a receiver delivers. It is called in order, and may be nil.
	Unwrap func(payload []byte) []byte
	// WriteTimeout is how long the peer's buffer may stay full.
	WriteTimeout time.Duration
	// KeyLifetime is how many packets a sender encrypts with one key. 0 means 2^24 (§6.1.6).
	KeyLifetime int
	Log         *zap.Logger // for panics; may be nil

	scheduler *scheduler // of the listener; nil for a caller
}

// Stats describes a connection. The counters are of data packets.
type Stats struct {
	Latency, RTT time.Duration
	KeyBits      int // of AES; 0 without encryption

	Packets       uint64 // each counts once
	Lost          uint64 // found missing by the receiver
	Retransmitted uint64
	Dropped       uint64 // given up as too late

	LastArrival time.Time // of a new packet at a receiver
	Problem     error     // the latest of those that OnProblem reports, or nil
}

// A half is the sending or the receiving state of a Conn. Its methods are called with Conn.mu held.
type half interface {
	handle(p packet.Packet, now time.Time)
	// tick does what is due, and returns when more will be, or zero if nothing is planned.
	tick(now time.Time) (next time.Time)
}

// A Conn is an established connection. It has no goroutine: the reader of its socket and a scheduler drive it. It
// ticks only for what is due, so an idle connection wakes once a second.
type Conn struct {
	cfg     Config
	socket  Socket
	peer    peer
	start   time.Time     // the origin of its timestamps
	done    chan struct{} // closed when err is set
	wake    chan struct{} // capacity 1; wakes Receive, Send or Flush
	release func()        // called by Close; may be nil

	mu        sync.Mutex
	err       error
	half      half
	keys      *keyring // nil without encryption
	stats     Stats
	rtt       rttEstimate
	problems  problemLog
	tickAt    time.Time // of the next tick
	lastSent  time.Time
	lastHeard time.Time // later than the peer's last packet if this process has been paused since
}

// A peer is what the handshake has told about the other side.
type peer struct {
	Route
	id       uint32 // its socket ID
	firstSeq uint32 // of both directions
	latency  time.Duration
	mtu      int
	window   int

	// These are from its flags (§3.2.1.1.1).
	hasTSBPD    bool // it stamps packets for timed delivery, or delivers by their timestamps
	canDrop     bool // as a receiver, it gives up packets that are too late
	repeatsNAKs bool // as a receiver, it reports a loss more than once
}

func newConn(s Socket, p peer, keys *keyring, cfg Config, start time.Time) *Conn {
	if cfg.scheduler == nil {
		cfg.scheduler = new(scheduler)
	}
	c := &Conn{
		cfg: cfg, socket: s, peer: p, start: start, done: make(chan struct{}), wake: make(chan struct{}, 1),
		keys: keys, stats: Stats{Latency: p.latency}, rtt: newRTTEstimate(),
	}
	if cfg.IsSender {
		c.half = newSender(c)
	} else {
		c.half = newReceiver(c)
	}
	if keys != nil {
		c.stats.KeyBits = 8 * keys.size
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.lastSent, c.lastHeard, c.tickAt = now, now, now.Add(keepAliveInterval)
	c.cfg.scheduler.set(c, c.tickAt)
	return c
}

// RemoteAddr returns the address of the peer.
func (c *Conn) RemoteAddr() netip.AddrPort { return c.peer.Remote }

// Stats returns the figures so far.
func (c *Conn) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.RTT = c.rtt.mean
	return s
}

// Done is closed when the connection has ended.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns why the connection has ended, or nil.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close notifies the peer, and interrupts Receive and Send. It may be called more than once, and concurrently.
func (c *Conn) Close() {
	c.abort(net.ErrClosed)
	c.reportProblems()
	if c.release != nil {
		c.release()
	}
}

func (c *Conn) abort(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end(cause)
}

func (c *Conn) end(cause error) {
	if c.err != nil {
		return
	}
	if !errors.Is(cause, ErrShutdown) {
		for range 3 { // it is not acknowledged
			c.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_SHUTDOWN}, nil)
		}
	}
	c.err = cause
	c.cfg.scheduler.remove(c)
	close(c.done)
}

// handle processes a packet with the connection's socket ID, and does not keep it.
func (c *Conn) handle(p packet.Packet, from Route) {
	defer proxy.Recover(c.cfg.Log, proxy.ScopeConn, c.abort)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	if from.Remote != c.peer.Remote {
		c.warn(ErrMoved)
		return
	}
	c.lastHeard = time.Now()
	if h := p.Header(); h.IsControlPacket && h.ControlType == packet.CTRLTYPE_SHUTDOWN {
		c.end(ErrShutdown)
		return
	}
	c.half.handle(p, c.lastHeard)
}

func (c *Conn) onTick() {
	defer proxy.Recover(c.cfg.Log, proxy.ScopeConn, c.abort)
	c.tick()
	c.reportProblems()
}

func (c *Conn) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if pause := now.Sub(c.tickAt); pause > keepAliveInterval { // the peer's packets are still in the socket
		c.lastHeard = now
	}
	if timeout := max(minIdleTimeout, c.peer.latency+idleMargin); now.Sub(c.lastHeard) > timeout {
		c.end(fmt.Errorf("%w for %v", ErrIdle, timeout))
	}
	if c.err != nil {
		return
	}
	next := c.half.tick(now)
	if now.Sub(c.lastSent) >= keepAliveInterval {
		c.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_KEEPALIVE}, nil)
	}
	c.tickAt = c.lastSent.Add(keepAliveInterval)
	if !next.IsZero() && next.Before(c.tickAt) {
		c.tickAt = next
	}
	c.cfg.scheduler.set(c, c.tickAt)
}

// schedule makes the next tick come no later than at.
func (c *Conn) schedule(at time.Time) {
	if c.err == nil && at.Before(c.tickAt) {
		c.tickAt = at
		c.cfg.scheduler.set(c, at)
	}
}

// nextTick returns the first multiple of interval after t. All connections thus tick at the same times, and the process
// wakes once for them.
func nextTick(t time.Time, interval time.Duration) time.Time {
	return t.Add(interval - time.Duration(t.UnixNano())%interval)
}

// await calls try with the lock held, whenever the half has called notify, until it succeeds, the connection ends or
// ctx is done. Only one goroutine may wait at a time.
func (c *Conn) await(ctx context.Context, try func() bool) error {
	attempt := func() (bool, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return try(), c.err
	}
	for {
		if ok, err := attempt(); ok {
			return nil
		} else if err != nil {
			return err
		}
		select {
		case <-c.wake:
		case <-c.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (c *Conn) notify() { proxy.Notify(c.wake) }

func (c *Conn) send(datagrams ...[]byte) {
	if len(datagrams) > 0 {
		c.lastSent = time.Now()
		c.socket.Write(c.peer.Route, datagrams...)
	}
}

// sendControl sends a control packet. An empty body becomes four zeros, as in libsrt.
func (c *Conn) sendControl(h packet.PacketHeader, body []byte) {
	if len(body) == 0 {
		body = make([]byte, 4)
	}
	h.IsControlPacket, h.Timestamp, h.DestinationSocketId = true, timestamp(c.start), c.peer.id
	c.send(marshal(h, body))
}

// timestamp returns the microseconds since start. They wrap around after 71 minutes.
func timestamp(start time.Time) uint32 { return uint32(time.Since(start).Microseconds()) }

func marshal(h packet.PacketHeader, payload []byte) []byte {
	p := packet.NewPacket(nil)
	defer p.Decommission()
	*p.Header() = h
	p.SetData(payload)
	b := bytes.NewBuffer(make([]byte, 0, headerSize+len(payload)))
	p.Marshal(b) //nolint:errcheck // it fails only for a nil writer
	return b.Bytes()
}

// encode returns the body of a control packet.
func encode(cif packet.CIF) []byte {
	var b bytes.Buffer
	cif.Marshal(&b) //nolint:errcheck // it fails only for a nil writer, or an odd number of range ends
	return b.Bytes()
}

// word returns the 32-bit word i of b.
func word(b []byte, i int) uint32 { return binary.BigEndian.Uint32(b[4*i:]) }

// wrap returns the 31 bits of a sequence number that are sent.
func wrap(seq uint32) circular.Number {
	return circular.New(seq&packet.MAX_SEQUENCENUMBER, packet.MAX_SEQUENCENUMBER)
}

// seqDiff returns a-b for sequence numbers.
func seqDiff(a, b uint32) int { return int(int32((a-b)<<1) >> 1) }
