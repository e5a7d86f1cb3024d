package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/httprule"
)

// The durations of an operator's orders that state none.
const (
	DefaultBanDuration  = 24 * time.Hour
	DefaultKickDuration = time.Minute
)

var (
	errKicked   = outcome.AdmissionError("viewer was disconnected by an operator")
	errDraining = alert.Drain.Wrap(errors.New("draining, set through the admin API"))
)

// A ViewerList is a page of one edge's viewers, newest first.
type ViewerList struct {
	Viewers []ViewerStatus `json:"viewers"`
	Total   int            `json:"total"`
	More    bool           `json:"more"`
}

// ListViewers implements Operator.
func (g *Gate) ListViewers(_ context.Context, query url.Values) (list ViewerList, err error) {
	limit, err := ParseLimit(query)
	if err != nil {
		return list, err
	}
	want, err := parseViewerFilter(query)
	if err != nil {
		return list, badRequest("%v", err)
	}
	list.Viewers, list.Total, list.More = g.slots.list(want, limit)
	return list, nil
}

func parseViewerFilter(q url.Values) (want viewerFilter, err error) {
	want = viewerFilter{
		user: q.Get("user"), tokenID: q.Get("token_id"),
		pathText: strings.ToLower(q.Get("path_contains")), userText: strings.ToLower(q.Get("user_contains")),
		isConnected: q.Get("connected") == "true", omitsPublishers: q.Get("publishers") == "false",
	}
	if a := q.Get("address"); a != "" {
		want.prefix, err = parsePrefix(a)
		if err != nil {
			return want, fmt.Errorf("%.60q is not an IP address or prefix", a)
		}
	}
	if p := q.Get("path"); p != "" {
		want.path, err = proxy.CleanPath(p)
		if err != nil {
			return want, err
		}
	}
	if id := q.Get("before"); id != "" {
		want.before, err = strconv.ParseUint(id, 36, 64)
		if err != nil {
			return want, fmt.Errorf("%.60q is not the ID of a viewer", id)
		}
	}
	return want, nil
}

// Kick implements Operator. It fails only if there is no such viewer.
func (g *Gate) Kick(_ context.Context, id string, d time.Duration) (ViewerStatus, error) {
	viewer, served, ok := g.slots.kick(id, time.Now().Add(d))
	if !ok {
		return viewer, problem.New(http.StatusNotFound, "no such viewer; it may have disconnected")
	}
	for _, s := range served {
		s.End()
	}
	g.log.Info("viewer disconnected by an operator", zap.String("address", viewer.Address),
		zap.String("user", viewer.User), zap.String("path", viewer.Path), zap.Duration("for", d))
	return viewer, nil
}

// Block implements Operator.
func (g *Gate) Block(_ context.Context, v ViewerStatus, d time.Duration) error {
	client, err := parseBanClient(v.Address)
	if err != nil {
		return badRequest("%v", err)
	}
	key := httpSlotKey{addr: client, subject: v.User, stream: v.Path}
	for _, s := range g.slots.block(key, time.Now().Add(d)) {
		s.End()
	}
	return nil
}

// A BlockList is one edge's blocks.
type BlockList struct {
	Blocks []BlockStatus `json:"blocks"`
}

// ListBlocks returns the viewers that are blocked after a kick.
func (g *Gate) ListBlocks() BlockList {
	all := []BlockStatus{}
	for _, b := range g.Blocks() {
		all = append(all, BlockStatus{formatClient(b.Client), b.User, httprule.RedactTokens(b.Stream), b.Until})
	}
	return BlockList{all}
}

// LiftBlocks ends the blocks of all viewers in a prefix.
func (g *Gate) LiftBlocks(p netip.Prefix) {
	g.slots.unblock(p)
	g.log.Info("blocks lifted", zap.Stringer("address", p))
}

// A streamStatus is a stream with viewers, as listed by the admin API.
type streamStatus struct {
	Path    string        `json:"path"`
	Viewers int           `json:"viewers"`
	Rate    proxy.BitRate `json:"viewer_bits_per_second,omitempty"` // measured bitrate per viewer
}

// A streamList is the response of GET /streams.
type streamList struct {
	Streams []streamStatus `json:"streams"`
	Total   int            `json:"total"`
	More    bool           `json:"more"`
}

