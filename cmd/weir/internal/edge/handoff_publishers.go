package edge

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/admin"
	"weir/proxy/stream"
)

// Publishers stay connected to the process that accepted them, through any number of upgrades. The newest process polls
// each older one for its publishers, because one may still be in its handshake during the upgrade, and pulls them.

const (
	// publishersRequest takes the place of a path in a handoff request. The reply is followed by a JSON list. Releases
	// without publishing reply that they have no such stream.
	publishersRequest = "publishers"
	// publishersInterval is how often an older process is polled.
	publishersInterval = time.Second
)

// A publisherHost is a mode that accepts publishers.
type publisherHost interface {
	OwnPublishers() []stream.Publisher
	InheritPublisher(ctx context.Context, p stream.Publisher, link *proxy.Link) (run func(), err error)
}

// olderProcesses returns the older processes of this node that are not known to have exited.
func (n *Node) olderProcesses() (all []streamHandoffEndpoint) {
	for _, u := range n.older {
		if !u.isGone.Load() {
			all = append(all, u.streamHandoffEndpoint)
		}
	}
	return all
}

// inheritPublishers takes over the publishers of older processes, and goes on doing so until stop is called. It is
// called before viewers are accepted, so that none gets a 404.
func (n *Node) inheritPublishers() (stop func()) {
	i := slices.IndexFunc(n.Parts, func(p admin.NamedPart) bool { _, ok := p.Part.(publisherHost); return ok })
	var state upgradeHandoffState
	if i < 0 || n.inherited.DecodeNote(&state) != nil || state.Streams == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, at := range append(state.Older, *state.Streams) {
		h := &publisherHeir{
			from: &streamHandoffUpstream{streamHandoffEndpoint: at}, host: n.Parts[i].Part.(publisherHost), wg: &wg,
			log: n.log,
		}
		n.older = append(n.older, h.from)
		h.poll(ctx)
		wg.Go(func() {
			for !h.from.isGone.Load() && proxy.Sleep(ctx, publishersInterval) {
				h.poll(ctx)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// A publisherHeir takes over the publishers of one older process.
type publisherHeir struct {
	from *streamHandoffUpstream
	host publisherHost
	wg   *sync.WaitGroup
	log  *zap.Logger

	taken []string // IDs; one that has been replaced or kicked here is not taken again
}

func (h *publisherHeir) poll(ctx context.Context) {
	c := h.from.dialOldProcess(ctx, publishersRequest)
	if c == nil {
		return
	}
	defer c.Close()
	var all []stream.Publisher
	if c.SetDeadline(time.Now().Add(handoffDialTimeout)) != nil || json.NewDecoder(c).Decode(&all) != nil {
		return
	}
	var taken []string
	for _, p := range all {
		if slices.Contains(h.taken, p.ID) || h.inherit(ctx, p) {
			taken = append(taken, p.ID)
		}
	}
	h.taken = taken
}

func (h *publisherHeir) inherit(ctx context.Context, p stream.Publisher) bool {
	link := h.from.dialStream(ctx, p.Path)
	if link == nil {
		return false
	}
	run, err := h.host.InheritPublisher(ctx, p, link)
	if err != nil {
		h.log.Debug("cannot inherit a publisher", zap.String("path", p.Path), zap.Error(err))
		return false
	}
	h.wg.Go(run)
	return true
}
