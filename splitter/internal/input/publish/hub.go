// Package publish accepts the streams that encoders push, whatever their protocol, and decides which of them the
// viewers of a path see.
//
//	primary ──► input feed ──┐
//	backup  ──► input feed ──┼──► selector ──► the path's feed ──► viewers
//	fallback ─► input feed ──┘
//
// Each publisher fills a hidden feed of its own, called an input (see live.StreamKey.IsInput). A standby therefore has
// a GOP cache to take over from, and other edges can pull one particular publisher. The feed of the path gets the
// packets of the best input that delivers, which then stores none itself.
//
// The same selector chooses among the members of a ladder of -abr; see ranking.
//
// Below a prefix with #origin there is no selector: a forwarder pushes the input to an origin.
//
// A protocol calls Hub.Accept or Hub.Admit, and then Publisher.Run with the connection as a live.Source.
//
// Hub.mu is never held while another package is called.
package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/push"
)

// Config configures a Hub.
type Config struct {
	Rules     Rules
	Pull      live.PullFunc          // supplies all feeds that do not come from a publisher at this edge
	Open      live.OpenSourceFunc    // for Hub.Inherit
	IsAsset   func(path string) bool // reports whether -vod maps a path; may be nil
	Gate      proxy.Admitter
	Recorder  *outcome.Recorder // may be nil
	Upstream  proxy.Upstream    // dials other edges, and origins
	Origins   proxy.Origins     // those behind Upstream; may be nil
	Neighbors proxy.Neighbors
	Log       *zap.Logger
	Metrics   prometheus.Registerer

	// ConnectOrigin is a push.ConnectFunc for a forwarded publisher with the given data messages.
	ConnectOrigin func(context.Context, *proxy.Link, *flv.DataRelay) (push.OriginSession, error)

	Timeout          time.Duration // how long a path counts as live without media
	ReconnectTimeout time.Duration // how long viewers wait for a publisher, and how long a silent one stays connected
	FailbackDelay    time.Duration // see live.IsStable
	Strict           bool          // inputs of one path must have the same parameter sets, too
}

// A Hub holds the publishers of a node.
type Hub struct {
	// Feeds is the registry whose RegistryConfig has the hub as Publishing and Hub.Pull as Pull. It must be set before
	// the hub is used.
	Feeds *live.Registry

	cfg         Config
	rules       Index
	directory   proxy.Directory // nil without a cluster
	metrics     metrics
	placements  *push.Placements
	connections push.Connections

	fallbacks       *fallbackLimiter
	fallbackWarning rate.Sometimes
	fallbackPeriods simplelru.LRUCache[string, fallbackPeriod] // by path
	hasYielded      atomic.Bool

	firstHost   atomic.Pointer[string] // see noteHost
	hostWarning sync.Once

	mu        sync.Mutex
	byPath    map[string][]*Publisher // at most one of each role, except at an alias
	selectors map[string]*selector    // the newest of each path
	lastID    publisherID

	forwardedBy map[string]olderForwarding // by older process
}

var _ live.Publishing = (*Hub)(nil)

// NewHub returns a hub without publishers, and registers its metrics.
func NewHub(cfg Config) *Hub {
	cfg.Origins = cmp.Or[proxy.Origins](cfg.Origins, proxy.NoOrigins{})
	h := &Hub{
		cfg: cfg, rules: cfg.Rules.Index(), metrics: newMetrics(cfg.Metrics), fallbacks: newFallbackLimiter(),
		byPath: map[string][]*Publisher{}, selectors: map[string]*selector{}, directory: cfg.Neighbors.Directory,
		placements: push.NewPlacements(cfg.Neighbors), forwardedBy: map[string]olderForwarding{},
	}
	h.fallbackWarning.Interval = time.Minute
	h.fallbackPeriods, _ = lru.New[string, fallbackPeriod](maxKnownPaths) // fails only for a size below 1
	return h
}

