package hls

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"sync"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/ladder"
	"weir/splitter/internal/output/remux"
)

// A ladderProvider packages the renditions of a feed as HLS and DASH on this edge.
type ladderProvider struct {
	ladderFiles
	packager *ladder.Packager
	sealed   bool
	output   *feedOutput
}

// newLadderProvider returns a backend that continues previous, if that is a ladder, or else starts with opt.Terms.
// Until it is closed, the stages of the renditions flush the output, and the feed's own need not wake a worker for it.
func (o *feedOutput) newLadderProvider(opt hls.Options, previous *hls.Muxer) localProvider {
	c := ladder.Config{Feed: o.feed, Ladder: hls.NewLadder(opt), Output: o, Go: o.requests.Go}
	if previous != nil {
		c.Ladder, c.Start = previous.Ladder().Resume(opt)
	} else {
		c.Cutoff, c.IsStandIn = o.cutoff, opt.HasPlayers
	}
	o.member.Leave()
	return &ladderProvider{ladderFiles: newLadderFiles(c.Ladder, opt.Query), packager: ladder.New(c), output: o}
}

func (p *ladderProvider) edge() string { return "" }

func (p *ladderProvider) local() localProvider               { return p }
func (p *ladderProvider) continuity() hls.PlaylistContinuity { return p.hls.Continuity() }
func (p *ladderProvider) pause()                             { p.packager.Pause() }
func (p *ladderProvider) finalMPD() manifestFunc             { return p.dash.FinalManifest }
func (p *ladderProvider) isSealed() bool                     { return p.sealed }

// muxers returns none while a stand-in's players still wait for a rendition. If the failed packager returns in that
// time, it keeps the stream and the recording, and has the frames that this edge has missed.
func (p *ladderProvider) muxers() []*hls.Muxer {
	if p.packager.IsStandIn && !p.hls.IsOpen() {
		return nil
	}
	return p.hls.Members()
}

func (p *ladderProvider) promote(window *hls.Muxer) { p.hls.Members()[0].Promote(window) }

func (p *ladderProvider) work() {
	if !p.sealed {
		p.packager.Work(time.Now())
	}
}

func (p *ladderProvider) respond(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	switch name {
	case indexName:
		return p.hls.Index(ctx, hls.LowLatencyPlaylist)
	case plainName:
		return p.hls.Index(ctx, hls.StandardPlaylist)
	case aacIndexName, aacPlainName, aacTSName:
		return p.hls.Index(ctx, name[1:])
	case manifestName:
		return p.dash.Manifest(ctx)
	}
	res, err := p.get(ctx, name, query)
	if errors.Is(err, hls.ErrNotFound) {
		return p.dash.Substitute(ctx, name[1:])
	}
	return res, err
}

func (p *ladderProvider) seal() *hls.Muxer {
	if p.sealed {
		return nil
	}
	p.sealed = true
	return p.hls.Seal()
}

func (p *ladderProvider) close() {
	if !p.sealed {
		p.hls.Close()
	}
	p.packager.Close()
	p.output.member = remux.ElementaryStage(p.output.feed).Join(p.output)
}

// ladderFiles are the windowFiles of a ladder.
type ladderFiles struct {
	hls  *hls.Ladder
	dash *dash.Ladder
}

func newLadderFiles(l *hls.Ladder, query string) ladderFiles {
	return ladderFiles{l, dash.NewLadder(l, query)}
}

func (f ladderFiles) get(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	if strings.HasPrefix(name[1:], dash.Prefix) {
		return f.dash.Get(ctx, name[1:])
	}
	return f.hls.Get(ctx, name[1:], query)
}

// localLadder returns the backend if it is a ladderProvider, or else nil.
func (o *feedOutput) localLadder() (p *ladderProvider) {
	p, _ = o.backend().(*ladderProvider)
	return p
}

// renditionsTimeout is how long a rendition that is down may delay a handover.
const renditionsTimeout = time.Second

// openRenditions opens the feeds of a ladder before its window is fetched. Once an upgraded edge has handed that over,
// it accepts no pulls until its new process has joined the cluster, and the recording would lack this time.
func (o *feedOutput) openRenditions(ctx context.Context) {
	l := o.feed.Ladder()
	if l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, renditionsTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, r := range l.Renditions {
		wg.Go(func() { o.feed.OpenRendition(ctx, r) }) //nolint:errcheck // the packager tries again
	}
	wg.Wait()
}

// Renditions implements live.LadderOutput.
func (o *feedOutput) Renditions() []live.RenditionStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p := o.localLadder(); p != nil {
		return p.packager.Status()
	}
	return nil
}

// Maintain implements live.LadderOutput.
func (o *feedOutput) Maintain() (isInUse bool) {
	o.Flush(nil)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.isInUse()
}
