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
	b.discovering.Lock()
	defer b.discovering.Unlock()
	sites, heirs, added := b.compare(slices.Concat(origins, sources))
	left, removed := b.adopt(sites, heirs)
	for _, o := range left {
		o.closeIdle()
	}
	if added+removed > 0 {
		b.log.Info("origins changed", zap.Int("added", added), zap.Int("removed", removed), zap.Int("sites", len(sites)))
	}
	select {
	case b.changed <- struct{}{}:
	default: // it has been told
	}
	return nil
}

// identity is what a site is known by while its options change.
type identity struct {
	web    bool
	source string
	name   string
}

func (s *site) identity() identity { return identity{s.web(), s.source, s.name} }

// compare replaces each site that there is already by itself, and makes the origins of the
// others, of which some are added and some have only changed. Where that is in their options the
// state stays.
func (b *Balancer) compare(given []*site) (sites []*site, heirs map[*site][]*origin, added int) {
	before := map[identity]*site{}
	b.mu.Lock()
	for _, s := range b.directory.sites {
		if !s.found {
			before[s.identity()] = s
		}
	}
	b.mu.Unlock()
	heirs = map[*site][]*origin{}
	for _, s := range given {
		old := before[s.identity()]
		if old != nil && old.raw == s.raw {
			sites = append(sites, old)
			continue
		}
		sites = append(sites, s)
		switch {
		case old == nil:
			added++
			heirs[s] = b.unresolved(s)
		case s.succeeds(old):
			heirs[s] = b.inherit(s, b.of(old))
		default:
			heirs[s] = b.unresolved(s)
		}
	}
	return sites, heirs, added
}

// succeeds reports whether s asks the same server for the same, and is probed alike.
func (s *site) succeeds(old *site) bool {
	a, b := *s.url, *old.url
	a.User, b.User = nil, nil
	return a == b && reflect.DeepEqual(s.probe, old.probe)
}

func (b *Balancer) inherit(s *site, from []*origin) (all []*origin) {
	for _, o := range from {
		if !reflect.DeepEqual(s.url.User, o.url.User) || !reflect.DeepEqual(s.header, o.header) {
			b.loginAnew(o.state)
		}
		at, _ := netip.ParseAddrPort(o.addr) // the zero address is for a name that was not looked up yet
		all = append(all, b.newOrigin(s, o.state, at.Addr(), o.name != o.site.name))
	}
	return all
}

// adopt makes these the configured sites. It returns the origins of all that were replaced or
// removed, and how many sites were removed.
func (b *Balancer) adopt(sites []*site, heirs map[*site][]*origin) (left []*origin, removed int) {
	stays, known, inherited := map[*site]bool{}, map[identity]bool{}, map[*state]bool{}
	for _, s := range sites {
		stays[s], known[s.identity()] = true, true
		for _, o := range heirs[s] {
			inherited[o.state] = true
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := slices.Clone(sites)
	for _, s := range b.directory.sites {
		switch {
		case s.found:
			now = append(now, s)
		case !stays[s]:
			left = append(left, b.directory.origins[s]...)
			delete(b.directory.origins, s)
			if !known[s.identity()] {
				removed++
			}
		}
	}
	for _, o := range left {
		if !inherited[o.state] {
			b.retired = append(b.retired, o)
		}
	}
	b.directory.sites = now
	maps.Copy(b.directory.origins, heirs)
	b.directory.regroup(sites, stays, heirs)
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
				l.due = b.turn(now)
			}
			if !now.Before(l.due) && (o.source == "" || b.directory.sources[l.path] != nil) && b.elsewhere(l.path, nil, b.proven) {
				close(l.tell)
				delete(o.links, c)
			}
		}
	}
}

// proven reports whether viewers can be sent to an origin who are well where they are.
func (b *Balancer) proven(o *origin) bool {
	return o.usable() && (o.health.Known || !b.probing || !o.probed())
}