// Accept checks the address and the credentials of a client that wants to publish v.Path, and then calls Admit. It is
// for protocols with a listener of their own.
func (h *Hub) Accept(ctx context.Context, v *proxy.Viewer) (*Publisher, error) {
	v.Publish, v.Route.Alias = true, h.Alias(v.Path)
	if err := h.cfg.Gate.Check(ctx, v); err != nil {
		return nil, h.refuse(v, err)
	}
	return h.Admit(ctx, v)
}

// Admit reserves v.Path for a client that has passed Admitter.Check with v.Publish set. It may wait for
// replaceTimeout, and for an origin. Its error is a *proxy.Refusal, whose Detail may be shown to the client. The caller
// must close the publisher, which also ends when ctx is done.
func (h *Hub) Admit(ctx context.Context, v *proxy.Viewer) (*Publisher, error) {
	v.Route.Alias = h.Alias(v.Path)
	role, err := h.validate(v)
	if err != nil {
		return nil, h.refuse(v, err)
	}
	p := newPublisher(ctx, h, v, role)
	if err = h.claim(p); err == nil {
		p.ticket, err = h.cfg.Gate.Admit(proxy.WithStopper(ctx, kicker{p}), v)
	}
	if err == nil && p.forwarder != nil {
		err = p.forwarder.open(p.ctx)
	}
	if err != nil {
		outcome.DiscardSession(p.ticket)
		p.Close()
		return nil, h.refuse(v, err)
	}
	return p, nil
}

// validate returns the role that v requests, if its path accepts publishers.
func (h *Hub) validate(v *proxy.Viewer) (stream.Role, error) {
	switch r, isListed := h.rules.match(v.Path); {
	case !v.Publish || v.Peer:
		return "", refusal(proxy.Forbidden, "the credentials do not allow publishing")
	case h.Feeds.IsLadder(v.Path):
		return "", refusal(proxy.ReadOnly, "this path is a ladder (-abr); publish to its members")
	case !isListed:
		return "", refusal(proxy.ReadOnly, "this path is not open for publishing (-publish)")
	case h.Feeds.IsReserved(v.Path):
		return "", refusal(proxy.ReadOnly, "this path has a configured source that is not marked as #fallback")
	case h.isAsset(r, v.Path):
		return "", refusal(proxy.ReadOnly, "this path belongs to a VOD asset (-vod)")
	case r.IsForwarded: // the query is the origin's
		if err := h.forwardedKey(v).CheckRTMP(); err != nil {
			return "", refusal(proxy.BadRequest, err.Error())
		}
		return stream.Primary, nil
	}
	return parseRole(v.Query)
}

func refusal(why proxy.Reason, detail string) *proxy.Refusal {
	return &proxy.Refusal{Reason: why, Detail: detail, Err: errors.New(detail)}
}

// refuse logs and counts a refusal, and returns it with a Detail.
func (h *Hub) refuse(v *proxy.Viewer, err error) error {
	r := *proxy.Refused(err)
	if r.Reason == proxy.Unauthorized { // its description mentions a challenge, which RTMP and SRT do not have
		r.Detail = cmp.Or(r.Detail, "the user name, password or token is missing or wrong")
	}
	r.Detail = cmp.Or(r.Detail, r.Reason.Description())
	h.metrics.refused.WithLabelValues(string(r.Reason)).Inc()
	h.NoteRefusal(v, err)
	if v.Method != http.MethodPost { // WHIP's refusal is recorded with its HTTP response
		h.cfg.Recorder.Refuse(v, "PUBLISH", err)
	}
	return &r
}

// NoteRefusal reports a refused publisher to the operator. Accept and Admit do that for their own errors.
func (h *Hub) NoteRefusal(v *proxy.Viewer, err error) {
	refused := alert.Refusal{Path: v.LoggedPath(), Protocol: v.Protocol, Addr: v.Addr, Err: err}
	h.Feeds.States.Alerts.NoteRefusal(h.cfg.Log, refused)
}

