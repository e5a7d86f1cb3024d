package searchtest

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
)

// The first edge can open no further connections, while its request waits at a slow origin.
func withBlockedDials(t *testing.T, options string, f func(c *routedCluster, aborted *atomic.Int32)) {
	withRoutedClusterAt(t, 1, options, nil, func(c *routedCluster) {
		var aborted, asked atomic.Int32
		c.routes[0].only = ":80"
		c.origins[0].handler = func(w http.ResponseWriter, req *http.Request) {
			c.routes[0].blocksDials.Store(true)
			wait := 12 * time.Second
			if asked.Add(1) > 1 {
				wait = 30 * time.Second
			}
			if !proxy.Sleep(req.Context(), wait) && wait < 30*time.Second {
				aborted.Add(1)
			}
			w.Header().Set("Cache-Control", "max-age=600")
		}
		f(c, &aborted)
	})
}

// fillAtFirstEdge sends a fill that the first edge makes itself, and returns how long that has taken.
func (c *routedCluster) fillAtFirstEdge() time.Duration {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "/slow/1.ts", nil)
	began := time.Now()
	res, err := c.edges[0].env.Upstream.Fetch(req, proxy.FetchOptions{RelayKey: "cache:/slow"})
	if err != nil {
		c.t.Fatal(err)
	}
	res.Body.Close()
	return time.Since(began)
}

func TestEdgeAtItsMaxIsNotCutOff(t *testing.T) {
	withBlockedDials(t, "#max=1", func(c *routedCluster, aborted *atomic.Int32) {
		if took := c.fillAtFirstEdge(); took > 13*time.Second || aborted.Load() > 0 {
			t.Errorf("the fill takes %v, and %d requests are aborted", took, aborted.Load())
		}
		c.wantCutOff()
	})
}

// A pipe cannot be pinged, so below its max the edge counts as cut off.
func TestReceivedFillRacesTheStandIn(t *testing.T) {
	withBlockedDials(t, "", func(c *routedCluster, aborted *atomic.Int32) {
		if took := c.fillAtFirstEdge(); took > 13*time.Second || aborted.Load() > 0 {
			t.Errorf("the fill takes %v, and %d requests are aborted", took, aborted.Load())
		}
		c.wantCutOff(0)
	})
}

func TestEdgeWhoseDialsFillItsMaxIsCutOff(t *testing.T) {
	withRoutedClusterAt(t, 1, "#max=1", nil, func(c *routedCluster) {
		c.routes[0].isCut.Store(true)
		for range 20 {
			c.get(0)
			c.wait(time.Second / 2)
		}
		c.wantCutOff(0)
	})
}
