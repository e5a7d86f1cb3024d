package cache

import (
	"net/http"
	"strings"
	"time"
	"weak"

	"go.uber.org/zap"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/cache/purge"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/traffic/manifest"
)

// A latestPlaylist is the newest cached version of a live playlist, which may be stored under the key of a blocking
// reload.
type latestPlaylist struct {
	object   weak.Pointer[object]   // weak, because the RAM tier stops counting an evicted object
	position *media.PlaylistSummary // without its URIs
}

// directivesOf returns the Cache-Control directives of a request with the key k.
func (c *Cache) directivesOf(req *http.Request, k keys.Key) rules.RequestDirectives {
	if proxy.ViewerFrom(req.Context()).Peer {
		return rules.DirectivesOf(req.Header)
	}
	return c.playerDirectives(req.Header, req.URL.Path, k)
}

// playerDirectives is directivesOf for a client that is no peer. It drops no-cache for a listed segment, because VLC
// always sends it, and the manifest shows when a segment has changed.
func (c *Cache) playerDirectives(h http.Header, path string, k keys.Key) rules.RequestDirectives {
	d := rules.DirectivesOf(h)
	if d.NoCache && media.ClassOfPath(path) == media.Segment {
		d.NoCache = !c.hasMediaRules(media.Segment) || c.live.ManifestOf(k.Stream()) == nil
	}
	return d
}

// onPlaylist updates the cache for a newly fetched playlist. was is the previously cached version, or nil.
func (c *Cache) onPlaylist(o *object, info *media.PlaylistSummary, was *object) {
	if info == nil {
		return
	}
	m := o.meta.Load()
	c.prefetchFiles(c.trackPlaylist(m, info, was), m.key().Host())
	if _, _, skip, _ := media.ParseBlockingReload(m.Query); skip == "" && info.Class.IsLive() {
		c.setLatest(m.streamName(), o, info) // other reloads are served from it from now on
	}
}

// trackPlaylist drops cached errors for the new segments of a playlist, and marks cached segments stale if their file
// names have been reused. It returns what players will request next.
func (c *Cache) trackPlaylist(m *objectMetadata, info *media.PlaylistSummary, was *object) []keys.RequestTarget {
	now, name, host := time.Now(), m.streamName(), m.key().Host()
	ch := c.live.Streams.Update(name, info, now)
	if c.optionsOf(keys.PathOf(m.Path)).credentials == nil {
		c.learnRenditions(m.key(), info)
	}
	c.learnClocks(info, host)
	c.sharing.NoteURIs(m.key(), keys.PathOf(m.Path), info.Segments)
	since := info.ValidSince(now)
	if info.Class == media.StaticMPD && was == nil { // the MPD was not cached, so skip the scan of the whole table
		since = time.Time{}
	}
	if was != nil && !info.Class.IsLive() { // the cached copy may be from a run that the tracker does not remember
		old := was.meta.Load()
		hasJustEnded := old.Class.IsLive() && now.Sub(old.Answered) <= manifest.StallTime(info.Duration())
		if old.Epoch != "" && old.Epoch != m.Epoch && !hasJustEnded {
			since = now
		}
	}
	c.dropCachedErrors(ch.Listed, host)
	if !since.IsZero() { // segments cached before the stream began are from an earlier one
		c.markStale(ch.Listed, host, since)
	}
	if info.Class == media.LiveMPD {
		c.live.RecordStart(info.Pieces, host, info.Begun)
	}
	if ch.Restarted || ch.Reuses {
		c.live.RecordStart(ch.Stale, host, now)
	}
	if ch.Restarted {
		c.metrics.restarts.inc()
		c.log.Info("stream restarted; its cached segments will be revalidated", zap.String("path", m.Path))
	}
	c.markStale(ch.Stale, host, now)
	if age, ok := m.fileAge(); ok && age < 2*info.Duration() { // it is being written, so it has not merely stalled
		c.markStale(ch.Suspect, host, now)
	}
	for file, list := range ch.Ranges {
		c.onListedRanges(m, c.idOf(file, host), list)
		c.prefetch.OnRanges(host, file.Path, list)
		if info.Class.IsLive() {
			c.prefetchListed(file, host, list[0])
		}
	}
	newest := ch.Next[max(0, len(ch.Next)-c.options().Prefetch):]
	return append(newest, c.prefetch.OnManifest(host, info)...)
}

// expireOvertakenMPD expires a live MPD that does not list the segment m yet, which the origin has just served. ffmpeg
// would otherwise record that segment again and again, until the MPD has it.
func (c *Cache) expireOvertakenMPD(m *objectMetadata) {
	if m.Class != media.Segment || !m.isSuccess() {
		return
	}
	mpd := c.live.ManifestOf(m.streamName())
	if mpd == nil || !mpd.HasTimeline() || !mpd.IsNextInMPD(m.Path) {
		return
	}
	for _, o := range c.store.table.findByPath(c.idOf(keys.RequestTarget{Path: mpd.Path}, m.key().Host())) {
		if o.meta.Load().Class == media.LiveMPD {
			o.expire()
		}
	}
}

