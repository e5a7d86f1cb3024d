package roster

import (
	"context"
	"encoding/gob"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	// pollInterval is how often the members of the cluster are compared with the subscriptions. It is also the first
	// delay before a failed subscription is repeated, which doubles up to maxRedialDelay.
	pollInterval   = 100 * time.Millisecond
	maxRedialDelay = time.Second
	// batchInterval, times the number of subscribers, is the least time between two updates to one of them. An edge
	// thus sends at most 200 updates per second, whatever the size of the cluster.
	batchInterval = 5 * time.Millisecond
	// transitDelay is what MaxDelay allows for the network.
	transitDelay = 100 * time.Millisecond
	// An edge sends an update at least every heartbeatInterval, or every roomInterval if it takes redirected viewers.
	heartbeatInterval = 5 * time.Second
	roomInterval      = 500 * time.Millisecond
	// silenceTimeout ends a subscription on which nothing can be read or written.
	silenceTimeout = 12 * time.Second

	// maxQueued bounds the bytes that wait for one subscriber. Beyond that, it has to subscribe again.
	maxQueued  = 4 << 20
	changeSize = 40 // bytes
	// maxUpdate bounds the bytes of a received update. The first update has all claims of its edge.
	maxUpdate = 64 << 20
)

// A Network connects a Roster to the other edges. Its connections are authenticated and encrypted.
type Network interface {
	net.Listener
	// Edges returns the names of the other members that have a Roster.
	Edges() []string
	Dial(ctx context.Context, edge string) (net.Conn, error)
}

// An update is a message from an edge to a subscriber. Its gob form is shared with other releases.
type update struct {
	Clock   int64    // Unix milliseconds
	Room    int      // for redirected viewers
	Profile *profile // nil if it has not changed
	Changes []change
	Orphans []orphan // only in the first update
	Folders []Folder
}

// A profile is the part of an edge's state that rarely changes.
type profile struct {
	URLs     URLs
	Modes    []string
	Secret   string // with which other edges sign their redirects to this one
	Settings Settings

	AcceptsStreamTokens bool // always true, since 9a18b80e checks it
	TakesPathTokens     bool // see Config.TakesPathTokens
}

// A subscriber is an edge that this one sends updates to. Roster.mu guards it.
type subscriber struct {
	next    update
	queued  int           // bytes in next
	profile *profile      // the last one sent
	wake    chan struct{} // capacity 1
}

// reserve reports whether size more bytes may be queued, and wakes the sender.
func (s *subscriber) reserve(size int) bool {
	proxy.Notify(s.wake)
	s.queued += size
	return s.queued <= maxQueued
}

// A peer is an edge that this one gets updates from. Roster.mu guards it.
type peer struct {
	name string
	profile
	claims      claimSet
	updated     time.Time
	clockOffset time.Duration // by which its clock is ahead
	room        int
	unconfirmed []pendingRedirect    // oldest first
	differences map[string]time.Time // since when each difference has lasted, by its description
}

// Edges returns the names of the other edges whose viewers are counted here, and not by their gossip.
func (r *Roster) Edges() []string { return r.cfg.Network.Edges() }

// MaxDelay returns how long the claim of another edge normally takes to arrive at most, or 0 without such edges.
func (r *Roster) MaxDelay() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.peers) == 0 {
		return 0
	}
	return transitDelay + time.Duration(len(r.peers))*batchInterval
}

// AnnounceFolder sends a newly found folder to the other edges.
func (r *Roster) AnnounceFolder(f Folder) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.subscribers {
		if s.reserve(changeSize + len(f.Path) + len(f.Stream)) {
			s.next.Folders = append(s.next.Folders, f)
		}
	}
}

// Run implements proxy.Part.
func (r *Roster) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.followMembers(ctx, &wg) })
	wg.Go(func() {
		for {
			conn, err := r.cfg.Network.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { r.runConn(ctx, conn, func() error { return r.send(ctx, conn) }) })
		}
	})
	for {
		r.compareSettings(r.cfg.Settings())
		r.announcePathTokens()
		r.expireOrphans(r.admission.SessionTimeout())
		if !proxy.Sleep(ctx, time.Second) {
			return r.cfg.Network.Close()
		}
	}
}

// followMembers keeps one subscription to each other edge.
func (r *Roster) followMembers(ctx context.Context, wg *sync.WaitGroup) {
	running := map[string]context.CancelFunc{}
	for proxy.Sleep(ctx, pollInterval) {
		edges := r.Edges()
		for name, stop := range running {
			if !slices.Contains(edges, name) {
				stop()
				delete(running, name)
			}
		}
		for _, name := range edges {
			if running[name] == nil {
				subscribed, stop := context.WithCancel(ctx)
				running[name] = stop
				wg.Go(func() { r.subscribe(subscribed, name) })
			}
		}
	}
}

