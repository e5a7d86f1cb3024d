package splitter_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

// Two encoders end their events. A third one breaks off, while the end of the second is still announced.
func TestEveryEdgeKnowsThatAnEventIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const playlist = "/live/a/weir_plain.m3u8"
		c := newSimCluster(t, 0)
		c.publish, c.isOffAir = "/live/", true
		edges := []*simEdge{c.add("a"), c.add("b")}
		for _, step := range []struct {
			offAir time.Duration
			isOver bool
		}{{8 * time.Second, true}, {time.Second, true}, {8 * time.Second, false}} {
			conn, teardown := edges[0].recordSession(t, "/live/a", proxytest.SDPVideoAudio)
			proxytest.Go(t, func(context.Context) { c.play(conn) })
			for _, e := range edges {
				e.watch(t, "/live/a")
				readBody(t, e.get(t, playlist))
			}
			<-time.After(3 * time.Second)
			if step.isOver {
				teardown()
				synctest.Wait()
			}
			conn.Close()
			<-time.After(step.offAir)
			for _, e := range edges {
				hasFailed := e.Running()[0].Status.State == stream.Failed
				isMarked := e.get(t, playlist).Header[stream.EventOverHeader] != nil
				hit := e.Hit(&proxy.FastRequest{
					Path: playlist, Viewer: &proxy.Viewer{Path: playlist, UserAgent: "Go-http-client/1.1"},
				})
				hit.Wait(t.Context())
				isHitMarked := strings.HasSuffix(string(hit.Header), "\r\n"+stream.EventOverHeader+": 1\r\n\r\n")
				hit.Done(0)
				if hasFailed == step.isOver || isMarked != step.isOver || isHitMarked != step.isOver {
					t.Errorf("%+v at %s: failed %v, marked %v and %v", step, e.name, hasFailed, isMarked, isHitMarked)
				}
			}
		}
	})
}

// notFoundIf returns an override for a scriptedOrigin that responds with 404 while isGone.
func notFoundIf(isGone func() bool) func(*wire.Request) []byte {
	return func(req *wire.Request) []byte {
		if !isGone() {
			return nil
		}
		return []byte("RTSP/1.0 404 Not Found\r\nCSeq: " + req.Header.Get("CSeq") + "\r\n\r\n")
	}
}

// One edge pulls from the origin, and the other from that edge. The origin ends the stream, or dies.
func TestEveryEdgeKnowsThatAnOriginHasEndedAnEvent(t *testing.T) {
	for _, isOver := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			var hasEnded atomic.Bool
			c.origin.override = notFoundIf(hasEnded.Load)
			edges := []*simEdge{c.add("a"), c.add("b")}
			for _, e := range edges {
				e.watch(t, "/cam")
			}
			<-time.After(5 * time.Second)
			c.update(func() {
				hasEnded.Store(isOver)
				c.isCameraDown = !isOver
				for _, conn := range c.cameraConns {
					conn.Close()
				}
			})
			for _, wait := range []time.Duration{time.Second, 19 * time.Second} {
				<-time.After(wait)
				for _, e := range edges {
					if state := e.Running()[0].Status.State; (state == stream.Idle) != isOver {
						t.Errorf("at %s, the stream is %s; want over %v", e.name, state, isOver)
					}
				}
			}
		})
	}
}

// A mutableConn discards what is written while isMuted is set.
type mutableConn struct {
	net.Conn
	isMuted *atomic.Bool
}

func (c mutableConn) Write(b []byte) (int, error) {
	if c.isMuted.Load() {
		b = nil
	}
	return c.Conn.Write(b)
}

// The origin falls silent, so both edges time out at once, and the second hears of the end only during its redial. If
// the origin still has the stream, both fail.
func TestEveryEdgeKnowsThatASilentEventIsOver(t *testing.T) {
	for _, isOver := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			c.dialDelay = time.Second
			var isSilent atomic.Bool
			c.origin.play = func(conn net.Conn) { c.play(mutableConn{conn, &isSilent}) }
			c.origin.override = notFoundIf(func() bool { return isOver && isSilent.Load() })
			edges := []*simEdge{c.add("a"), c.add("b")}
			for _, e := range edges {
				e.watch(t, "/cam")
			}
			<-time.After(5 * time.Second)
			isSilent.Store(true)
			failed := map[string]bool{}
			for range 700 {
				<-time.After(10 * time.Millisecond)
				for _, e := range edges {
					if e.Running()[0].Status.State == stream.Failed {
						failed[e.name] = true
					}
				}
			}
			if (isOver && len(failed) != 0) || (!isOver && len(failed) != len(edges)) {
				t.Errorf("over %v: the stream has failed at %v", isOver, failed)
			}
		})
	}
}

func TestNewProcessKnowsThatAnInheritedEventIsOver(t *testing.T) {
	for _, isOver := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c, apart := newSimCluster(t, 0), newSimCluster(t, 0) // the processes of an edge do not gossip
			c.publish, c.isOffAir = "/live/", true
			apart.publish, apart.isOffAir = "/live/", true
			old, next := c.add("a"), apart.add("a")
			conn, teardown := old.recordSession(t, "/live/a", proxytest.SDPVideoAudio)
			proxytest.Go(t, func(context.Context) { c.play(conn) })
			<-time.After(2 * time.Second)
			link, err := c.add("dialer").DialRTSP(t.Context(), proxy.DialRequest{Path: "/live/a", Edge: "a"})
			proxytest.Must(t, err)
			run, err := next.InheritPublisher(t.Context(), old.OwnPublishers()[0], link)
			proxytest.Must(t, err)
			proxytest.Go(t, func(context.Context) { run() })
			next.watch(t, "/live/a")
			<-time.After(3 * time.Second)
			if isOver {
				teardown()
				synctest.Wait()
			}
			conn.Close()
			<-time.After(8 * time.Second)
			if state := next.Running()[0].Status.State; (state == stream.Failed) == isOver {
				t.Errorf("with TEARDOWN %v, the stream is %s", isOver, state)
			}
		})
	}
}