// replaceTimeout is how long a publisher waits for the one in its place to fall silent. An encoder often reconnects
// before its old connection is known to be dead. Replacing one that delivers would let two encoders displace each other
// for ever.
const replaceTimeout = 2 * time.Second

var errReplaced = errors.New("replaced by a new connection")

// claim registers p, once its role at its path is free.
func (h *Hub) claim(p *Publisher) error {
	for began := time.Now(); ; {
		switch other := h.register(p); {
		case other == nil:
			return nil
		case other.isSilent(): // it still holds its admission slot, so wait for it to close
			other.stop(errReplaced)
		case time.Since(began) > replaceTimeout:
			return refusal(proxy.AlreadyPublished, fmt.Sprintf("this path already has a %s publisher", p.role))
		}
		if !proxy.Sleep(p.ctx, pollInterval/2) {
			return p.ctx.Err()
		}
	}
}

// register adds p, or returns the publisher that is in its place.
func (h *Hub) register(p *Publisher) (other *Publisher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.byPath[p.path] {
		if o.role == p.role && o.forwarder.encoderKey() == p.forwarder.encoderKey() {
			return o
		}
	}
	p.since = time.Now()
	h.byPath[p.path] = append(h.byPath[p.path], p)
	return nil
}

func (h *Hub) unregister(p *Publisher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byPath[p.path] = slices.DeleteFunc(h.byPath[p.path], func(o *Publisher) bool { return o == p })
	if len(h.byPath[p.path]) == 0 {
		delete(h.byPath, p.path)
	}
}

func (h *Hub) nextID() publisherID {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastID = max(h.lastID+1, publisherID(time.Now().UnixMicro()))
	return h.lastID
}

// addSelector makes wakeSelector reach s, until remove is called.
func (h *Hub) addSelector(s *selector) (remove func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.selectors[s.feed.Path] = s
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.selectors[s.feed.Path] == s {
			delete(h.selectors, s.feed.Path)
		}
	}
}

// wakeSelector makes the selector of a path, if there is one, look at the path's publishers again.
func (h *Hub) wakeSelector(path string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.selectors[path]; s != nil {
		s.wake()
	}
}

// sessionsAt returns the sessions of a path's publishers at this edge.
func (h *Hub) sessionsAt(path string) (all []*session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.byPath[path] {
		if s := p.session.Load(); s != nil {
			all = append(all, s)
		}
	}
	return all
}

// isConnecting reports whether a publisher of the path has just been admitted here, and is about to send.
func (h *Hub) isConnecting(path string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.byPath[path], func(p *Publisher) bool {
		s := p.session.Load()
		return (s == nil || s.feed.Load() == nil) && time.Since(p.since) < connectTimeout
	})
}

// connectTimeout is how long a new viewer waits for a publisher that is connecting. OBS takes up to 3 s to reveal its
// tracks.
const connectTimeout = 5 * time.Second

// IsOpen reports whether a path accepts publishers, and shows them to its viewers.
func (h *Hub) IsOpen(path string) bool {
	_, ok := h.ruleOf(path)
	return ok
}

// Accepts is like IsOpen, but includes the paths whose publishers are forwarded.
func (h *Hub) Accepts(path string) bool {
	_, ok := h.openRule(path)
	return ok
}

// ruleOf returns the rule of a path. ok is false unless its viewers see its publishers.
func (h *Hub) ruleOf(path string) (r Rule, ok bool) {
	r, ok = h.openRule(path)
	return r, ok && !r.IsForwarded
}

// openRule returns the rule of a path. ok is false unless the path accepts publishers.
func (h *Hub) openRule(path string) (r Rule, ok bool) {
	r, ok = h.rules.match(path)
	return r, ok && !h.Feeds.IsReserved(path) && !h.isAsset(r, path)
}

