package origin

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"sort"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/internal/catalog"
	"weir/proxy/config/source"
	"weir/proxy/sys/egress"
)

// Configure replaces the origins and sources with those of o, without interrupting viewers. It ignores the other fields
// of o. New origins are used at once, and existing ones keep their health state even if their options change. Removed
// origins get no new sessions, and their live sessions move within -origin.handover if there is an alternative. On
// error, nothing changes.
func (b *Balancer) Configure(o Options) error {
	origins, err1 := b.table.parseOrigins(o.Origins)
	sources, err2 := catalog.ParseSources(o.Sources)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	b.configMu.Lock()
	defer b.configMu.Unlock()
	b.table.mu.Lock()
	current := slices.Clone(b.table.configs)
	b.table.mu.Unlock()
	configs, successors, added := b.diffConfig(current, slices.Concat(origins, sources))
	left, removed := b.table.applyConfig(configs, successors)
	b.finishChange(left)
	b.logUnusedProxy(successors)
	if added+removed > 0 {
		b.log.Info("origins changed", zap.Int("added", added), zap.Int("removed", removed),
			zap.Int("sites", len(configs)))
	}
	return nil
}

// logUnusedProxy logs if new HTTP origins or sources ignore the proxy that the environment names.
func (b *Balancer) logUnusedProxy(added map[*catalog.Entry][]*origin) {
	var direct []string
	for e := range added {
		if e.IsHTTP() && e.IsDialed() && !e.UsesProxy {
			direct = append(direct, e.HostPort())
		}
	}
	slices.Sort(direct)
	egress.LogUnused(b.log, direct)
}

// SetSource is like Configure for the source at one canonical path, and does not touch the others. An empty target
// removes it. A new source is placed before those for whose path isLater is true, which must be the last ones.
func (b *Balancer) SetSource(path, target string, isLater func(path string) bool) (err error) {
	var given []*catalog.Entry
	if target != "" {
		if given, err = catalog.ParseSources([]string{source.Entry(path, target)}); err != nil {
			return err
		}
	}
	b.configMu.Lock()
	defer b.configMu.Unlock()
	b.table.mu.Lock()
	current := b.table.entriesOf(path)
	b.table.mu.Unlock()
	configs, successors, _ := b.diffConfig(current, given)
	b.finishChange(b.table.applySource(path, configs, successors, isLater))
	return nil
}

// finishChange releases the origins that have been replaced or removed, and updates the monitors.
func (b *Balancer) finishChange(left []*origin) {
	for _, o := range left {
		o.closeIdle()
	}
	b.resetStreams(left)
	b.signalChange()
}

// parseOrigins returns the current -origin entries if raws has not changed. Parsing reads the files that they name, and
// one that has been deleted since must not keep the sources from changing.
func (t *originTable) parseOrigins(raws []string) ([]*catalog.Entry, error) {
	t.mu.Lock()
	current := slices.Clone(t.configs)
	t.mu.Unlock()
	current = slices.DeleteFunc(current, func(s *catalog.Entry) bool { return s.Discovered || s.Source != "" })
	if slices.EqualFunc(current, raws, func(s *catalog.Entry, raw string) bool { return s.Raw == raw }) {
		return current, nil
	}
	return catalog.ParseOrigins(raws)
}

// diffConfig compares given with the current configuration. Unchanged entries are reused. For new and changed entries
// it creates the origins, which keep their state if only options have changed. added counts the new entries.
func (b *Balancer) diffConfig(
	current, given []*catalog.Entry,
) (configs []*catalog.Entry, successors map[*catalog.Entry][]*origin, added int) {
	before := map[catalog.Key]*catalog.Entry{}
	for _, s := range current {
		if !s.Discovered && !s.IsListed() {
			before[s.Key()] = s
		}
	}
	successors = map[*catalog.Entry][]*origin{}
	for _, s := range given {
		old := before[s.Key()]
		if old != nil && old.Raw == s.Raw {
			configs = append(configs, old)
			continue
		}
		configs = append(configs, s)
		switch {
		case old == nil:
			added++
			successors[s] = b.dialer.unresolved(s)
		case s.IsSameTarget(old):
			successors[s] = b.dialer.inherit(s, b.table.originsOf(old))
		default:
			successors[s] = b.dialer.unresolved(s)
		}
	}
	return configs, successors, added
}

