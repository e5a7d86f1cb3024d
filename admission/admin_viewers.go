package admission

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
)

const (
	defaultBanDuration  = 24 * time.Hour
	defaultKickDuration = time.Minute
)

var (
	errKicked   = outcome.AdmissionError("viewer was disconnected by an operator")
	errDraining = alert.Drain.Wrap(errors.New("draining, set through the admin API"))
)

// routeViewers registers the admin routes that list and disconnect viewers. Durations are written as 90s or 24h.
//
//	GET /viewers         ?limit=N&address=PREFIX&user=NAME&path=PATH&before=ID: {"viewers": […], "total", "more"}
//	DELETE /viewers/ID   disconnects a viewer and blocks it from that stream for ?for=1m: {"expelled": {…}}
//	PUT /blocks          ?address=IP&user=NAME&path=STREAM&for=1m: extends a kick on another edge to this one
//	PUT /bans/ADDR       bans an address or prefix for ?for=24h and disconnects its viewers: {"banned", "until"}
//	GET /streams         ?limit=N: {"streams": […], "total": N, "more": …}
//	GET /drain           {"draining": …}
//	PUT, DELETE /drain   starts or stops failing the readiness check
//
// Viewers are listed newest first, and streams by their number of viewers. ?connected=true leaves out the HTTP viewers
// that are between two requests, and ?publishers=false the slots of publishers. ?token_id selects by token.
func (g *Gate) routeViewers(mux *http.ServeMux) {
	mux.HandleFunc("GET /viewers", g.listViewers)
	mux.HandleFunc("DELETE /viewers/{id}", g.kickViewer)
	mux.HandleFunc("PUT /blocks", g.blockViewer)
	mux.HandleFunc("PUT /bans/{addr...}", g.addBan)
	mux.HandleFunc("GET /streams", g.listStreams)
	mux.HandleFunc("GET /drain", g.getDrain)
	mux.HandleFunc("PUT /drain", g.setDrain)
	mux.HandleFunc("DELETE /drain", g.setDrain)
}

func (g *Gate) listViewers(w http.ResponseWriter, r *http.Request) {
	limit, err := parseLimit(r)
	q := r.URL.Query()
	want := viewerFilter{
		user: q.Get("user"), tokenID: q.Get("token_id"),
		isConnected: q.Get("connected") == "true", omitsPublishers: q.Get("publishers") == "false",
	}
	if a := q.Get("address"); a != "" && err == nil {
		if want.prefix, err = parsePrefix(a); err != nil {
			err = fmt.Errorf("%.60q is not an IP address or prefix", a)
		}
	}
	if p := q.Get("path"); p != "" && err == nil {
		want.path, err = proxy.CleanPath(p)
	}
	if id := q.Get("before"); id != "" && err == nil {
		if want.before, err = strconv.ParseUint(id, 36, 64); err != nil {
			err = fmt.Errorf("%.60q is not the ID of a viewer", id)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	list, total, more := g.slots.list(want, limit)
	writeJSON(w, struct {
		Viewers []viewerStatus `json:"viewers"`
		Total   int            `json:"total"`
		More    bool           `json:"more"`
	}{list, total, more})
}

func (g *Gate) kickViewer(w http.ResponseWriter, r *http.Request) {
	d, err := parseForDuration(r, defaultKickDuration)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	viewer, served, ok := g.slots.kick(r.PathValue("id"), time.Now().Add(d))
	if !ok {
		http.Error(w, "no such viewer; it may have disconnected", http.StatusNotFound)
		return
	}
	for _, s := range served {
		s.End()
	}
	g.log.Info("viewer disconnected by an operator", zap.String("address", viewer.Address),
		zap.String("user", viewer.User), zap.String("path", viewer.Path), zap.Duration("for", d))
	writeJSON(w, map[string]viewerStatus{"expelled": viewer})
}

func (g *Gate) blockViewer(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	client, err := parseBanClient(q.Get("address"))
	d, errFor := parseForDuration(r, defaultKickDuration)
	if err = cmp.Or(err, errFor); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	key := httpSlotKey{addr: client, subject: q.Get("user"), stream: q.Get("path")}
	for _, s := range g.slots.block(key, time.Now().Add(d)) {
		s.End()
	}
	w.WriteHeader(http.StatusNoContent)
}

func (g *Gate) addBan(w http.ResponseWriter, r *http.Request) {
	p, err := addresses.ParseBan(r.PathValue("addr"))
	d, errFor := parseForDuration(r, defaultBanDuration)
	if err = cmp.Or(err, errFor); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if p.IsSingleIP() && g.manualBans.exempt.contains(p.Addr()) {
		http.Error(w, formatPrefix(p)+" is an edge or a trusted proxy, and cannot be banned", http.StatusConflict)
		return
	}
	now := time.Now()
	if err := g.manualBans.add(p, d, now); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	g.log.Info("address banned by an operator", zap.Stringer("address", p), zap.Duration("for", d))
	g.recheckViewers()
	writeJSON(w, map[string]string{"banned": formatPrefix(p), "until": now.Add(d).Format(time.RFC3339Nano)})
}

// parseForDuration returns the ?for parameter of a request, or otherwise if it is absent.
func parseForDuration(r *http.Request, otherwise time.Duration) (time.Duration, error) {
	s := r.URL.Query().Get("for")
	if s == "" {
		return otherwise, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < time.Second || d > maxManualBanDuration {
		return 0, fmt.Errorf("for=%.60q is not a duration from 1s to %v", s, maxManualBanDuration)
	}
	return d, nil
}

// A streamStatus is a stream with viewers, as listed by the admin API.
type streamStatus struct {
	Path    string        `json:"path"`
	Viewers int           `json:"viewers"`
	Rate    proxy.BitRate `json:"viewer_bits_per_second,omitempty"` // measured bitrate per viewer
}

func (g *Gate) listStreams(w http.ResponseWriter, r *http.Request) {
	limit, err := parseLimit(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	all := g.slots.streamStatuses()
	slices.SortFunc(all, func(a, b streamStatus) int {
		return cmp.Or(b.Viewers-a.Viewers, cmp.Compare(a.Path, b.Path))
	})
	writeJSON(w, struct {
		Streams []streamStatus `json:"streams"`
		Total   int            `json:"total"`
		More    bool           `json:"more"`
	}{all[:min(limit, len(all))], len(all), len(all) > limit})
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

	CachedBytes, FilledBytes int64 // see stream.CacheMeter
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
		all = append(all, streamStatus{path, s.viewers, s.rate})
	}
	return all
}

// setDrain starts or stops failing the readiness check. New viewers that cannot be redirected are still admitted while
// the node drains, because refusing them would only cause a playback error.
func (g *Gate) setDrain(w http.ResponseWriter, r *http.Request) {
	on := r.Method == http.MethodPut
	if g.draining.Swap(on) != on {
		g.log.Info("drain state changed through the admin API", zap.Bool("draining", on))
	}
	g.refreshRoom()
	g.getDrain(w, r)
}

func (g *Gate) getDrain(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, map[string]bool{"draining": g.draining.Load()})
}

// IsDraining reports whether an operator has drained the node through the admin API.
func (g *Gate) IsDraining() bool { return g.draining.Load() }
