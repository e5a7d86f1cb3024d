package edge

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"weir/admission"
	"weir/passthrough/origin"
	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter"
)

// Publishers stay connected to the process that accepted them, through any number of upgrades. The newest process polls
// each older one for its publishers, because one may still be in its handshake during the upgrade, and pulls them.
// Those that are forwarded to an origin are only listed: their process learns of origins and drains, and moves them.

const (
	// publishersInterval is how often an older process is polled.
	publishersInterval = time.Second
	// maxConcurrentInherits limits the publishers that are being dialed. On a busy machine, each reply waits for the
	// scheduler of both processes.
	maxConcurrentInherits = 64
)

// An inheritanceState says what has become of a publisher of an older process.
type inheritanceState int

const (
	publisherNew inheritanceState = iota
	publisherPulled
	publisherEnded  // it was replaced or banned, or its pull has failed
	publisherKicked // releases 1 to 3 cannot be asked to disconnect it, so it must stay off the air
)

// disconnectPublisher ends a publisher in all processes of this node, and reports whether there was one.
func (n *Node) disconnectPublisher(id string) bool {
	isFound := n.splitter != nil && n.dropPublisher(id)
	for _, p := range n.older {
		if wasThere, _ := callProcess[bool](context.Background(), p, disconnectRequest, id); wasThere {
			isFound = true
		}
	}
	return isFound
}

// dropPublisher ends a publisher in this process for good, and reports whether there was one.
func (n *Node) dropPublisher(id string) bool {
	for _, p := range n.older {
		p.setPublisherState(id, publisherKicked, publisherPulled, publisherEnded)
	}
	return n.splitter.DisconnectPublisher(id)
}

// reportForwarded serves forwardedRequest.
func (n *Node) reportForwarded(drains []string) []splitter.ForwardedPublisher {
	n.reloader.origins.SetRTMPDrains(drains)
	return n.splitter.ForwardedPublishers()
}

// An originList holds the origins of a process. Its JSON form is shared with other releases.
type originList struct {
	Configured []string // the values of -origin
	Found      []report.DiscoveredOrigin
}

func (n *Node) originList() (l originList) {
	if n.discovery != nil {
		l.Found = n.discovery.snapshot()
	}
	n.reloader.mu.Lock()
	defer n.reloader.mu.Unlock()
	l.Configured = n.reloader.configured.Origins
	return l
}

// replaceRTMPOrigins serves originsRequest. It returns the text of an error, as for an option of a later release.
func (n *Node) replaceRTMPOrigins(l originList) (problem string) {
	if n.discovery != nil {
		n.reloader.origins.Discover(l.Found)
	}
	isRTMP := func(origin string) bool { return strings.HasPrefix(strings.ToLower(origin), "rtmp") }
	r := n.reloader
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.configured
	o.Origins = slices.DeleteFunc(slices.Clone(o.Origins), isRTMP)
	o.Origins = append(o.Origins, slices.DeleteFunc(l.Configured, func(s string) bool { return !isRTMP(s) })...)
	if slices.Equal(o.Origins, r.configured.Origins) {
		return ""
	}
	if err := r.applySources(o); err != nil {
		return err.Error()
	}
	return ""
}

// setPublisherState changes the state of a publisher if it is one of from, and reports whether it did.
func (p *olderProcess) setPublisherState(id string, to inheritanceState, from ...inheritanceState) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(from, p.publishers[id]) {
		return false
	}
	p.publishers[id] = to
	return true
}

// forgetPublishersExcept drops the state of the publishers that have disconnected.
func (p *olderProcess) forgetPublishersExcept(connected []stream.Publisher) {
	isConnected := map[string]bool{}
	for _, pub := range connected {
		isConnected[pub.ID] = true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.publishers, func(id string, _ inheritanceState) bool { return !isConnected[id] })
}