func (d *dialer) inherit(s *catalog.Entry, from []*origin) (all []*origin) {
	for _, o := range from {
		if !reflect.DeepEqual(s.URL.User, o.URL.User) || !reflect.DeepEqual(s.Header, o.Header) {
			o.resetLogin()
		}
		at, _ := netip.ParseAddrPort(o.addr) // zero if the hostname has not been resolved yet
		all = append(all, d.newOrigin(s, o.originState, at.Addr(), o.name != o.Entry.Name))
	}
	return all
}

// applyConfig installs the given entries. It returns the origins of all replaced or removed entries, and the number of
// removed entries.
func (t *originTable) applyConfig(
	configs []*catalog.Entry, successors map[*catalog.Entry][]*origin,
) (left []*origin, removed int) {
	kept, known, paths := map[*catalog.Entry]bool{}, map[catalog.Key]bool{}, map[string]bool{}
	for _, s := range configs {
		kept[s], known[s.Key()], paths[s.Source] = true, true, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := slices.Clone(configs)
	var gone []*catalog.Entry
	for _, s := range t.configs {
		switch {
		case s.Discovered, s.IsListed() && !paths[s.Source]:
			now = append(now, s)
		case !kept[s]:
			gone = append(gone, s)
			if !known[s.Key()] {
				removed++
			}
		}
	}
	left = t.exchange(gone, successors)
	t.catalog.SetConfigured(configs)
	t.configs = now
	t.regroup(successors)
	return left, removed
}

// applySource is applyConfig for the entries of the source at path.
func (t *originTable) applySource(
	path string, configs []*catalog.Entry, successors map[*catalog.Entry][]*origin, isLater func(string) bool,
) (left []*origin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := sort.Search(len(t.configs), func(i int) bool {
		s := t.configs[i]
		return s.Discovered || s.IsListed() || s.Source != "" && isLater(s.Source)
	})
	old := t.entriesOf(path)
	if len(old) > 0 {
		i := slices.Index(t.configs, old[0])
		t.configs, at = slices.Delete(t.configs, i, i+len(old)), min(at, i)
	}
	t.configs = slices.Insert(t.configs, at, configs...)
	isKept := func(s *catalog.Entry) bool { return slices.Contains(configs, s) }
	left = t.exchange(slices.DeleteFunc(old, isKept), successors)
	t.catalog.SetSource(path, configs)
	delete(t.sources, path)
	for _, s := range configs {
		t.addSource(s)
	}
	return left
}

// entriesOf returns a copy of the entries of the source at path. t.mu must be held.
func (t *originTable) entriesOf(path string) []*catalog.Entry {
	if p := t.sources[path]; p != nil {
		return slices.Clone(p.configs)
	}
	return nil
}

// exchange adds the origins of successors, and removes and returns those of gone. t.mu must be held.
func (t *originTable) exchange(gone []*catalog.Entry, successors map[*catalog.Entry][]*origin) (left []*origin) {
	inherited := map[*originState]bool{}
	for s, origins := range successors {
		t.origins[s], t.changes[s] = origins, true
		t.applySharedDrains(origins)
		for _, o := range origins {
			inherited[o.originState] = true
		}
	}
	for _, s := range gone {
		left = append(left, t.origins[s]...)
		delete(t.origins, s)
		t.changes[s] = false
	}
	for _, o := range left {
		if !inherited[o.originState] {
			t.retired = append(t.retired, o)
		}
	}
	t.byName = nil
	return left
}

// handOverRetired is like handOver, but for origins that have left the configuration or DNS. Sessions of a source move
// only to a source for the same path, because an -origin might serve a different stream there. t.mu must be held.
func (t *originTable) handOverRetired(now time.Time) {
	if t.opts.Handover <= 0 || !t.opts.Failover.Has("live") {
		t.retired = nil
		return
	}
	t.retired = slices.DeleteFunc(t.retired, func(o *origin) bool { return len(o.links) == 0 })
	for _, o := range t.retired {
		proto := anyLive
		if o.Source == "" && o.IsHTTP() {
			proto = httpProtocol
		}
		for c, l := range o.links {
			if l.due.IsZero() {
				l.due = now.Add(rand.N(t.opts.Handover))
			}
			if !now.Before(l.due) && (o.Source == "" || t.sources[l.path] != nil) &&
				t.pool(proto, l.path).hasAlternative(nil, t.isVerified) {
				close(l.leave)
				delete(o.links, c)
			}
		}
	}
}

// isVerified reports whether o is safe to move working sessions to: it is usable, is not leaving and, if it is probed,
// has passed its last probe.
func (t *originTable) isVerified(o *origin) bool {
	return o.isUsable() && !o.isLeaving && !o.health.IsFailingProbes() &&
		(o.health.Known || !t.probing || !o.IsProbed())
}