// subscribe receives the updates of an edge until ctx is done.
func (r *Roster) subscribe(ctx context.Context, name string) {
	for delay := pollInterval; ctx.Err() == nil; delay = min(2*delay, maxRedialDelay) {
		if conn, err := r.cfg.Network.Dial(ctx, name); err == nil {
			r.runConn(ctx, conn, func() error { return r.receive(name, conn) })
			delay = pollInterval
		}
		proxy.Sleep(ctx, delay)
	}
}

// runConn calls transfer, and closes conn when that returns or ctx is done.
func (r *Roster) runConn(ctx context.Context, conn net.Conn, transfer func() error) {
	defer proxy.Recover(r.cfg.Log, proxy.ScopeCluster, nil)
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	err := transfer()
	r.cfg.Log.Debug("subscription ended", zap.Stringer("peer", conn.RemoteAddr()), zap.Error(err))
}

func (r *Roster) receive(name string, conn net.Conn) error {
	p := &peer{name: name, claims: claimSet{}}
	defer r.removePeer(p)
	in := &io.LimitedReader{R: conn}
	decoder := gob.NewDecoder(in)
	for {
		var u update
		in.N = maxUpdate
		conn.SetReadDeadline(time.Now().Add(silenceTimeout)) //nolint:errcheck // the read fails too
		if err := decoder.Decode(&u); err != nil {
			return err
		}
		r.admission.AddFolders(u.Folders)
		for _, id := range r.applyUpdate(p, &u) {
			r.admission.ClaimLost(id)
		}
	}
}

// applyUpdate returns the viewers that p has taken over from this edge.
func (r *Roster) applyUpdate(p *peer, u *update) (lost []ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.peers[p.name] = p
	p.updated, p.clockOffset = time.Now(), time.Until(time.UnixMilli(u.Clock))
	p.setRoom(u.Room)
	if u.Profile != nil {
		p.profile = *u.Profile
	}
	for _, c := range u.Changes {
		if r.applyRemote(p, c) {
			lost = append(lost, c.ID)
		}
	}
	r.addOrphans(u.Orphans)
	return lost
}

// removePeer releases the claims of p.
func (r *Roster) removePeer(p *peer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.peers[p.name] == p {
		delete(r.peers, p.name)
	}
	for id := range p.claims {
		r.dropHolder(r.viewers[id], false)
	}
}

// send writes this edge's state to a subscriber, and then its changes.
func (r *Roster) send(ctx context.Context, conn net.Conn) error {
	s := r.addSubscriber()
	defer r.removeSubscriber(s)
	encoder, folders, interval := gob.NewEncoder(conn), r.admission.Folders(), heartbeatInterval
	if r.IsRedirecting() {
		interval = roomInterval
	}
	for ctx.Err() == nil {
		u, pause := r.takeUpdate(s)
		if u == nil {
			return io.ErrShortBuffer
		}
		u.Folders, folders = append(folders, u.Folders...), nil
		conn.SetWriteDeadline(time.Now().Add(silenceTimeout)) //nolint:errcheck // the write fails too
		if err := encoder.Encode(u); err != nil {
			return err
		}
		proxy.Sleep(ctx, pause)
		select {
		case <-s.wake:
		case <-time.After(interval - pause):
		case <-ctx.Done():
		}
	}
	return nil
}

func (r *Roster) addSubscriber() *subscriber {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &subscriber{next: update{Orphans: asOrphans(r.orphans)}, wake: make(chan struct{}, 1)}
	for id, version := range r.own {
		s.next.Changes = append(s.next.Changes, change{Viewer: r.viewers[id].Viewer, Version: version})
	}
	r.subscribers[s] = true
	return s
}

func (r *Roster) removeSubscriber(s *subscriber) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.subscribers, s)
}

// takeUpdate returns what is queued for s, or nil after an overflow, and the least time until the next update.
func (r *Roster) takeUpdate(s *subscriber) (u *update, pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.queued > maxQueued {
		return nil, 0
	}
	u = new(s.next)
	u.Clock, u.Room = time.Now().UnixMilli(), r.room
	if s.profile != r.profile {
		u.Profile = r.profile
	}
	s.next, s.queued, s.profile = update{}, 0, r.profile
	return u, time.Duration(len(r.subscribers)) * batchInterval
}

// wakeSubscribers has an update sent soon. r.mu must be held.
func (r *Roster) wakeSubscribers() {
	for s := range r.subscribers {
		proxy.Notify(s.wake)
	}
}
