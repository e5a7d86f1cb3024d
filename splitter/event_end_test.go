package splitter_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/stream"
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