func (g *Gate) listStreams(limit int) streamList {
	all := g.slots.streamStatuses()
	slices.SortFunc(all, func(a, b streamStatus) int {
		return cmp.Or(b.Viewers-a.Viewers, cmp.Compare(a.Path, b.Path))
	})
	return streamList{all[:min(limit, len(all))], len(all), len(all) > limit}
}

// TotalAudience returns the number of this edge's viewers, without publishers, and the bitrate to all of them.
func (g *Gate) TotalAudience() (viewers int, egress proxy.BitRate) {
	s := g.slots.status()
	viewers = s.Viewers - s.Publishers
	if viewers+s.Guests == 0 {
		return 0, 0 // the moving averages never quite reach 0
	}
	return viewers, s.Sent + s.Downloads
}

// CountViewers returns the number of this edge's viewers at or below a canonical path.
func (g *Gate) CountViewers(path string) int {
	_, total, _ := g.slots.list(viewerFilter{path: path, omitsPublishers: true}, 0)
	return total
}

// StreamViewers returns the number of this edge's viewers of one stream.
func (g *Gate) StreamViewers(path string) int {
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	return g.slots.streamViewers(path)
}

// HasGuests reports whether this edge serves a stream to viewers that another edge counts.
func (g *Gate) HasGuests(path string) bool {
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	usage := g.slots.streams[path]
	return usage != nil && usage.slots > usage.viewers
}

// An Audience describes the current viewers of a stream at this edge.
type Audience struct {
	Viewers    int
	Since      time.Time                  // when the first of them was admitted
	HasPlayers bool                       // one of them has been served more than manifests
	Egress     proxy.BitRate              // to all viewers
	MaxEgress  proxy.BitRate              // to one viewer
	Deliveries [proxy.CacheHit + 1]uint64 // the responses of HTTP origins, by proxy.Delivery

	CachedBytes, FilledBytes int64 // see proxy.Ticket.CountCached
}

// Declaration returns what the manifests of a cached or relayed HTTP stream declare.
func (g *Gate) Declaration(stream string) stream.Declaration { return g.streams.declared.Get(stream) }

// isWatching reports whether a slot receives media, unlike a publisher or a client that has fetched only a page, an
// icon or a health check. An open response may be a radio stream. table.mu must be held.
func (v *viewerSlot) isWatching() bool {
	if v.isForPages {
		return false
	}
	if v.download && v.open == 0 {
		return isStandalone(playlist.Of(v.stream))
	}
	return !v.isPublisher()
}

// Audiences returns the streams that have viewers.
func (g *Gate) Audiences() map[string]Audience {
	st := g.slots
	st.mu.Lock()
	defer st.mu.Unlock()
	all := make(map[string]Audience, len(st.streams))
	add := func(title string, slot *viewerSlot) {
		a, titles := all[title], int64(1+len(slot.others)) // a slot's bytes are not counted by title
		a.Viewers = st.streamViewers(title) + st.otherViewers[title]
		a.HasPlayers = a.HasPlayers || slot.hasMedia
		if a.Since.IsZero() || slot.since.Before(a.Since) {
			a.Since = slot.since
		}
		a.Egress += slot.egress / proxy.BitRate(titles)
		a.MaxEgress = max(a.MaxEgress, slot.egress/proxy.BitRate(titles))
		a.CachedBytes += slot.cached.Load() / titles
		a.FilledBytes += slot.filled.Load() / titles
		for d := range a.Deliveries {
			a.Deliveries[d] += uint64(slot.deliveries[d].Load())
		}
		all[title] = a
	}
	for _, slot := range st.slots {
		if slot.isWatching() {
			add(slot.stream, slot)
		}
		for _, o := range slot.others {
			add(o.title, slot)
		}
	}
	return all
}

func (st *viewerSlotTable) streamStatuses() []streamStatus {
	st.mu.Lock()
	defer st.mu.Unlock()
	all := make([]streamStatus, 0, len(st.streams))
	for path, s := range st.streams {
		all = append(all, streamStatus{httprule.RedactTokens(path), s.viewers, s.rate})
	}
	return all
}

// SetDrain starts or stops failing the readiness check. New viewers that cannot be redirected are still admitted while
// the node drains, because refusing them would only cause a playback error.
func (g *Gate) SetDrain(on bool) {
	if g.draining.Swap(on) != on {
		g.log.Info("drain state changed through the admin API", zap.Bool("draining", on))
	}
	g.refreshRoom()
}

// IsDraining reports whether an operator has drained the node through the admin API.
func (g *Gate) IsDraining() bool { return g.draining.Load() }
