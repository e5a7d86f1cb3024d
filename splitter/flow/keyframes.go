package flow

import (
	"time"

	"weir/proxy/rtp"
)

// leading is the first track of pictures. Readers begin at its key frames, and its pictures end bursts.
type primaryVideo struct {
	track     int       // -1: there are no pictures
	codec     rtp.Codec // Other if key frames are not known
	hasOthers bool      // there are more tracks of pictures
	gate      keyframeGate
	sets      parameterSets
	frame     currentFrame
}

// gateLimit is how long a gate is shut at most. Without a key frame for that long, anything goes.
const gateTimeout = 10 * time.Second

// A gate keeps pictures back that nobody can decode. It is shut in each life of the source until a key frame comes.
type keyframeGate struct {
	open           bool
	closedAt       time.Time             // when it was shut
	prelude        rtp.FramePrefixBuffer // what came before a picture that is not known yet
	recoveryPoints int                   // recovery points since the last key frame
}

// A picture is the access unit that is being received.
type currentFrame struct {
	unit   rtp.AccessUnitTracker
	at     cursor // where it begins; nowhere before the first one of a life
	isKey  bool   // it has been marked as a key frame
	maxPTS uint32 // time stamp of the picture that is shown last
}

// isKey reports whether viewers may begin with the picture that a payload is of. Where the picture is
// refreshed bit by bit that is a recovery point: one that follows another without a key frame
// between them, or the first thing that comes of a source.
func (g *keyframeGate) isKey(codec rtp.Codec, payload []byte) bool {
	if codec.IsKey(payload) {
		g.recoveryPoints = 0
		return true
	}
	if !codec.IsRecoveryPoint(payload) {
		return false
	}
	g.recoveryPoints++
	return g.recoveryPoints > 1 || !g.open
}

// overdue reports whether a gate has been shut for too long.
func (g *keyframeGate) hasTimedOut(now time.Time) bool { return now.Sub(g.closedAt) > gateTimeout }

// takeLeading takes a packet of the leading track. In a new life the gate is shut until a key frame comes,
// that of a transport stream until its first tables: many never say where decoding may begin, and
// some have no pictures.
func (f *Flow) ingestVideo(pkt []byte, now time.Time) {
	l, payload := &f.video, rtp.Payload(pkt)
	l.sets.learn(l.codec, payload) // also of what does not pass: some sources say it once, as they begin
	key := l.gate.isKey(l.codec, payload)
	if !l.gate.open {
		if !key && !l.codec.HasPAT(payload) {
			l.gate.prelude.Hold(l.codec, pkt)
			return
		}
		f.openGate(key, now)
	}
	f.storeVideo(pkt, key, now)
}

// unlock opens the gate; key says that a key frame does it.
func (f *Flow) openGate(key bool, now time.Time) {
	f.video.gate.open = true
	f.ring.hasKeyframes.Store(key) // else viewers would wait for what does not come
	for _, before := range f.video.gate.prelude.Release() {
		f.storeVideo(before, false, now)
	}
}

// pass stores a packet that has passed the gate, behind the parameter sets that it needs.
func (f *Flow) storeVideo(pkt []byte, key bool, now time.Time) {
	f.video.frame.unit.Observe(f.video.codec, pkt)
	if key {
		f.insertParameterSets(pkt, now)
	}
	f.store(f.video.track, pkt, key, now)
}

// follow follows the access units of the leading track in the ring.
func (f *Flow) trackFrame(pkt []byte, at cursor, key bool, now time.Time) {
	p, codec := &f.video.frame, f.video.codec
	ts, payload := rtp.Timestamp(pkt), rtp.Payload(pkt)
	begins, tables := p.unit.Begins, codec.HasPAT(payload)
	p.unit.Begins = false
	if codec == rtp.MP2T { // time stamps say when a packet was sent: it begins at the tables
		begins = tables || key && p.isKey
	}
	if d := int32(ts - p.maxPTS); p.at.s == nil || d > 0 || d < -maxReorder {
		p.maxPTS = ts
	}
	// A unit that does not end would keep all that follows it alive.
	if begins || p.at.s == nil || at.offset()-p.at.offset() > maxGOPBytes {
		p.at, p.isKey = at, false
	}
	if key && !p.isKey {
		p.isKey = true
		f.ring.markKeyframe(p.at, now)
	} else if tables && !f.ring.hasKeyframes.Load() {
		f.ring.markStart(at, now)
	}
}

// renew tells that another encoder has taken a track's place, in one session with the source.
func (f *Flow) restartTrack(i int, now time.Time) {
	t := f.tracks[i]
	t.started, t.open, t.origin = false, false, originReport{}
	if i == f.video.track {
		f.flush(now)
		f.closeGate(now)
	}
}

// shut has viewers wait for the next key frame: the old picture is no place to start.
func (f *Flow) closeGate(now time.Time) {
	f.video.gate = keyframeGate{closedAt: now}
	f.video.frame = currentFrame{maxPTS: f.video.frame.maxPTS}
	f.ring.dropCache()
}
