package cache

import (
	"net/http"
	"strings"
	"time"
	"weak"

	"go.uber.org/zap"

	"weir/cache/keys"
	"weir/cache/media"
	"weir/cache/purge"
	"weir/cache/rules"
	"weir/proxy/playlist"
)

// liveStreams is what is known of live streams.
type liveStreams struct {
	streams *media.StreamTracker
	latest  *hashedLRU[latestPlaylist] // by key without _HLS_*
}

// maxStreams is how many live playlists are known at once.
const maxStreams = 4096

func newLiveStreams(o *Options) liveStreams {
	return liveStreams{media.NewStreamTracker(maxStreams, max(int64(o.Memory)/16, 4<<20)), newHashedLRU[latestPlaylist](maxStreams)}
}

// A latestPlaylist is the newest version of a live playlist that blocking requests have
// brought.
type latestPlaylist struct {
	object   weak.Pointer[object] // weak, because the RAM tier stops counting an evicted object
	position *media.Playlist      // without its URIs
}

// ruled applies the rules for media to what RFC 9111 says of an answer.
func (c *Cache) applyMediaRules(cl media.Class, info *media.Playlist, m *meta, v rules.Verdict, a *fillRequest) rules.Verdict {
	if !c.hasMediaRules(cl) && cl != media.EncryptionKey || c.options().Media != mediaAware {
		return v
	}
	msn, part, _, blocks := media.ParseBlockingReload(a.key.Query)
	of := c.live.streams.Lookup(a.key.Stream())
	live := of != nil && of.Class == media.LivePlaylist
	var target time.Duration
	if of != nil {
		target = of.Target
		if info == nil && cl >= media.Multivariant && cl <= media.StaticMPD && m.Status == http.StatusOK {
			info = of
		}
	}
	if blocks && m.Status == http.StatusOK {
		blocks = info != nil && info.Contains(msn, part) // not if the origin has ignored it
	}
	if len(a.header["Authorization"]) > 0 && !v.Shared {
		return v // only as far as the origin has said that it is for others (RFC 9111 §3.5)
	}
	ruled := media.AdjustVerdict(cl, info, m.Status, v, blocks, live, target)
	if info != nil && info.Class == media.VODPlaylist && !v.Explicit && (info.First > 0 || c.live.streams.WasLive(a.key.Stream())) {
		// A live one that has ended, for now: encoders end their playlist when they
		// are restarted.
		ruled.Fresh = min(ruled.Fresh, max(media.MinLiveTTL, min(info.Duration()/2, media.MaxLiveTTL)))
	}
	return ruled
}

// listed draws the conclusions from a playlist that has come; was is the one that was
// stored, nil for none.
func (c *Cache) onPlaylist(o *object, info *media.Playlist, was *object) {
	if info == nil {
		return
	}
	now, m := time.Now(), o.meta.Load()
	name, host := m.streamName(), m.key().Host()
	ch := c.live.streams.Update(name, info, now)
	since := info.ValidSince(now)
	if info.Class == media.StaticMPD && was == nil { // nothing of it is stored: no need to look through all there is
		since = time.Time{}
	}
	c.dropCachedErrors(ch.Listed, host)
	if !since.IsZero() { // what was stored before it can have been is validated
		c.markStale(ch.Listed, host, since)
	}
	if ch.Restarted {
		c.metrics.restarts.inc()
		c.log.Info("stream has begun anew", zap.String("path", m.Path))
	}
	c.markStale(ch.Stale, host, now)
	c.prefetch(ch.Next[max(0, len(ch.Next)-c.options().Prefetch):], host)
	if _, _, skip, _ := media.ParseBlockingReload(m.Query); skip == "" && info.Class == media.LivePlaylist {
		c.live.setLatest(name, o, info) // viewers get it from now on
	}
}

// setLatest remembers a version of a live playlist, unless a newer one is known:
// answers may overtake each other.
func (l *liveStreams) setLatest(name string, o *object, p *media.Playlist) {
	if old, q := l.getLatest(name); old != nil && q.First <= p.Last && q.Contains(p.Last+1, p.Parts) {
		return
	}
	position := &media.Playlist{Class: p.Class, Target: p.Target, First: p.First, Last: p.Last, Parts: p.Parts}
	l.latest.Add(name, latestPlaylist{weak.Make(o), position})
}