// setLatest records a version of a live playlist unless a newer one is cached. Responses can arrive out of order.
func (c *Cache) setLatest(name string, o *object, p *media.PlaylistSummary) {
	if old, q := c.getLatest(name); old != nil && q.First <= p.Last && q.Contains(p.Last+1, p.Parts) {
		return
	}
	position := &media.PlaylistSummary{Class: p.Class, Target: p.Target, First: p.First, Last: p.Last, Parts: p.Parts}
	if o.meta.Load().Key != name {
		c.hasBlockingReloads.Store(true)
	}
	c.latest.Add(name, latestPlaylist{weak.Make(o), position})
}

// getLatest returns the newest version of a live playlist, or nil if that is no longer cached.
func (c *Cache) getLatest(name string) (*object, *media.PlaylistSummary) {
	n, _ := c.latest.Get(name)
	if o := n.object.Value(); o != nil && !o.IsInvalid() {
		return o, n.position
	}
	return nil, nil
}

// dropCachedErrors drops the cached error responses, such as 404s, for URIs that a playlist now lists.
func (c *Cache) dropCachedErrors(targets []keys.RequestTarget, host string) {
	for _, t := range targets {
		for _, o := range c.store.table.variants(c.idOf(t, host)) {
			if o.meta.Load().Status >= 400 {
				o.Invalidate()
			}
		}
	}
}

// idOf returns the key ID of a playlist URI on the given host.
func (c *Cache) idOf(t keys.RequestTarget, host string) string {
	return c.keys.From(host, t.Path, t.Query).ID
}

// markStale forces revalidation of the cached objects for the given playlist URIs, if they were cached at or before the
// time until. A URI that ends in a slash stands for all segments in that directory.
func (c *Cache) markStale(targets []keys.RequestTarget, host string, until time.Time) {
	dirs := map[string]bool{}
	for i, t := range targets {
		if i > 0 && t == targets[i-1] { // byte ranges of one file
			continue
		}
		if strings.HasSuffix(t.Path, "/") {
			dirs[keys.PathOf(t.Path)] = true
			continue
		}
		id := c.idOf(t, host)
		c.store.loadStubs(id)
		for _, o := range c.store.table.findByPath(id) {
			if m := o.meta.Load(); m.fileID() == id && !m.Answered.After(until) {
				o.purge(m.Key == id) // a listed range must not be served stale among those of the next broadcast
			}
		}
	}
	if len(dirs) == 0 {
		return
	}
	for dir := range dirs {
		c.deferPurge(purge.Order{Prefix: keys.EscapePath(dir), Soft: true, At: time.Now()})
	}
	c.store.table.each(func(o *object) bool { // one scan for all directories, because an MPD may have hundreds
		if m := o.meta.Load(); m.Class == media.Segment && !m.Answered.After(until) && m.key().Host() == host &&
			dirs[dirOf(keys.PathOf(m.Path))] {
			o.purge(true)
		}
		return true
	})
}

// dirOf returns path up to and including its last slash.
func dirOf(path string) string { return path[:strings.LastIndexByte(path, '/')+1] }

// newerVersion returns the newest version of a live playlist if it is cached under another key and satisfies the
// request: it contains what a blocking reload waits for, or it is recent enough for a plain reload.
func (c *Cache) newerVersion(k keys.Key, path string, h http.Header, now time.Time) (*object, *objectMetadata) {
	name := k.Stream()
	hasOneKey := name == k.ID && !c.hasBlockingReloads.Load()
	if hasOneKey || c.options().Media != mediaAware || !playlist.MayBeManifest(path) {
		return nil, nil
	}
	o, p := c.getLatest(name)
	if o == nil || !o.matches(h) {
		return nil, nil
	}
	m := o.meta.Load()
	msn, part, skip, blocks := media.ParseBlockingReload(k.Query)
	switch {
	case skip != "" || m.Key == k.ID || m.age(now) >= m.Verdict.Fresh:
		return nil, nil
	case blocks && p.Contains(msn, part):
		return o, m
	case !blocks && m.age(now) < min(p.Target/2, 3*time.Second):
		return o, m
	}
	return nil, nil
}

// onAccess marks the object's stream as watched and prefetches the next segments. It is called at most once a second
// per object.
func (c *Cache) onAccess(o *object, m *objectMetadata, now time.Time) {
	if !c.hasMediaRules(m.Class) {
		return
	}
	c.live.Streams.Touch(m.streamName(), now)
	c.prefetchAfter(o, m)
}

// isRejectedAsFrozen reports whether -cache.stalled-playlist requires a 404 because the live playlist has stopped
// advancing.
func (c *Cache) isRejectedAsFrozen(m *objectMetadata, now time.Time) bool {
	isRejecting := c.options().StalledPlaylist == "404"
	return isRejecting && m.Class == media.LivePlaylist && c.live.Streams.IsFrozen(m.streamName(), now)
}
