package origin

import (
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"go.uber.org/zap"
)

// Configure takes over the Origins and Sources of o while viewers play; its other options are
// not looked at. New ones are used at once. What is known of the others stays, also if their
// options have changed. Those that are gone get nobody new, and their live sessions are handed
// over within -origin.handover where there is somewhere to go. An error changes nothing.
func (b *Balancer) Configure(o Options) error {
	origins, err1 := o.origins()
	sources, err2 := o.sources()
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	b.configMu.Lock()
	defer b.configMu.Unlock()
	configs, successors, added := b.diffConfig(slices.Concat(origins, sources))
	left, removed := b.applyConfig(configs, successors)
	for _, o := range left {
		o.closeIdle()
	}
	if added+removed > 0 {
		b.log.Info("origins changed", zap.Int("added", added), zap.Int("removed", removed), zap.Int("sites", len(configs)))
	}
	select {
	case b.changed <- struct{}{}:
	default: // it has been told
	}
	return nil
}

// identity is what a site is known by while its options change.
type configKey struct {
	http   bool
	source string
	name   string
}

func (s *originConfig) key() configKey { return configKey{s.isHTTP(), s.source, s.name} }

// compare replaces each site that there is already by itself, and makes the origins of the
// others, of which some are added and some have only changed. Where that is in their options the
// state stays.
func (b *Balancer) diffConfig(given []*originConfig) (configs []*originConfig, successors map[*originConfig][]*origin, added int) {
	before := map[configKey]*originConfig{}
	b.mu.Lock()
	for _, s := range b.table.sites {
		if !s.discovered {
			before[s.key()] = s
		}
	}
	b.mu.Unlock()
	successors = map[*originConfig][]*origin{}
	for _, s := range given {
		old := before[s.key()]
		if old != nil && old.raw == s.raw {
			configs = append(configs, old)
			continue
		}
		configs = append(configs, s)
		switch {
		case old == nil:
			added++
			successors[s] = b.unresolved(s)
		case s.isSameTarget(old):
			successors[s] = b.inherit(s, b.originsOf(old))
		default:
			successors[s] = b.unresolved(s)
		}
	}
	return configs, successors, added
}

// succeeds reports whether s asks the same server for the same, and is probed alike.
func (s *originConfig) isSameTarget(old *originConfig) bool {
	a, b := *s.url, *old.url
	a.User, b.User = nil, nil
	return a == b && reflect.DeepEqual(s.probe, old.probe)
}

func (b *Balancer) inherit(s *originConfig, from []*origin) (all []*origin) {
	for _, o := range from {
		if !reflect.DeepEqual(s.url.User, o.url.User) || !reflect.DeepEqual(s.header, o.header) {
			b.resetLogin(o.originState)
		}
		at, _ := netip.ParseAddrPort(o.addr) // the zero address is for a name that was not looked up yet
		all = append(all, b.newOrigin(s, o.originState, at.Addr(), o.name != o.originConfig.name))
	}
	return all
}

// adopt makes these the configured sites. It returns the origins of all that were replaced or
// removed, and how many sites were removed.
func (b *Balancer) applyConfig(configs []*originConfig, successors map[*originConfig][]*origin) (left []*origin, removed int) {
	kept, known, inherited := map[*originConfig]bool{}, map[configKey]bool{}, map[*originState]bool{}
	for _, s := range configs {
		kept[s], known[s.key()] = true, true
		for _, o := range successors[s] {
			inherited[o.originState] = true
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := slices.Clone(configs)
	for _, s := range b.table.sites {
		switch {
		case s.discovered:
			now = append(now, s)
		case !kept[s]:
			left = append(left, b.table.origins[s]...)
			delete(b.table.origins, s)
			if !known[s.key()] {
				removed++
			}
		}
	}
	for _, o := range left {
		if !inherited[o.originState] {
			b.retired = append(b.retired, o)
		}
	}
	b.table.sites = now
	maps.Copy(b.table.origins, successors)
	b.table.regroup(configs, kept, successors)
	return left, removed
}

// handOverRetired does for the live sessions of origins that are not configured any more what
// handOver does for those that drain. A source is left only for another one of its path: what
// else is there may have another stream. The lock is held.
func (b *Balancer) handOverRetired(now time.Time) {
	if b.opts.Handover <= 0 || !b.opts.Failover.Has("live") {
		b.retired = nil
		return
	}
	b.retired = slices.DeleteFunc(b.retired, func(o *origin) bool { return len(o.links) == 0 })
	for _, o := range b.retired {
		for c, l := range o.links {
			if l.due.IsZero() {
				l.due = b.randomHandoverTime(now)
			}
			if !now.Before(l.due) && (o.source == "" || b.table.sources[l.path] != nil) && b.hasAlternative(l.path, nil, b.isVerified) {
				close(l.leave)
				delete(o.links, c)
			}
		}
	}
}

// proven reports whether viewers can be sent to an origin who are well where they are.
func (b *Balancer) isVerified(o *origin) bool {
	return o.isUsable() && (o.health.Known || !b.probing || !o.isProbed())
}
