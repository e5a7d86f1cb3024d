package admission

import (
	"net/netip"
	"time"
)

// AdminState is the state that the admin API shows and changes. An upgrade hands it to the new process as JSON.
type AdminState struct {
	Bans          map[netip.Prefix]time.Time // expiry times of the manual bans
	Drains        bool
	Blocks        []Block        // oldest first
	AutomaticBans []AutomaticBan // oldest first
	Tokens        map[string]TokenRecord
}

// A Block keeps a kicked viewer from one stream.
type Block struct {
	Client       netip.Addr
	User, Stream string
	Until        time.Time
}

// An AutomaticBan is the latest ban of a client for its offenses. It may have expired.
type AutomaticBan struct {
	Client   netip.Addr
	Until    time.Time
	Times    int
	IsHinted bool // another edge had banned the client
}

// AdminState returns the current bans, blocks, token records and drain state.
func (g *Gate) AdminState() AdminState {
	return AdminState{g.ManualBans(), g.draining.Load(), g.Blocks(), g.bans.export(), g.Tokens()}
}

// RestoreAdminState applies the bans, blocks, token records and drain state of a previous process.
func (g *Gate) RestoreAdminState(o AdminState) {
	g.manualBans.update(o.Bans, time.Now())
	g.draining.Store(o.Drains)
	g.AddBlocks(o.Blocks)
	g.bans.restore(o.AutomaticBans)
	g.MergeTokens(o.Tokens)
}

// ManualBans returns the expiry time of each manual ban.
func (g *Gate) ManualBans() map[netip.Prefix]time.Time {
	bans := map[netip.Prefix]time.Time{}
	if t := g.manualBans.table.Load(); t != nil {
		for p, b := range t.All() {
			bans[p] = b.until
		}
	}
	return bans
}

// ManualBan returns the expiry time of the manual ban of exactly this prefix.
func (g *Gate) ManualBan(p netip.Prefix) (until time.Time, ok bool) {
	if b, ok := g.manualBans.current().Get(p); ok {
		return b.until, true
	}
	return time.Time{}, false
}

// UpdateBans bans each prefix until its time, and disconnects its viewers. A time that has passed lifts the manual ban.
func (g *Gate) UpdateBans(bans map[netip.Prefix]time.Time) {
	g.manualBans.update(bans, time.Now())
	g.recheckViewers()
}

// Blocks returns the blocks that have not expired, oldest first.
func (g *Gate) Blocks() (blocks []Block) {
	st, now := g.slots, time.Now()
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, key := range st.kicked.Keys() {
		if until, _ := st.kicked.Peek(key); until.After(now) {
			blocks = append(blocks, Block{key.addr, key.subject, key.stream, until})
		}
	}
	return blocks
}

// AddBlocks applies the blocks of another process, unless this one has the same for at least as long.
func (g *Gate) AddBlocks(blocks []Block) {
	for _, b := range blocks {
		key := httpSlotKey{addr: b.Client, subject: b.User, stream: b.Stream}
		if !b.Until.After(g.slots.blockedUntil(key)) {
			continue
		}
		for _, s := range g.slots.block(key, b.Until) {
			s.End()
		}
	}
}

func (b *banTable) export() (all []AutomaticBan) {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.banned.Keys() {
		ban, _ := b.banned.Peek(c)
		all = append(all, AutomaticBan{c, ban.until, ban.times, ban.fromRemote})
	}
	return all
}

func (b *banTable) restore(all []AutomaticBan) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range all {
		b.banned.Add(a.Client, ban{a.Until, a.Times, a.IsHinted})
		b.changed = true
	}
}