// isAsset reports whether a path of the rule r belongs to VOD. It does not if r is the more specific of the two, as
// /live is beside the pattern /*.
func (h *Hub) isAsset(r Rule, path string) bool {
	isMapped := h.cfg.IsAsset
	if isMapped == nil || !isMapped(path) {
		return false
	}
	isInsidePattern := isMapped(r.Prefix) && isMapped(r.Prefix+"/*")
	return !isInsidePattern
}

// HasPublisher implements live.Publishing.
func (h *Hub) HasPublisher(path string) bool {
	if _, ok := h.ruleOf(path); ok {
		return len(h.offers(path)) > 0
	}
	return slices.ContainsFunc(h.Feeds.Members(path), h.HasPublisher)
}

// PublishedSince implements live.Publishing.
func (h *Hub) PublishedSince(path string) time.Time {
	// The publishers of an upgrade are all inherited at once.
	if all := h.sessionsAt(path); len(all) == 1 && !all[0].isInherited {
		return all[0].since
	}
	return time.Time{}
}

// IgnoresQuery implements live.Publishing.
func (h *Hub) IgnoresQuery(path string) bool {
	r, ok := h.ruleOf(path)
	return ok && (r.Fallback != "" || !h.Feeds.HasOrigins() || len(h.offers(path)) > 0)
}

// Pull implements live.PullFunc for all feeds of the node.
func (h *Hub) Pull(ctx context.Context, f *live.Feed) error {
	if !f.IsInput() && h.Feeds.IsLadder(f.Path) {
		return h.pullLadder(ctx, f)
	}
	if live.Height(f.Query) > 0 && (h.Feeds.IsSource(f.Path) || h.IgnoresQuery(f.Path)) {
		return h.pullVariant(ctx, f)
	}
	if f.Query == "" {
		if r, ok := h.ruleOf(f.Path); ok {
			return h.pullPublished(ctx, f, r)
		}
	}
	for _, s := range h.sessionsAt(f.Path) {
		if s.id.key(f.Path) == f.StreamKey {
			return s.pull(ctx, f)
		}
	}
	return h.cfg.Pull(ctx, f)
}

// awaitAnnouncements waits until the publishers and the claims of other edges are known.
func (h *Hub) awaitAnnouncements(ctx context.Context) {
	if h.directory != nil {
		h.directory.AwaitAnnouncements(ctx)
	}
}

// sessions returns the sessions of all publishers at this edge.
func (h *Hub) sessions() (all []*session) {
	h.mu.Lock()
	paths := slices.Sorted(maps.Keys(h.byPath))
	h.mu.Unlock()
	for _, path := range paths {
		all = append(all, h.sessionsAt(path)...)
	}
	return all
}

// Publishers returns the publishers at this edge that have begun to send, sorted by path. With ownOnly, it leaves out
// those of Inherit, and those that are forwarded.
func (h *Hub) Publishers(ownOnly bool) (all []stream.Publisher) {
	for _, s := range h.sessions() {
		isOmitted := ownOnly && (s.isInherited || s.forwarder != nil)
		if f := s.feed.Load(); f != nil && !isOmitted {
			all = append(all, s.status(f))
		}
	}
	if ownOnly {
		return all
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, older := range h.forwardedBy {
		all = append(all, older.publishers...)
	}
	slices.SortStableFunc(all, func(a, b stream.Publisher) int { return cmp.Compare(a.Path, b.Path) })
	return all
}

// Disconnect ends the publisher with the given stream.Publisher.ID, and reports whether there is one.
func (h *Hub) Disconnect(id string) bool {
	for _, s := range h.sessions() {
		if s.id.String() == id {
			s.stop(errKicked)
			return true
		}
	}
	return false
}

// Yield says that encoders connect to a new process from now on. Without a proxy.Successor, viewers then do not wait
// for one that has left.
func (h *Hub) Yield() { h.hasYielded.Store(true) }
