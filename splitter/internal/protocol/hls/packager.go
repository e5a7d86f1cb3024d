package hls

import (
	"context"
	"net/url"
	"strings"

	"weir/splitter/dash"
	"weir/splitter/flow"
	"weir/splitter/hls"
	"weir/splitter/internal/live"
	"weir/splitter/mp4"
)

// A localBackend packages a feed as HLS and DASH on this edge. Calls of work must not overlap.
type localBackend struct {
	reader   flow.Reader
	packager *mp4.Packager
	last     *mp4.Fragment // the last fragment given to muxer
	muxer    *hls.Muxer
	dash     *dash.Muxer // shares the segments of muxer

	stopMonitoring func()
}

// newLocalBackend returns a backend that has packaged the feed's GOP cache.
func newLocalBackend(f *live.Feed, cfg *Config, state hls.Continuity) (backend, error) {
	src, media := f.Elementary()
	c := &localBackend{reader: src.NewHistoryReader()}
	var err error
	if c.packager, err = mp4.New(&c.reader, media); err != nil {
		return nil, err
	}
	c.last, c.stopMonitoring = c.packager.Newest(), f.MonitorTracks(c.packager)
	c.muxer = hls.New(hls.Options{Part: cfg.Part, Window: cfg.Window, MaxBytes: cfg.MaxBytes,
		Query: f.Query, Date: c.packager.Date, Terms: state})
	c.dash = dash.New(c.muxer, f.Query)
	for c.packager.Work(live.WorkQuantum) {
	}
	return c, nil
}

func (c *localBackend) work() (left bool) {
	c.reader.CatchUp()
	left = c.packager.Work(live.WorkQuantum)
	var fs []*mp4.Fragment
	for f := c.last.After(); f != nil; f = f.After() {
		fs, c.last = append(fs, f), f
	}
	c.muxer.Add(fs...)
	return left
}

func (c *localBackend) respond(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	switch {
	case name == indexName:
		return c.muxer.Index(ctx, hls.LowLatencyPlaylist)
	case name == plainName:
		return c.muxer.Index(ctx, hls.StandardPlaylist)
	case name == manifestName:
		return c.dash.Manifest(ctx)
	case strings.HasPrefix(name[1:], dash.Prefix):
		return c.dash.Get(ctx, name[1:])
	}
	return c.muxer.Get(ctx, name[1:], query)
}

func (c *localBackend) continuity() hls.Continuity { return c.muxer.Continuity() }

// close closes the muxer, and stops reading the feed.
func (c *localBackend) close() {
	c.muxer.Close()
	c.reader.Stop()
	c.stopMonitoring()
}
