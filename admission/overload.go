package admission

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"weir/admission/addresses"
	"weir/admission/internal/shed"
	"weir/proxy"
)

// maxPrioritized bounds the remembered addresses of encoders, of health checks, and of delayed handshakes.
const maxPrioritized = 4096

const (
	// prebufferSegments is the number of segments with which a player starts (RFC 8216, section 6.3.3).
	prebufferSegments = 3
	// Players do not take several segments longer than this at once. One may be the subtitles of a whole film.
	maxPrebufferedSegment = 12 * time.Second
)

// errMustWait says that a new viewer is within all limits, but has to wait for CPU.
var errMustWait = &proxy.Refusal{Reason: proxy.Overloaded}

// errGaveUp is the result for a client that has left while it waited.
var errGaveUp = refuse(proxy.Overloaded, "the client has stopped waiting for cpu")

// checkNewViewer applies load shedding, pacing and rate limits. It is called for each new viewer that is within the
// viewer and bandwidth limits.
func (g *Gate) checkNewViewer(id *viewerIdentity) error {
	if reason := cmp.Or(g.shedder.Shortage(), g.connections.shortage()); reason != "" {
		return refuseForLoad(reason)
	}
	rates, now := g.policy().rates, time.Now()
	if id.hasSlot {
		rates = nil
	}
	if err := rates.check(id.client, now); err != nil {
		return err
	}
	switch {
	case id.hasWaited, g.wasPlaying(id.client):
	case g.isReserved():
		return refuseForLoad("the edge was full before its upgrade")
	case !g.shedder.Viewers.TryTake():
		return errMustWait
	}
	return rates.take(id.client, now)
}

// isBusy reports whether new viewers are waiting or refused for lack of resources.
func (g *Gate) isBusy() bool {
	return g.shedder.Reason() != "" || g.shedder.Viewers.Len() > 0 || g.connections.shortage() != ""
}

func refuseForLoad(reason string) *proxy.Refusal {
	return refuseWithRetry(proxy.Overloaded, reason, 5*time.Second, 10*time.Second)
}

func (g *Gate) refuseForCPU(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return errGaveUp
	}
	return refuseForLoad(cmp.Or(g.shedder.Reason(), "no cpu is left for a new viewer (-admission.shed-cpu)"))
}

// awaitCPU waits until there is CPU for a new viewer, or returns a refusal. The wait for its handshake counts too.
func (g *Gate) awaitCPU(ctx context.Context, a netip.Addr) error {
	waited, _ := g.handshakeWaits.Peek(a)
	g.handshakeWaits.Remove(a)
	defer g.observeWait(time.Now())
	if !g.shedder.Viewers.Await(ctx, waited) {
		return g.refuseForCPU(ctx)
	}
	return nil
}

func (g *Gate) observeWait(began time.Time) { g.waits.Observe(time.Since(began).Seconds()) }

// AwaitHandshake implements front.ConnPrioritizer.
func (g *Gate) AwaitHandshake(ctx context.Context, a netip.Addr) error {
	if g.hasPriority(a) || g.shedder.Handshakes.TryTake() {
		g.handshakeWaits.Remove(a)
		return nil
	}
	began := time.Now()
	defer g.observeWait(began)
	if !g.shedder.Handshakes.Await(ctx, 0) && !g.hasPriority(a) { // it may have been admitted on another connection
		return g.countRefusal(g.refuseForCPU(ctx))
	}
	g.handshakeWaits.Add(a, time.Since(began))
	return nil
}

// HasViewer implements front.ConnPrioritizer.
func (g *Gate) HasViewer(a netip.Addr) bool { return g.slots.hasClient(addresses.Client(a)) }

// NoteHealthCheck implements front.ConnPrioritizer.
func (g *Gate) NoteHealthCheck(a netip.Addr) { g.checkers.Add(addresses.Client(a), struct{}{}) }

// hasPriority reports whether the connections of an address come before those of newcomers.
func (g *Gate) hasPriority(a netip.Addr) bool {
	client := addresses.Client(a)
	isRemembered := g.encoders.Contains(client) || g.checkers.Contains(client) || g.wasPlaying(a)
	return isRemembered || g.HasViewer(a) || g.connections.exempt.contains(a)
}

// isAwaitedEncoder reports whether v publishes a stream that has viewers at any edge.
func (g *Gate) isAwaitedEncoder(v *proxy.Viewer) bool {
	if !v.Publish {
		return false
	}
	paths := []string{v.Path, v.LoggedPath()}
	if v.Ladder != nil {
		paths = slices.Concat(paths, v.Ladder.Ladders, v.Ladder.Members)
	}
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	return slices.ContainsFunc(paths, func(path string) bool { return g.slots.clusterCount(countByStream, path) > 0 })
}

// IsStarved reports whether the process has recently had so little CPU that a timeout may be its own fault.
func (g *Gate) IsStarved() bool { return g.shedder.IsStarved() }

func (st *viewerSlotTable) audience() shed.Audience {
	st.mu.Lock()
	defer st.mu.Unlock()
	return shed.Audience{
		Viewers: st.counted - st.visitors + st.parallel, Continuous: st.continuous + st.parallel,
		Batched: st.batched, Prebuffered: st.prebuffered,
	}
}

// countPrebuffer notes how far a viewer's first requests for segments are ahead of real time. Half a segment is left
// out, because the lead shrinks until the next request. st.mu must be held.
func (st *viewerSlotTable) countPrebuffer(p *viewerSlot, segment time.Duration) {
	if p.segments == prebufferSegments || segment > maxPrebufferedSegment {
		return
	}
	p.segments++
	lead := max(p.lead, time.Duration(p.segments)*segment-segment/2-time.Since(p.since))
	st.prebuffered += lead - p.lead
	p.lead = lead
}

// isBatched reports whether the viewer costs one write per frame, but gets all frames that are due in one. The other
// protocols join frames at any load, or pay per byte.
func (v *viewerSlot) isBatched() bool { return v.protocol == "rtsp" && !v.isPublisher() }

// newShedder returns a shedder for the viewers in slots.
func newShedder(cfg *Config, slots *viewerSlotTable) *shed.Shedder {
	s := shed.New(cfg.shedLimits(), cfg.Log.Named("admission"))
	s.Audience = func() shed.Audience {
		a := slots.audience()
		if cfg.FanoutDelay != nil {
			a.Delay = cfg.FanoutDelay()
		}
		return a
	}
	slots.onRemove = s.Viewers.Refund // so that requests for a stream that has not started use up nothing
	return s
}
