package admission

import (
	"context"
	"net/netip"
	"time"

	"weir/proxy"
)

// Edges tell each other whom they have banned. It is a hint and no more: an edge that
// has gone mad must not shut out the world. Who is banned elsewhere and nowhere else
// seen offending comes in as before; if he offends here too, half as much of it gets
// him banned. The spared are never banned, whatever is told.
const (
	bansTopic           = "admission.bans"
	bansTTL             = 90 * time.Second
	bansRefreshInterval = 30 * time.Second // if there are any
	bansMinInterval     = 5 * time.Second  // after the last time, if there are others: who is attacked by many should not fill the gossip
	maxRemoteBans       = 1 << 16          // 8 MB at most, twice that while they are replaced; what more is told is not heard
)

// hints are the clients that other edges have banned. They are replaced, never
// changed.
type remoteBans map[netip.Addr]remoteBan

type remoteBan struct {
	until time.Time // the last of their bans
	edges int
}

// elsewhere is how many other edges have banned a client.
func (b *banTable) remoteBanCount(c netip.Addr, now time.Time) int {
	if h := (*b.remote.Load())[c]; now.Before(h.until) {
		return h.edges
	}
	return 0
}

// hinted is how many clients other edges have banned.
func (b *banTable) remoteLen(now time.Time) (n int) {
	if b == nil {
		return 0
	}
	for _, h := range *b.remote.Load() {
		if now.Before(h.until) {
			n++
		}
	}
	return n
}

// share tells and listens once a second until ctx is done.
func (b *banTable) gossip(ctx context.Context, peers proxy.Peers, boot uint64) {
	if b == nil {
		return
	}
	s := &banGossiper{bans: b, peers: peers, boot: boot, received: map[string]receivedBans{}}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		now := time.Now()
		s.publish(now)
		s.receive(now)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// A banSharer is what share remembers; one goroutine's.
type banGossiper struct {
	bans        *banTable
	peers       proxy.Peers
	boot        uint64
	publishedAt time.Time // when it told last
	hadBans     bool      // it told of any then
	received    map[string]receivedBans
}

// heardBans are what a node told last. What is left of a ban is as of when it was
// heard: clocks need not agree.
type receivedBans struct {
	body string
	at   time.Time
	bans []gossipBan
}

func (s *banGossiper) publish(now time.Time) {
	since := now.Sub(s.publishedAt)
	if !(s.bans.hasChanged() && since >= bansMinInterval || s.hadBans && since >= bansRefreshInterval) {
		return
	}
	bans := s.bans.snapshot(now)
	s.peers.Tell(bansTopic, encodeBans(s.boot, bans), bansTTL)
	s.publishedAt, s.hadBans = now, len(bans) > 0
}

func (b *banTable) hasChanged() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

// listen takes what is new, and forgets what is told no more. The peers bound how
// much that may be.
func (s *banGossiper) receive(now time.Time) {
	all, changed := map[string]receivedBans{}, false
	for name, b := range s.peers.Told(bansTopic) {
		h := s.received[name]
		if h.at.IsZero() || h.body != string(b) {
			changed = true
			h = receivedBans{body: string(b), at: now}
			if boot, bans, ok := decodeBans(b); ok && boot != s.boot {
				h.bans = bans
			}
		}
		all[name] = h
	}
	if changed || len(all) != len(s.received) {
		s.received = all
		s.bans.setRemote(all)
	}
}

// hear makes the hints what has been heard.
func (b *banTable) setRemote(all map[string]receivedBans) {
	now := remoteBans{}
	for _, h := range all {
		for _, t := range h.bans {
			old, known := now[t.client]
			if !known && len(now) == maxRemoteBans {
				continue
			}
			until := h.at.Add(time.Duration(t.remaining) * time.Second)
			if until.Before(old.until) {
				until = old.until
			}
			now[t.client] = remoteBan{until, old.edges + 1}
		}
	}
	b.remote.Store(&now)
}