// getLatest returns the newest version of a live playlist, or nil if that is no longer cached.
func (l *liveStreams) getLatest(name string) (*object, *media.Playlist) {
	n, _ := l.latest.Get(name)
	if o := n.object.Value(); o != nil && !o.IsInvalid() {
		return o, n.position
	}
	return nil, nil
}

// rehabilitate forgets that things were not there, now that a playlist lists them.
func (c *Cache) dropCachedErrors(targets []keys.Target, host string) {
	for _, t := range targets {
		for _, o := range c.store.table.variants(c.idOf(t, host)) {
			if o.meta.Load().Status >= 400 {
				o.Invalidate()
			}
		}
	}
}

// idOf is the id of what a playlist of a host lists.
func (c *Cache) idOf(t keys.Target, host string) string { return c.keys.From(host, t.Path, t.Query).ID }

// doubt has what was stored under names of a host until then validated before it is used
// again; of a folder, all media in it.
func (c *Cache) markStale(targets []keys.Target, host string, until time.Time) {
	dirs := map[string]bool{}
	for _, t := range targets {
		if strings.HasSuffix(t.Path, "/") {
			dirs[keys.PathOf(t.Path)] = true
			continue
		}
		c.store.loadStubs(c.idOf(t, host))
		for _, o := range c.store.table.variants(c.idOf(t, host)) {
			if !o.meta.Load().Answered.After(until) {
				o.purge(true)
			}
		}
	}
	if len(dirs) == 0 {
		return
	}
	for dir := range dirs {
		c.ban(purge.Order{Prefix: keys.EscapePath(dir), Soft: true, At: time.Now()})
	}
	c.store.table.each(func(o *object) bool { // once for all of them: an MPD may have hundreds
		if m := o.meta.Load(); m.Class == media.Segment && !m.Answered.After(until) && m.key().Host() == host && dirs[dirOf(keys.PathOf(m.Path))] {
			o.purge(true)
		}
		return true
	})
}

// folderOf is a path up to its last slash.
func dirOf(path string) string { return path[:strings.LastIndexByte(path, '/')+1] }

// ahead fetches what viewers of a host are about to ask for.
func (c *Cache) prefetch(targets []keys.Target, host string) {
	if c.store.tiers.RAM.Limit() == 0 {
		return
	}
	for _, t := range targets {
		a := c.newInternalRequest(t, host)
		if o, uncacheableUntil := c.store.table.find(a.key.ID, a.header); o == nil && uncacheableUntil.IsZero() && len(a.viewer.extra) == 0 && !c.store.hasStub(a.key.ID) { // else nobody knows what to tell the origin
			if _, first := c.joinFill(a, a.header, nil, nil, nil, false); first {
				c.metrics.prefetched.inc()
			}
		}
	}
}

// newerVersion returns a version of a live playlist that is newer than what is stored
// under a request's own key: one that has what a blocking request waits for, or
// one that was brought by a blocking request a moment ago.
func (c *Cache) newerVersion(k keys.Key, path string, h http.Header, now time.Time) (*object, *meta) {
	if c.options().Media != mediaAware || !playlist.MayBeManifest(path) {
		return nil, nil
	}
	o, p := c.live.getLatest(k.Stream())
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

// key is the key that the object is stored under.
func (m *meta) key() keys.Key { return keys.Key{ID: m.Key, Query: m.Query} }

// stream is the name under which streams know a playlist, or look for a segment.
func (m *meta) streamName() string { return m.key().Stream() }

// noticed tells the streams that somebody asks for something of theirs, and has
// what follows fetched. It is called once a second for each object at most.
func (c *Cache) onAccess(o *object, m *meta, now time.Time) {
	if !c.hasMediaRules(m.Class) {
		return
	}
	c.live.streams.Touch(m.streamName(), now)
	if m.Class == media.Segment {
		c.prefetch(c.live.streams.NextSegments(m.streamName(), c.options().Prefetch), m.key().Host())
	}
}

// frozen reports whether an answer with a live playlist is to be refused because
// the stream stands still.
func (c *Cache) isRejectedAsFrozen(m *meta, now time.Time) bool {
	return c.options().Frozen == "404" && m.Class == media.LivePlaylist && c.live.streams.IsFrozen(m.streamName(), now)
}

// standing are the live playlists in use that do not move.
func (l *liveStreams) frozenPlaylists(now time.Time) (names []string) {
	for _, name := range l.streams.Paths() {
		if l.streams.IsFrozen(name, now) {
			names = append(names, name)
		}
	}
	return names
}
