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

// An hlsPackager makes the HLS and the DASH of a feed. Its work has one caller at a time.
type hlsPackager struct {
	from flow.Reader
	made *mp4.Packager
	last *mp4.Fragment // that list has
	list *hls.Muxer
	dash *dash.Muxer // of list
}

// newHLSPackager has cut the past.
func newHLSPackager(f *live.Feed, cfg *Config, terms hls.Continuity) (maker, error) {
	shown, media := f.Elementary()
	c := &hlsPackager{from: shown.NewHistoryReader()}
	var err error
	if c.made, err = mp4.New(&c.from, media); err != nil {
		return nil, err
	}
	c.last = c.made.Newest()
	c.list = hls.New(hls.Options{Part: cfg.Part, Window: cfg.Window, MaxBytes: cfg.MaxBytes,
		Query: f.Query, Date: c.made.Date, Terms: terms})
	c.dash = dash.New(c.list, f.Query)
	for c.made.Work(live.WorkQuantum) {
	}
	return c, nil
}

func (c *hlsPackager) work() (left bool) {
	c.from.CatchUp()
	left = c.made.Work(live.WorkQuantum)
	var fs []*mp4.Fragment
	for f := c.last.After(); f != nil; f = f.After() {
		fs, c.last = append(fs, f), f
	}
	c.list.Add(fs...)
	return left
}

func (c *hlsPackager) ask(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	switch {
	case name == indexName:
		return c.list.Index(ctx, hls.LowLatencyPlaylist)
	case name == plainName:
		return c.list.Index(ctx, hls.StandardPlaylist)
	case name == manifestName:
		return c.dash.Manifest(ctx)
	case strings.HasPrefix(name[1:], dash.Prefix):
		return c.dash.Get(ctx, name[1:])
	}
	return c.list.Get(ctx, name[1:], query)
}

func (c *hlsPackager) terms() hls.Continuity { return c.list.Continuity() }

// close lets go of the ring.
func (c *hlsPackager) close() {
	c.list.Close()
	c.from.Stop()
}
