package h2

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/http2"

	"weir/proxy/sys/tcp"
)

// A phase is a step in the life of a connection. It only advances.
//
// A drain sends GOAWAY twice (§6.8). The first names no last stream, so the requests that are under way are still
// served. The answer to the PING behind it proves that no more will come.
type phase uint8

const (
	serving         phase = iota
	awaitingStreams       // a hand-over lets the open streams end first, or the first stream of a new connection
	awaitingRequest       // a drain lets a new connection send the request for which it was opened
	announced             // the first GOAWAY has been queued
	finishing             // the last GOAWAY has been queued; open streams continue
	lingering             // all is written; closing now could answer a late frame with a TCP reset, which discards data
	failed                // a GOAWAY with an error has been queued
	closed
)

// phaseTimeout is the longest time in awaitingRequest, announced and failed, and the shortest in lingering.
const phaseTimeout = time.Second

// pauseDelay is the time without a new request after which a hand-over sends a postponed GOAWAY. Chromium sends its
// requests in bursts, and fails without a retry those that have chosen a connection when its GOAWAY arrives.
const pauseDelay = 75 * time.Millisecond

// lingerTimeout is the shortest time from the end of the last stream to the end of TLS, at which Node drops the part of
// a response that its program has not read. Most clients close the connection before.
const lingerTimeout = 5 * time.Second

// drainPing is the payload of the PING that follows the first GOAWAY.
var drainPing = [8]byte{'d', 'r', 'a', 'i', 'n'}

// A conn is an HTTP/2 connection. Methods that do not lock mu themselves need it held, unless they say otherwise.
type conn struct {
	Config
	ctx     context.Context
	workers *workerPool

	mu        sync.Mutex
	phase     phase
	timer     *time.Timer // ends the phase
	timerDue  time.Time
	idleSince time.Time // when the last stream closed
	pauseDue  time.Time // when awaitPause gives up; zero before it is called

	streams      map[uint32]*Stream // those that are open
	unstarted    []*Stream          // open streams that wait for the handler of a closed one to return
	handlers     int
	lastID       uint32 // the highest that the client has used
	lastServedID uint32
	cutUploads   recentIDs

	sendWindow    int64
	initialWindow int64 // of each response
	uploadWindow  receiveWindow
	budget        overheadBudget
	scheduler
}

func newConn(ctx context.Context, cfg Config, workers *workerPool) *conn {
	return &conn{
		Config: cfg, ctx: ctx, workers: workers, streams: map[uint32]*Stream{}, idleSince: time.Now(),
		sendWindow: defaultWindow, initialWindow: defaultWindow, uploadWindow: receiveWindow{left: connUploadWindow},
	}
}

// greet sends the server's preface (§3.4), and starts the idle timeout.
func (c *conn) greet() {
	var settings []byte
	for _, s := range []http2.Setting{
		{ID: http2.SettingMaxConcurrentStreams, Val: maxStreams},
		{ID: http2.SettingMaxHeaderListSize, Val: maxHeaderList},
		{ID: http2.SettingInitialWindowSize, Val: streamUploadWindow},
		{ID: http2.SettingNoRFC7540Priorities, Val: 1},
	} {
		settings = binary.BigEndian.AppendUint16(settings, uint16(s.ID))
		settings = binary.BigEndian.AppendUint32(settings, s.Val)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueFrame(http2.FrameSettings, 0, 0, settings)
	c.queueNumbers(http2.FrameWindowUpdate, 0, connUploadWindow-defaultWindow)
	c.setTimer(c.IdleTimeout)
}

// drain closes the connection without losing a request.
func (c *conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase > awaitingStreams {
		return
	}
	if c.lastID == 0 {
		c.enter(awaitingRequest)
	} else {
		c.announce()
	}
}

// handOver is drain, except that the GOAWAY waits until the open streams have ended or a request has joined them. The
// HttpClient of Java 17 fails all open requests at any GOAWAY.
func (c *conn) handOver() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase != serving {
		return
	}
	if c.lastID == 0 || len(c.streams) > 0 {
		c.enter(awaitingStreams)
	} else {
		c.announce()
	}
}

// awaitPause sends the GOAWAY of a hand-over once the requests pause, and at the latest phaseTimeout after its first
// call.
func (c *conn) awaitPause() {
	if c.pauseDue.IsZero() {
		c.pauseDue = time.Now().Add(phaseTimeout)
	}
	c.setTimer(min(pauseDelay, time.Until(c.pauseDue)))
}

