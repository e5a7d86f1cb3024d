package splitter

import (
	"context"
	"net/url"
	"strings"

	"weir/splitter/dash"
	"weir/splitter/flow"
	"weir/splitter/hls"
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
func newHLSPackager(f *feed, terms hls.Continuity) (maker, error) {
	shown, media := f.elementary()
	c := &hlsPackager{from: shown.NewHistoryReader()}
	var err error
	if c.made, err = mp4.New(&c.from, media); err != nil {
		return nil, err
	}
	c.last = c.made.Newest()
	c.list = hls.New(hls.Options{Part: f.s.opt.Part, Window: f.s.opt.Window, MaxBytes: int64(f.s.opt.HLSMemory),
		Query: f.query, Date: c.made.Date, Terms: terms})
	c.dash = dash.New(c.list, f.query)
	for c.made.Work(workPiece) {
	}
	return c, nil
}

func (c *hlsPackager) work() (left bool) {
	c.from.CatchUp()
	left = c.made.Work(workPiece)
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
