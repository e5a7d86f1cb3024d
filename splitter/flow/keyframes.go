package flow

import (
	"time"

	"weir/proxy/rtp"
)

// leading is the first track of pictures. Readers begin at its key frames, and its pictures end bursts.
type leading struct {
	track   int       // -1: there are no pictures
	codec   rtp.Codec // Other if key frames are not known
	others  bool      // there are more tracks of pictures
	gate    gate
	sets    parameterSets
	picture picture
}

// gateLimit is how long a gate is shut at most. Without a key frame for that long, anything goes.
const gateLimit = 10 * time.Second

// A gate keeps pictures back that nobody can decode. It is shut in each life of the source until a key frame comes.
type gate struct {
	open     bool
	since    time.Time             // when it was shut
	prelude  rtp.FramePrefixBuffer // what came before a picture that is not known yet
	recovers int                   // recovery points since the last key frame
}

// A picture is the access unit that is being received.
type picture struct {
	unit   rtp.AccessUnitTracker
	at     cursor // where it begins; nowhere before the first one of a life
	keyed  bool   // it has been marked as a key frame
	newest uint32 // time stamp of the picture that is shown last
}

// isKey reports whether viewers may begin with the picture that a payload is of. Where the picture is
// refreshed bit by bit that is a recovery point: one that follows another without a key frame
// between them, or the first thing that comes of a source.
func (g *gate) isKey(codec rtp.Codec, payload []byte) bool {
	if codec.IsKey(payload) {
		g.recovers = 0
		return true
	}
	if !codec.IsRecoveryPoint(payload) {
		return false
	}
	g.recovers++
	return g.recovers > 1 || !g.open
}

// overdue reports whether a gate has been shut for too long.
func (g *gate) overdue(now time.Time) bool { return now.Sub(g.since) > gateLimit }

// takeLeading takes a packet of the leading track. In a new life the gate is shut until a key frame comes,
// that of a transport stream until its first tables: many never say where decoding may begin, and
// some have no pictures.
func (f *Flow) takeLeading(pkt []byte, now time.Time) {
	l, payload := &f.lead, rtp.Payload(pkt)
	l.sets.learn(l.codec, payload) // also of what does not pass: some sources say it once, as they begin
	key := l.gate.isKey(l.codec, payload)
	if !l.gate.open {
		if !key && !l.codec.HasPAT(payload) {
			l.gate.prelude.Hold(l.codec, pkt)
			return
		}
		f.unlock(key, now)
	}
	f.pass(pkt, key, now)
}

// unlock opens the gate; key says that a key frame does it.
func (f *Flow) unlock(key bool, now time.Time) {
	f.lead.gate.open = true
	f.ring.keyed.Store(key) // else viewers would wait for what does not come
	for _, before := range f.lead.gate.prelude.Release() {
		f.pass(before, false, now)
	}
}

// pass stores a packet that has passed the gate, behind the parameter sets that it needs.
func (f *Flow) pass(pkt []byte, key bool, now time.Time) {
	f.lead.picture.unit.Observe(f.lead.codec, pkt)
	if key {
		f.prepend(pkt, now)
	}
	f.store(f.lead.track, pkt, key, now)
}

// follow follows the access units of the leading track in the ring.
func (f *Flow) follow(pkt []byte, at cursor, key bool, now time.Time) {
	p, codec := &f.lead.picture, f.lead.codec
	ts, payload := rtp.Timestamp(pkt), rtp.Payload(pkt)
	begins, tables := p.unit.Begins, codec.HasPAT(payload)
	p.unit.Begins = false
	if codec == rtp.MP2T { // time stamps say when a packet was sent: it begins at the tables
		begins = tables || key && p.keyed
	}
	if d := int32(ts - p.newest); p.at.s == nil || d > 0 || d < -maxReorder {
		p.newest = ts
	}
	// A unit that does not end would keep all that follows it alive.
	if begins || p.at.s == nil || at.offset()-p.at.offset() > maxGroup {
		p.at, p.keyed = at, false
	}
	if key && !p.keyed {
		p.keyed = true
		f.ring.mark(p.at, now)
	} else if tables && !f.ring.keyed.Load() {
		f.ring.begin(at, now)
	}
}

// renew tells that another encoder has taken a track's place, in one session with the source.
func (f *Flow) renew(i int, now time.Time) {
	t := f.tracks[i]
	t.begun, t.open, t.origin = false, false, originReport{}
	if i == f.lead.track {
		f.flush(now)
		f.shut(now)
	}
}

// shut has viewers wait for the next key frame: the old picture is no place to start.
func (f *Flow) shut(now time.Time) {
	f.lead.gate = gate{since: now}
	f.lead.picture = picture{newest: f.lead.picture.newest}
	f.ring.forget()
}
