package pull

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"weir/proxy"
	"weir/proxy/moment"
	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
)

// A pull is one connection to a source. It is also the source's live.Sink, which notes when each track last delivered.
type pull struct {
	of        *puller
	link      *proxy.Link
	given     *url.URL // the link's URL as the upstream returned it; nil after a redirect
	source    live.Source
	sdp       *sdp.Session
	lacks     string // see live.Partial
	transport live.Transport
	urgent    bool        // viewers were already watching when the connection was made
	another   func() bool // reports whether another origin could serve the feed

	flow      *flow.Flow    // set before the source plays
	delivered []moment.Time // by track: when the last packet arrived

	stop  context.CancelFunc // stops Source.Run
	ended chan struct{}      // closed when Source.Run has returned; nil while it has not started
	err   error              // the result of Source.Run
}

// fromEdge reports whether the source is a peer edge. pl may be nil.
func (pl *pull) fromEdge() bool { return pl != nil && pl.link.Mark != "" }

// describe opens the source and reads its SDP.
func (pl *pull) describe(ctx context.Context) error {
	p := pl.of
	source, err := p.cfg.Open(ctx, pl.link, live.OpenOptions{
		Log: p.feed.Log, Query: p.feed.Query, Timeout: p.cfg.Timeout, IsReconnect: p.again, HasAlternative: pl.another,
	})
	if err != nil {
		if ctx.Err() != nil && !answered(err) && !errors.Is(err, ctx.Err()) {
			err = ctx.Err()
		}
		return refusal(fmt.Errorf("describe at %s: %w", pl.link.Origin, err))
	}
	pl.source = source
	if partial, ok := source.(live.Partial); ok {
		pl.lacks = partial.Missing()
	}
	if !pl.link.RTSP() { // no health check covers such a source
		pl.link.Fail(nil)
	}
	pl.sdp = source.Description()
	pl.delivered = make([]moment.Time, len(pl.sdp.Media))
	p.pulse.Reset()
	return nil
}

// handOver gives up a connection that has only been described, and returns it for the next mode. A connection to a
// peer, or one that was redirected, is closed instead, and the result is nil.
func (pl *pull) handOver() *proxy.DescribeResult {
	var d *proxy.DescribeResult
	if h, ok := pl.source.(live.Hijacker); ok && !pl.fromEdge() && pl.given != nil {
		d = h.Hijack()
	}
	if d == nil {
		pl.close()
		return nil
	}
	pl.of.current = nil
	link := *pl.link
	link.URL = pl.given
	d.Link, d.Query = &link, pl.of.feed.Query
	return d
}

func (pl *pull) setUp(ctx context.Context) (err error) {
	n, ok := pl.source.(live.Negotiator)
	if !ok {
		return nil
	}
	if pl.transport, err = n.Setup(ctx, pl.transport); errors.Is(err, live.ErrRetryOverTCP) {
		return pl.redialTCP(ctx)
	}
	if err != nil {
		return refusal(fmt.Errorf("set up at %s: %w", pl.link.Origin, err))
	}
	return nil
}

// play starts the source. If no packet arrives with TransportAuto, it falls back to TCP.
func (pl *pull) play(ctx context.Context, into *flow.Flow) error {
	pl.flow = into
	n, negotiates := pl.source.(live.Negotiator)
	if negotiates {
		if err := n.Play(ctx, pl); err != nil {
			return refusal(fmt.Errorf("play at %s: %w", pl.link.Origin, err))
		}
	}
	pl.startRun()
	if !negotiates || pl.transport != live.TransportAuto || pl.awaitFirstPacket(ctx) {
		return nil
	}
	pl.of.transport = live.TransportTCP
	if err := pl.redialTCP(ctx); err != nil {
		return err
	}
	return pl.play(ctx, pl.of.feed.Attach(pl.sdp))
}

func (pl *pull) startRun() {
	if f, ok := pl.source.(live.Follower); ok {
		f.Follow(pl.of.before)
		pl.of.before = f
	}
	ctx, stop := context.WithCancel(context.Background())
	pl.stop, pl.ended = stop, make(chan struct{})
	go func() {
		defer close(pl.ended)
		defer proxy.Recover(pl.of.feed.Log, proxy.ScopeSource, func(cause error) { pl.err = cause })
		pl.err = pl.source.Run(ctx, pl)
	}()
}

// udpProbeTimeout is how long the first packet may take over UDP, which a firewall may drop silently.
const udpProbeTimeout = 3 * time.Second

func (pl *pull) awaitFirstPacket(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, udpProbeTimeout)
	defer cancel()
	for {
		select {
		case <-time.After(10 * time.Millisecond):
			if _, isActive := pl.of.pulse.ActiveFor(); isActive {
				return true
			}
		case <-pl.ended:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// redialTCP replaces the source with a new one at the same origin, and sets that up over TCP.
func (pl *pull) redialTCP(ctx context.Context) error {
	pl.closeSource()
	f, was := pl.of.feed, pl.sdp
	link, err := f.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: f.Path, Direct: true, Origin: pl.link.Origin})
	if err != nil {
		return proxy.Refused(err)
	}
	pl.link.Close()
	link.URL = pl.link.URL
	pl.link, pl.transport = link, live.TransportTCP
	if err := pl.describe(ctx); err != nil {
		return err
	}
	if !sdp.Compatible(was, pl.sdp, false) {
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: errOther}
	}
	return pl.setUp(ctx)
}

// close ends the session at the origin, and returns when no more packets can arrive.
func (pl *pull) close() {
	pl.of.current = nil
	defer pl.link.Close()
	pl.closeSource()
}

func (pl *pull) closeSource() {
	if pl.ended != nil {
		pl.stop()
		<-pl.ended
	}
	source := pl.source
	if pl.source, pl.ended = nil, nil; source != nil {
		source.Close()
	}
}

// Packet implements live.Sink.
func (pl *pull) Packet(track int, pkt []byte, now time.Time) {
	pl.delivered[track].Store(now)
	pl.of.pulse.Observe(now)
	pl.flow.Packet(track, pkt, now)
}

// Report implements live.Sink.
func (pl *pull) Report(track int, ntp uint64, ts uint32) { pl.flow.SenderReport(track, ntp, ts) }

// Lost implements live.Sink.
func (pl *pull) Lost(n int) { pl.of.feed.CountLost(n) }

// Title implements live.Sink.
func (pl *pull) Title(title string) { pl.flow.SetTitle(title) }