func (c *conn) announce() {
	c.enter(announced)
	c.queueNumbers(http2.FrameGoAway, 0, maxStreamID, uint32(http2.ErrCodeNo))
	c.queueFrame(http2.FramePing, 0, 0, drainPing[:])
}

// finish refuses further streams. The connection closes after the open ones.
func (c *conn) finish() {
	if c.phase < finishing {
		c.phase = finishing
		c.queueNumbers(http2.FrameGoAway, 0, c.lastServedID, uint32(http2.ErrCodeNo))
	}
}

// sendCloseNotify ends TLS after lingering, which has kept the turn. It runs without mu.
func (c *conn) sendCloseNotify() {
	if tcp.CloseWrite(c.Conn) == nil {
		c.Queue.trySend() // the connection closes in any case
	}
}

// hasLingered reports whether the client has had its time to read the last response.
func (c *conn) hasLingered() bool {
	idle := time.Since(c.idleSince)
	return idle > c.IdleTimeout || (idle >= lingerTimeout && c.Queue.socket.IsDelivered())
}

// fail ends all streams after a connection error (§5.4.1), and leaves the client a moment to read the reason.
func (c *conn) fail(code http2.ErrCode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase >= lingering {
		return
	}
	c.enter(failed)
	c.queueNumbers(http2.FrameGoAway, 0, c.lastServedID, uint32(code))
	c.closeStreams()
}

// close closes the socket and all streams. It may be called more than once.
func (c *conn) close() {
	c.Queue.socket.Close() // the reader fails
	c.mu.Lock()
	defer c.mu.Unlock()
	c.phase = closed
	if c.timer != nil {
		c.timer.Stop()
	}
	c.closeStreams()
}

func (c *conn) closeStreams() {
	for _, s := range c.streams {
		s.close(net.ErrClosed)
	}
}

func (c *conn) enter(p phase) {
	c.phase = p
	c.setTimer(phaseTimeout)
}

func (c *conn) setTimer(d time.Duration) {
	c.timerDue = time.Now().Add(d)
	if c.timer == nil {
		c.timer = time.AfterFunc(d, c.onTimer)
	} else {
		c.timer.Reset(d)
	}
}

// onTimer runs without mu.
func (c *conn) onTimer() {
	switch c.expirePhase() {
	case lingering:
		c.sendCloseNotify()
		c.close()
	case failed:
		c.close()
	}
}

// expirePhase returns the phase with which the connection has to close, or serving if it stays open.
func (c *conn) expirePhase() (last phase) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.timerDue) { // the timer was set again while it fired
		return serving
	}
	switch c.phase {
	case serving:
		c.expireIdle()
	case awaitingStreams:
		if len(c.streams) == 0 || !c.pauseDue.IsZero() {
			c.announce()
		}
	case awaitingRequest:
		c.announce()
	case announced:
		c.finish()
	case lingering:
		if c.hasLingered() {
			return lingering
		}
		c.setTimer(phaseTimeout)
	case failed:
		return failed
	}
	return serving
}

// expireIdle ends a connection that has had no stream for IdleTimeout. Moving the timer when it fires is cheaper than
// moving it for each request.
func (c *conn) expireIdle() {
	left := c.IdleTimeout
	if len(c.streams) == 0 {
		left -= time.Since(c.idleSince)
	}
	if left > 0 {
		c.setTimer(left)
	} else {
		c.finish()
	}
}

// startHandlers starts the handlers of open streams, as far as maxStreams allows.
func (c *conn) startHandlers() {
	for len(c.unstarted) > 0 && c.handlers < maxStreams {
		s := c.unstarted[0]
		c.unstarted = remove(c.unstarted, s)
		c.handlers++
		c.workers.start(s)
	}
}

// recentIDs remembers the last streams that the server has reset while the client was sending. Their frames may still
// be under way, and are no error (§5.1).
type recentIDs struct {
	ids  [16]uint32
	next uint8
}

func (r *recentIDs) add(id uint32) {
	r.ids[int(r.next)%len(r.ids)] = id
	r.next++
}

func (r *recentIDs) has(id uint32) bool { return slices.Contains(r.ids[:], id) }

// remove returns streams without s.
func remove(streams []*Stream, s *Stream) []*Stream {
	if i := slices.Index(streams, s); i >= 0 {
		return slices.Delete(streams, i, i+1)
	}
	return streams
}
