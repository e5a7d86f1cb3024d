package publish

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
)

// A publisherID is the time at which a publisher began to send, in Unix microseconds. It names the publisher's input,
// and makes all edges prefer the same one of two equals.
type publisherID uint64

func (id publisherID) String() string { return strconv.FormatUint(uint64(id), 36) }

func (id publisherID) key(path string) live.StreamKey { return live.InputKey(path, id.String()) }

// An offer is a publisher of a path, at this edge or at another one.
type offer struct {
	id       publisherID
	role     stream.Role
	isStable bool     // its edge has seen it deliver for Config.FailbackDelay
	edge     string   // empty for this edge
	local    *session // nil for another edge
}

// tier orders offers: a stable primary, a stable backup, and then all that are not stable.
func (o offer) tier() uint64 {
	switch {
	case !o.isStable:
		return 2
	case o.role == stream.Backup:
		return 1
	}
	return 0
}

// idBits is the number of low bits of a rank that hold the publisherID.
const idBits = 60

// rank is what an edge announces of an offer. The lowest rank is the best: within a tier, the oldest publisher.
func (o offer) rank() uint64 { return o.tier()<<idBits | uint64(o.id) }

// announcementKey returns the key under which edges announce their publisher of a path in a role.
func announcementKey(path string, role stream.Role) string { return string(role) + ":" + path }

// endTTL is how long an edge announces that an encoder has ended its stream on purpose.
const endTTL = 10 * gossipDelay

// hasEnded reports whether the encoder behind a lost input is known to have ended its stream on purpose.
func (h *Hub) hasEnded(in *input) bool {
	switch {
	case in.offer.edge != "":
		return len(h.directory.Holders(in.key.EndKey())) > 0
	case in.isMember():
		member := h.Feeds.Active(in.key)
		return member != nil && member.IsOver()
	}
	return in.offer.local.hasEnded()
}

// offers returns the publishers of a path in the whole cluster, the best first.
func (h *Hub) offers(path string) (all []offer) {
	for _, s := range h.sessionsAt(path) {
		if s.feed.Load() != nil && s.forwarder == nil {
			all = append(all, s.offer())
		}
	}
	if h.directory != nil {
		for _, role := range []stream.Role{stream.Primary, stream.Backup} {
			for _, held := range h.directory.Holders(announcementKey(path, role)) {
				id, tier := publisherID(held.Rank&(1<<idBits-1)), held.Rank>>idBits
				all = append(all, offer{id: id, role: role, isStable: tier < 2, edge: held.Edge})
			}
		}
	}
	slices.SortFunc(all, func(a, b offer) int { return cmp.Compare(a.rank(), b.rank()) })
	return all
}

// IsDelivering reports whether an encoder delivers path. One at another edge counts for as long as it is announced.
func (h *Hub) IsDelivering(path string) bool {
	return slices.ContainsFunc(h.offers(path), func(o offer) bool { return o.local == nil || !o.local.isSilent() })
}

// PublishedPaths returns the paths that have a publisher at this edge that is not forwarded.
func (h *Hub) PublishedPaths() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	isAlias := func(path string) bool { return h.byPath[path][0].forwarder != nil }
	return slices.DeleteFunc(slices.Collect(maps.Keys(h.byPath)), isAlias)
}

// UpstreamOf implements live.Publishing.
func (h *Hub) UpstreamOf(k live.StreamKey) (proxy.Upstream, proxy.Neighbors) {
	if h.Feeds.IsVariant(k) {
		return variantUpstream{h.cfg.Upstream, h.Feeds}, h.cfg.Neighbors
	}
	if !k.IsInput() || k == fallbackKey(k.Path) || k == live.SuccessorKey(k.Path) {
		return nil, proxy.Neighbors{}
	}
	return inputUpstream{h, k}, proxy.Neighbors{}
}

// fallbackKey returns the key of the input that is pulled from the path's configured source or origins.
func fallbackKey(path string) live.StreamKey { return live.InputKey(path, "fallback") }

// An inputUpstream is the proxy.Upstream of a publisher's input. It dials only the edge that has the publisher.
type inputUpstream struct {
	hub *Hub
	key live.StreamKey
}

// DialRTSP implements proxy.Upstream.
func (u inputUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	for _, o := range u.hub.offers(w.Path) {
		if o.edge != "" && o.id.key(w.Path) == u.key && !w.Direct {
			return u.hub.cfg.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: w.Path, Edge: o.edge})
		}
	}
	return nil, notPublished()
}

// Fetch implements proxy.Upstream.
func (inputUpstream) Fetch(*http.Request, proxy.FetchOptions) (*http.Response, error) {
	return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
}

var errNoPublisher = errors.New("no encoder is publishing this stream")

func notPublished() error { return refusal(proxy.NotFound, errNoPublisher.Error()) }
