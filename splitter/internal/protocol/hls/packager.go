package hls

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"sync"
	"time"

	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/ladder"
	"weir/splitter/internal/output/remux"
)

// A localSegmentProvider packages a feed as HLS and DASH on this edge. Calls of work must not overlap.
type localSegmentProvider struct {
	muxerFiles
	last   *mp4.Fragment // the last fragment given to muxer
	cutoff remux.Cutoff
	query  string
	sealed bool
	member *remux.Member
	detach func() // the MP4 packager from the stage

	lastUrgent moment.Time // the last request for which isUrgent holds
}

// urgentTTL is how long after an urgent request a stream's frames are still needed at once.
const urgentTTL = 30 * time.Second

// isUrgent reports whether a file is for a player that would notice late frames. Low-latency players wait for each
// part, and DASH players request segments by the clock. Others only poll for whole segments.
func isUrgent(name string) bool {
	isLowLatency := strings.HasPrefix(name[1:], strings.TrimSuffix(hls.LowLatencyPlaylist, ".m3u8"))
	isDASH := name == manifestName || strings.HasPrefix(name[1:], dash.Prefix)
	return name == indexName || isLowLatency || isDASH
}

// A localProvider is a segmentProvider that packages on this edge.
type localProvider interface {
	segmentProvider
	// promote makes a standby continue a window; see hls.Muxer.Promote.
	promote(window *hls.Muxer)
	// seal ends the muxer, and returns it if that leaves a window to retire.
	seal() *hls.Muxer
	isSealed() bool
	// pause completes the open segments with the last frames of a source that has stopped.
	pause()
	// muxers returns the muxer, or those of a ladder that have a playlist.
	muxers() []*hls.Muxer
	// finalMPD returns what ends the MPD after seal, with the Periods that players know.
	finalMPD() manifestFunc
}

type manifestFunc func(context.Context) (*hls.Response, error)

// windowFiles are the HLS and DASH files of a muxer or a ladder.
type windowFiles interface {
	// get returns a file whose name starts with hls.Prefix.
	get(ctx context.Context, name string, query url.Values) (*hls.Response, error)
}

func filesOf(m *hls.Muxer, query string) windowFiles {
	if l := m.Ladder(); l != nil {
		return newLadderFiles(l, query)
	}
	return muxerFiles{m, dash.New(m, query)}
}

type muxerFiles struct {
	muxer *hls.Muxer
	dash  *dash.Muxer // shares the segments of muxer
}

// muxerOptions returns the options of a feed's muxers, without the clocks and Terms.
func (c *Config) muxerOptions(f *live.Feed) hls.Options {
	return hls.Options{
		Part: c.Part, Window: c.Window, MaxBytes: int64(c.Memory), Query: f.OriginQuery(),
		IsRecorded: f.IsTimeshifted(),
		Warn:       f.Warn,
	}
}

// newLocalProvider returns a backend that continues previous, at its seam or else from the feed's last keyframe. If
// previous is nil, it starts with opt.Terms, and with the history since o.cutoff. o.mu must be held.
func (o *feedOutput) newLocalProvider(opt hls.Options, previous *hls.Muxer) (localProvider, error) {
	if ladder.Has(o.feed) {
		return o.newLadderProvider(opt, previous), nil
	}
	m := o.member
	packager, err := remux.NewProgramPackager(o.feed, m.Stage.Tracks())
	if err != nil {
		return nil, err
	}
	packager.ReuseFragments()
	src, newReader := m.Stage.Flow, (*flow.Flow).NewHistoryReader
	opt.LiveEdge = src.LiveEdge
	opt.SourceTime = func(f *mp4.Fragment) time.Duration { return src.SourceTimeOf(f.PTS) }
	c := &localSegmentProvider{member: m, last: packager.Newest()}
	if previous == nil {
		opt.ShortStart = src.HasShortHistory()
		c.muxer, c.cutoff = hls.New(opt), remux.Cutoff{Flow: src, Time: o.cutoff}
		if opt.HasPlayers {
			o.continueTimestamps(packager)
			newReader = (*flow.Flow).NewReaderAcrossLoss
		} else {
			packager.StartAt(o.startAt)
		}
	} else {
		var start time.Duration
		c.muxer, start = previous.Resume(opt)
		seam := c.muxer.Seam(packager.Tracks()[0])
		m.Attach(&seam, newReader)() // reads the history
		if seam.IsFound {
			packager.Shift(seam.Offset)
			c.muxer.Continue()
		} else {
			packager.StartAt(start)
			newReader = (*flow.Flow).NewReader
		}
	}
	c.query, c.detach = opt.Query, sync.OnceFunc(m.Attach(packager, newReader))
	c.dash = dash.New(c.muxer, c.query)
	return c, nil
}

func (p *localSegmentProvider) promote(window *hls.Muxer) {
	p.muxer.Promote(window)
	p.dash = dash.New(p.muxer, p.query) // for the muxer's new ID
}

func (p *localSegmentProvider) edge() string { return "" }

func (p *localSegmentProvider) local() localProvider { return p }

func (p *localSegmentProvider) work() {
	var fs []*mp4.Fragment
	for f := p.last.After(); f != nil; f = f.After() {
		p.last = f
		if !p.cutoff.Drops(f.PTS, f.Lasts) {
			fs = append(fs, f)
		}
	}
	p.muxer.Add(fs...)
}

func (p *localSegmentProvider) pause() {
	p.member.Finish()
	p.work()
	p.muxer.Pause()
}

func (p *localSegmentProvider) respond(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	if isUrgent(name) {
		p.lastUrgent.Store(time.Now())
	}
	switch name {
	case indexName:
		return p.muxer.Index(ctx, hls.LowLatencyPlaylist)
	case plainName:
		return p.muxer.Index(ctx, hls.StandardPlaylist)
	case aacIndexName, aacPlainName, aacTSName:
		return p.muxer.Index(ctx, name[1:])
	case manifestName:
		return p.dash.Manifest(ctx)
	}
	a, err := p.get(ctx, name, query)
	if errors.Is(err, hls.ErrNotFound) {
		return p.dash.Substitute(ctx, name[1:])
	}
	return a, err
}

func (f muxerFiles) get(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	if strings.HasPrefix(name[1:], dash.Prefix) {
		return f.dash.Get(ctx, name[1:])
	}
	return f.muxer.Get(ctx, name[1:], query)
}

func (p *localSegmentProvider) seal() *hls.Muxer {
	wasSealed := p.sealed
	p.sealed = true
	p.detach()
	if wasSealed || !p.muxer.Seal() {
		return nil
	}
	return p.muxer
}

func (p *localSegmentProvider) finalMPD() manifestFunc { return p.dash.FinalManifest }

func (p *localSegmentProvider) isSealed() bool { return p.sealed }

func (p *localSegmentProvider) muxers() []*hls.Muxer { return []*hls.Muxer{p.muxer} }

func (p *localSegmentProvider) continuity() hls.PlaylistContinuity { return p.muxer.Continuity() }

// close closes the muxer unless it is sealed, and stops reading the feed.
func (p *localSegmentProvider) close() {
	if !p.sealed {
		p.muxer.Close()
	}
	p.detach()
}
