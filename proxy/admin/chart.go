package admin

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
)

// The status page charts the last hour from samples kept in memory.
const (
	sampleInterval = 30 * time.Second
	maxSamples     = 120
)

// A trafficHistory holds samples of the viewer count and the egress bit rate, oldest first.
type trafficHistory struct {
	mu            sync.Mutex
	viewers, sent []float64
}

// sampleHistory periodically records the viewer count and the egress bit rate for the status page's charts, until ctx
// is done.
func (a *Admin) sampleHistory(ctx context.Context) {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		snap := a.takeSnapshot("admission")
		a.history.add(float64(snap.Admission.Viewers), snap.Admission.Sent)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (h *trafficHistory) add(viewers, sent float64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.viewers, h.sent = lastSamples(append(h.viewers, viewers)), lastSamples(append(h.sent, sent))
}

func lastSamples(all []float64) []float64 { return all[max(0, len(all)-maxSamples):] }

// A sparkline is an SVG polyline of 240 by 40 pixels, with a text for screen readers.
type sparkline struct {
	Title, Now, Points, Text string
}

func (h *trafficHistory) charts() []sparkline {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.viewers) < 2 {
		return nil // a line needs two points
	}
	return []sparkline{newChart("Viewers", h.viewers, formatNumber), newChart("Sent to viewers", h.sent, formatBitRate)}
}

func newChart(title string, all []float64, unit func(float64) string) sparkline {
	peak := 1.0
	for _, v := range all {
		peak = max(peak, v)
	}
	var b strings.Builder
	for i, v := range all {
		fmt.Fprintf(&b, "%.1f,%.1f ", 240-2*float64(len(all)-1-i), 39-38*v/peak)
	}
	now := unit(all[len(all)-1])
	return sparkline{
		title, now, b.String(), fmt.Sprintf("%s in the last hour: at most %s, now %s", title, unit(peak), now),
	}
}
