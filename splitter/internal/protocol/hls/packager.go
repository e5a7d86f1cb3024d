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

// A localSegmentProvider packages a feed as HLS and DASH on this edge. Calls of work must not overlap.
type localSegmentProvider struct {
	reader   flow.Reader
	packager *mp4.Packager
	last     *mp4.Fragment // the last fragment given to muxer
	muxer    *hls.Muxer
	dash     *dash.Muxer // shares the segments of muxer

	stopMonitoring func()
}

// newLocalSegmentProvider returns a backend that has packaged the feed's GOP cache.
func newLocalSegmentProvider(f *live.Feed, cfg *Config, state hls.PlaylistContinuity) (segmentProvider, error) {
	src, media := f.Elementary()
	c := &localSegmentProvider{reader: src.NewHistoryReader()}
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

func (p *localSegmentProvider) work() (left bool) {
	p.reader.CatchUp()
	left = p.packager.Work(live.WorkQuantum)
	var fs []*mp4.Fragment
	for f := p.last.After(); f != nil; f = f.After() {
		fs, p.last = append(fs, f), f
	}
	p.muxer.Add(fs...)
	return left
}

func (p *localSegmentProvider) respond(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	switch {
	case name == indexName:
		return p.muxer.Index(ctx, hls.LowLatencyPlaylist)
	case name == plainName:
		return p.muxer.Index(ctx, hls.StandardPlaylist)
	case name == manifestName:
		return p.dash.Manifest(ctx)
	case strings.HasPrefix(name[1:], dash.Prefix):
		return p.dash.Get(ctx, name[1:])
	}
	return p.muxer.Get(ctx, name[1:], query)
}

func (p *localSegmentProvider) continuity() hls.PlaylistContinuity { return p.muxer.Continuity() }

// close closes the muxer, and stops reading the feed.
func (p *localSegmentProvider) close() {
	p.muxer.Close()
	p.reader.Stop()
	p.stopMonitoring()
}