// kickedPublishers returns the IDs of the kicked publishers that may still be connected to an older process.
func (all olderProcesses) kickedPublishers() (ids []string) {
	for _, p := range all {
		p.mu.Lock()
		for id, state := range p.publishers {
			if state == publisherKicked && !p.isGone.Load() {
				ids = append(ids, id)
			}
		}
		p.mu.Unlock()
	}
	return ids
}

// inheritPublishers takes over the publishers of older processes, and goes on doing so until stop is called. It is
// called before viewers are accepted, so that none gets a 404.
func (n *Node) inheritPublishers() (stop func()) {
	h := &publisherHeir{
		host: n.splitter, gate: n.admission, origins: n.reloader.origins, list: n.originList, log: n.log,
		released: n.inherited.Released(),
	}
	h.warning.Interval = time.Hour
	if h.host == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	for _, from := range n.older {
		h.poll(ctx, from)
		h.wg.Go(func() {
			defer h.host.SetForwardedBy(from.origin, nil)
			for !from.isGone.Load() && proxy.Sleep(ctx, publishersInterval) {
				h.poll(ctx, from)
			}
		})
	}
	return func() { cancel(); h.wg.Wait() }
}

// A publisherHeir takes over the publishers of older processes.
type publisherHeir struct {
	host     *splitter.Splitter
	gate     *admission.Gate
	origins  *origin.Balancer
	released <-chan struct{}
	list     func() originList
	log      *zap.Logger
	warning  rate.Sometimes
	wg       sync.WaitGroup
}

func (h *publisherHeir) poll(ctx context.Context, from *olderProcess) {
	all, ok := askOlder[[]stream.Publisher](ctx, from, publishersRequest)
	if !ok {
		return
	}
	forwarded, _ := callProcess[[]splitter.ForwardedPublisher](ctx, from, forwardedRequest, h.origins.RTMPDrains())
	h.host.SetForwardedBy(from.origin, forwarded)
	if len(forwarded) > 0 && proxy.IsClosed(h.released) { // until then, the upgrade may fail
		h.sendOrigins(ctx, from)
	}
	from.forgetPublishersExcept(all)
	var dials errgroup.Group
	dials.SetLimit(maxConcurrentInherits)
	for _, p := range all {
		wanted := []inheritanceState{publisherNew}
		if p.State != stream.PublisherSilent { // a silent one would compete with the connection that replaces it
			wanted = append(wanted, publisherEnded)
		}
		if addr, err := netip.ParseAddrPort(p.Address); err == nil && !h.gate.IsAddressAllowed(addr.Addr()) {
			h.host.DisconnectPublisher(p.ID) // its own process may be of a release that cannot be sent bans
		} else if from.setPublisherState(p.ID, publisherPulled, wanted...) {
			dials.Go(func() error { h.inherit(ctx, from, p); return nil })
		}
	}
	dials.Wait() //nolint:errcheck // no function returns one
}

// sendOrigins lets the forwarded publishers of an older process move to origins that were added after the upgrade.
func (h *publisherHeir) sendOrigins(ctx context.Context, to *olderProcess) {
	if problem, _ := callProcess[string](ctx, to, originsRequest, h.list()); problem != "" {
		h.warning.Do(func() {
			h.log.Warn("an old process cannot use the current origins; its encoders keep the previous ones until they "+
				"reconnect", zap.String("error", problem))
		})
	}
}

func (h *publisherHeir) inherit(ctx context.Context, from *olderProcess, p stream.Publisher) {
	end := func() { from.setPublisherState(p.ID, publisherEnded, publisherPulled) }
	link := from.dialStream(ctx, p.Path)
	if link == nil {
		end()
		return
	}
	run, err := h.host.InheritPublisher(ctx, p, link)
	if err != nil {
		h.log.Debug("cannot inherit a publisher", zap.String("path", p.Path), zap.Error(err))
		end()
		return
	}
	h.wg.Go(func() {
		defer end()
		run()
	})
}
