package flow

import (
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// primaryVideoState is the state of a flow's first video track. Readers start at its keyframes, and pending packets are
// published at the end of each of its frames.
type primaryVideoState struct {
	track     int       // -1 if the stream has no video
	codec     rtp.Codec // Other if keyframes cannot be detected
	hasOthers bool      // the stream has further video tracks
	gate      keyframeGate
	sets      parameterSets
	frame     currentFrame
}

// gateTimeout is how long a keyframeGate waits for a keyframe before it passes all packets.
const gateTimeout = 10 * time.Second

// A keyframeGate drops the video that a newly connected source sends before its first keyframe, which is undecodable.
type keyframeGate struct {
	open           bool
	closedAt       time.Time
	prelude        rtp.FramePrefixBuffer // non-slice packets held for the frame that follows them
	recoveryPoints int                   // since the last keyframe
	lastKey        time.Time             // arrival of the last keyframe or recovery point
}

// currentFrame is the video access unit that is being received.
type currentFrame struct {
	unit   rtp.AccessUnitTracker
	at     ringCursor // its ring position; zero before the epoch's first frame
	isKey  bool       // it has been marked as a keyframe
	maxPTS uint32     // highest timestamp so far, allowing for wraparound
	dense  denseRun   // of its GOP
}

// intraTimeout is how long after a keyframe an I-frame is taken for a scene change, and not for a start point. It is
// shorter than the longest GOP that the ring keeps.
const intraTimeout = 8 * time.Second

// isKey reports whether viewers can start at the frame that payload belongs to: a keyframe, or in some cases a recovery
// point or an I-frame. A recovery point counts if the flow is still waiting for its first keyframe, or if no keyframe
// has arrived since the previous recovery point. An I-frame counts if the stream has neither.
func (g *keyframeGate) isKey(codec rtp.Codec, payload []byte, now time.Time) bool {
	switch {
	case codec.IsKey(payload):
		g.recoveryPoints, g.lastKey = 0, now
		return true
	case codec.IsRecoveryPoint(payload):
		g.recoveryPoints, g.lastKey = g.recoveryPoints+1, now
		return g.recoveryPoints > 1 || !g.open
	}
	return (!g.open || now.Sub(g.lastKey) > intraTimeout) && codec.IsIntra(payload)
}

// hasTimedOut reports whether the flow began waiting for a keyframe more than gateTimeout ago.
func (g *keyframeGate) hasTimedOut(now time.Time) bool { return now.Sub(g.closedAt) > gateTimeout }

// ingestVideo handles a packet of the primary video track. After a source connects, it drops packets until the first
// keyframe. For MPEG-TS it waits only for the first PAT, because many such streams never signal random access, and some
// have no video.
func (f *Flow) ingestVideo(pkt []byte, now time.Time) {
	l, payload := &f.video, rtp.Payload(pkt)
	l.sets.learn(l.codec, payload) // also from dropped packets: some sources send them only once
	key := l.gate.isKey(l.codec, payload, now)
	if !l.gate.open {
		if !key && !l.codec.HasPAT(payload) {
			l.gate.prelude.Hold(l.codec, pkt)
			return
		}
		f.openGate(key, now)
	}
	f.storeVideo(pkt, key, now)
}

// openGate ends the wait for the source's first keyframe, and stores the video packets that were held back for it. key
// is false if the wait ends without a keyframe.
func (f *Flow) openGate(key bool, now time.Time) {
	f.video.gate.open = true
	f.ring.hasKeyframes.Store(key) // without keyframes, viewers must not wait for one
	for _, before := range f.video.gate.prelude.Release() {
		f.storeVideo(before, false, now)
	}
}

// Resume makes a new epoch pass video on without a keyframe, because its source continues the GOP of the last one.
func (f *Flow) Resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.video.gate.open, f.video.gate.lastKey = true, time.Now()
}

// Continue is Begin for a connection that goes on exactly where the last one has stopped. It keeps the GOP cache, and
// the timestamps of audio and video get no gap, although the new connection may have more latency.
func (f *Flow) Continue(s *sdp.Session, now time.Time) {
	defer f.setSourceSDP(s)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flush(now)
	for _, t := range f.tracks {
		if t.started && t.line != nil {
			t.num.SetLastTimestamp(t.line.Newest() - t.shift) // without an AUD or SEI of the next frame
			t.gaplessUntil = t.arrived.Add(time.Second)
		}
	}
	f.clock.newEpoch()
}

// storeVideo stores a packet of the primary video track, inserting parameter sets before a keyframe that needs them.
func (f *Flow) storeVideo(pkt []byte, key bool, now time.Time) {
	f.video.frame.unit.Observe(f.video.codec, pkt)
	if key {
		if f.video.sets.changed {
			f.declareReordering()
		}
		f.insertParameterSets(pkt, now)
	}
	f.store(f.video.track, pkt, key, now)
}

// trackFrame finds the access unit boundaries of the primary video track, and marks start points in the ring. It
// reports whether pkt has revealed a keyframe.
func (f *Flow) trackFrame(pkt []byte, at ringCursor, key bool, now time.Time) (startsGOP bool) {
	p, codec := &f.video.frame, f.video.codec
	ts, payload := rtp.Timestamp(pkt), rtp.Payload(pkt)
	begins, tables := p.unit.Begins, codec.HasPAT(payload)
	p.unit.Begins = false
	if codec == rtp.MP2T { // RTP timestamps are send times here, so a unit starts at a PAT
		begins = tables || key && p.isKey
	}
	if d := int32(ts - p.maxPTS); p.at.s == nil || d > 0 || d < -maxReorder {
		p.maxPTS = ts
		p.dense.extend(ts, d)
	}
	if begins || p.at.s == nil {
		p.at, p.isKey = at, false
	}
	startsGOP = key && !p.isKey
	if startsGOP {
		p.isKey, p.dense = true, denseRun{start: ts}
		f.ring.markKeyframe(p.at, now)
	} else if tables && !f.ring.hasKeyframes.Load() {
		f.ring.markStart(at, now)
	}
	return startsGOP
}

// expire forgets the position of a frame that has not ended within the size of a GOP, as when the video has stopped
// and the audio goes on. end is the ring offset of the next packet.
func (p *currentFrame) expire(end int64) {
	if p.at.s != nil && end-p.at.offset() > maxGOPBytes {
		p.at = ringCursor{}
	}
}

// restartTrack treats a track as new after its encoder changed within one source connection.
func (f *Flow) restartTrack(i int, now time.Time) {
	t := f.tracks[i]
	t.started, t.open, t.origin = false, false, originSenderReport{}
	if i == f.video.track {
		f.flush(now)
		f.closeGate(now)
	}
}

// closeGate drops the GOP cache and makes the flow wait for the next keyframe.
func (f *Flow) closeGate(now time.Time) {
	f.video.gate = keyframeGate{closedAt: now}
	f.video.frame = currentFrame{maxPTS: f.video.frame.maxPTS}
	f.sharing = nil
	f.ring.dropCache()
}
