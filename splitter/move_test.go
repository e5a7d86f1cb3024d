package splitter_test

import (
	"encoding/binary"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest/edgetest"
	"weir/proxy/sys/moment"
)

// hasEveryFrame reports whether a viewer has received each video frame once.
func hasEveryFrame(w *edgetest.Watcher) bool {
	var last uint16
	for _, p := range w.Received(0) {
		if !p.Marker {
			continue
		}
		n := binary.BigEndian.Uint16(p.Head[len(p.Head)-2:])
		if last != 0 && n != last+1 {
			return false
		}
		last = n
	}
	return last != 0
}

// Three edges drain in turn. Their sessions overlap unless the camera is known to be exclusive, and what the first
// drain shows about that reaches each later owner.
func TestDrainOverlapsSessionsUnlessExclusive(t *testing.T) {
	for name, test := range map[string]struct {
		prepare     func(*simCluster)
		isExact     bool
		overlapping int // how many drains open a second session
	}{
		"any number":   {prepare: func(*simCluster) {}, isExact: true, overlapping: 3},
		"fails a dial": {prepare: func(c *simCluster) { c.failures = 1 }, isExact: true, overlapping: 3},
		"configured":   {prepare: func(c *simCluster) { c.isExclusive, c.dropsFirst = true, true }},
		"refuses":      {prepare: func(c *simCluster) { c.maxSessions = 1 }, overlapping: 1},
		"drops":        {prepare: func(c *simCluster) { c.dropsFirst = true }, overlapping: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSimCluster(t, 0)
				survivor, holder := c.add("survivor"), c.add("edge0")
				viewer := survivor.watch(t, "/cam")
				time.Sleep(3 * time.Second)
				c.update(func() { test.prepare(c) })
				for i, name := range []string{"edge1", "edge2", "edge3"} {
					next := c.add(name)
					time.Sleep(2*time.Second + 330*time.Millisecond)
					holder.shutDown()
					holder = next
					c.update(func() {
						if mayOverlap := i < test.overlapping; mayOverlap != (c.overlaps > 0) || c.sessions != 1 {
							t.Errorf("drain %d: %d overlaps, and %d sessions", i, c.overlaps, c.sessions)
						}
						if c.dropsFirst && c.overlaps > 1 {
							t.Errorf("drain %d: the edges have displaced each other %d times", i, c.overlaps)
						}
						c.overlaps = 0
					})
				}
				if hasEveryFrame(viewer) != test.isExact {
					t.Errorf("the moves were exact: %v", !test.isExact)
				}
				checkPlaysOn(t, viewer, 2*time.Second)
			})
		})
	}
}

// A drain during an outage of the camera shows nothing about its sessions, so the next one is exact.
func TestOutageIsNoSignOfAnExclusiveSource(t *testing.T) {
	const outage = 6 * time.Second
	for name, refuses := range map[string]bool{"refuses": true, "hangs": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSimCluster(t, 0)
				camera := &pausingCamera{cluster: c}
				c.origin.play = camera.play
				first := c.add("first")
				first.watch(t, "/cam")
				time.Sleep(3 * time.Second)
				second := c.add("second")
				second.watch(t, "/cam")
				time.Sleep(2*time.Second + 330*time.Millisecond)
				camera.pausedUntil.Store(time.Now().Add(outage))
				c.update(func() { c.isCameraDown = refuses })
				time.AfterFunc(outage, func() { c.update(func() { c.isCameraDown = false }) })
				first.shutDown()
				time.Sleep(20 * time.Second)

				viewer := c.add("third").watch(t, "/cam")
				time.Sleep(2*time.Second + 330*time.Millisecond)
				c.update(func() { c.overlaps = 0 })
				second.shutDown()
				c.update(func() {
					if c.overlaps == 0 || !hasEveryFrame(viewer) {
						t.Errorf("the next drain had %d overlaps, and was exact: %v", c.overlaps, hasEveryFrame(viewer))
					}
				})
			})
		})
	}
}

// A pausingCamera ends its sessions' media at a pause, and starts that of new ones after it.
type pausingCamera struct {
	cluster     *simCluster
	pausedUntil moment.Time
}

func (p *pausingCamera) play(conn net.Conn) {
	time.Sleep(time.Until(p.pausedUntil.Load()))
	p.cluster.play(pausingConn{conn, p})
}

type pausingConn struct {
	net.Conn
	camera *pausingCamera
}

func (c pausingConn) Write(b []byte) (int, error) {
	if time.Now().Before(c.camera.pausedUntil.Load()) {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// An RTMP origin without the stream stays silent, so a move that avoided the right one would outlast the drain.
func TestMoveForgetsAnEarlierFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		c.hasReplica = true
		survivor, holder := c.add("survivor"), c.add("holder")
		viewer := survivor.watch(t, "/cam")
		time.Sleep(time.Second)
		holder.cutOff(false) // ends its connections
		time.Sleep(10 * time.Second)
		holder.shutDown()
		c.update(func() {
			if survivor.camera == nil || len(c.avoided) > 0 {
				t.Errorf("the move has avoided %v", c.avoided)
			}
		})
		checkPlaysOn(t, viewer, 2*time.Second)
	})
}
