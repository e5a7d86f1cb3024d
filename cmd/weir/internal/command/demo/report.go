package demo

import (
	"encoding/json"
	"slices"
	"time"

	"weir/cache"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/splitter"
)

// A summary is the result of a demo run. Latencies are measured from the moment a viewer starts to connect.
type summary struct {
	Seconds         float64 `json:"seconds"`
	Viewers         int     `json:"viewers"` // built-in viewers that received media
	LivePulls       int     `json:"live_pulls"`
	OriginConns     int     `json:"origin_connections"`
	BytesFromOrigin uint64  `json:"bytes_from_origin"`
	BytesToViewers  uint64  `json:"bytes_to_viewers"` // including external viewers
	PacketsLost     uint64  `json:"packets_lost"`
	HTTPResponses   uint64  `json:"http_answers"` // served by the cache
	HTTPFills       uint64  `json:"http_origin_requests"`
	HTTPSent        int64   `json:"http_bytes_to_viewers"`
	HTTPFilled      int64   `json:"http_bytes_from_origin"`
	Killed          int64   `json:"origins_killed"`
	Watching        int     `json:"viewers_at_the_end"`
	LongestPause    float64 `json:"longest_pause_ms"` // between two packets of a viewer, after a kill
	FirstKeyP50     float64 `json:"first_key_frame_ms_p50"`
	FirstKeyMax     float64 `json:"first_key_frame_ms_max"`
}

func (d *demo) report() *summary {
	r := &summary{Seconds: time.Since(d.start).Seconds(), Killed: d.killed.Load()}
	_, r.Watching = d.gaps.take()
	for _, o := range d.origins {
		c := o.Counts()
		r.OriginConns += c.Connections
	}
	for _, p := range d.node.Parts {
		switch st := p.Part.Status().(type) {
		case splitter.Status:
			r.BytesToViewers += st.SentBytes
			for _, f := range st.Feeds {
				if !isSample(f.Path) {
					r.BytesFromOrigin += f.InBytes
					r.LivePulls += f.Pulls
				}
			}
		case cache.Status:
			r.HTTPResponses += st.Hits + st.Stale + st.Misses + st.Passed
			r.HTTPFills += st.OriginAsked
			r.HTTPSent, r.HTTPFilled = api.CacheBytes(st)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	r.LongestPause = milliseconds(d.longestGap)
	var keys []time.Duration
	for _, v := range d.clients {
		st := v.Stats()
		r.PacketsLost += st.Lost
		if st.Packets > 0 {
			r.Viewers++
		}
		if st.FirstKeyAfter > 0 {
			keys = append(keys, st.FirstKeyAfter)
		}
	}
	if slices.Sort(keys); len(keys) > 0 {
		r.FirstKeyP50 = milliseconds(keys[len(keys)/2])
		r.FirstKeyMax = milliseconds(keys[len(keys)-1])
	}
	return r
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// printReport prints r as text or JSON. Like the dashboard, the text rates the cache by bytes: the edge asks the
// origins for a file before it serves a page, so requests would mostly count their 404 responses.
func (d *demo) printReport(r *summary) error {
	if d.json {
		return json.NewEncoder(d.stdout).Encode(r)
	}
	d.printf(`
Duration         %.1f s
Viewers          %d, %d packets lost
Sent to viewers  %.1f MB of streams
From origins     %.1f MB in %s
First keyframe   %.1f ms median, %.1f ms max (the first viewer waits for the origin)
HTTP cache       %.1f MB sent, %.1f MB fetched from origins
`, r.Seconds, r.Viewers, r.PacketsLost, float64(r.BytesToViewers)/1e6, float64(r.BytesFromOrigin)/1e6,
		cli.Plural(r.LivePulls, "pull"), r.FirstKeyP50, r.FirstKeyMax,
		float64(r.HTTPSent)/1e6, float64(r.HTTPFilled)/1e6)
	if r.Killed > 0 {
		d.printf("Failover         %s, %s still playing, longest gap %.0f ms\n",
			cli.Plural(int(r.Killed), "origin kill"), cli.Plural(r.Watching, "viewer"), r.LongestPause)
	}
	return nil
}
