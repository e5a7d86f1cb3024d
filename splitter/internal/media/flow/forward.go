package flow

import (
	"encoding/binary"
	"slices"
	"time"

	"weir/proxy/format/rtp"
)

// A Forwarder makes one flow the source of another. It passes each packet on as it arrives, with the first flow's lock
// held, so flows must not forward in a cycle.
type Forwarder struct {
	from, to *Flow
	write    func(track int, pkt []byte, now time.Time)

	// These fields are guarded by from.mu.
	catchUp  *gopCatchUp // set while timestamps must be compressed
	scratch  []byte
	canShare bool // see ShareGOP
}

// StartHistory makes Forward start where NewHistoryReader does, and FindStart too if the flow has only audio.
const StartHistory = "history"

// Forward passes the cached GOP and all later packets to write, which must hand them to to.Packet. It passes sender
// reports to that flow directly. start is StartBurst, StartInstant or StartHistory.
func (f *Flow) Forward(to *Flow, start string, write func(track int, pkt []byte, now time.Time)) *Forwarder {
	f.mu.Lock()
	defer f.mu.Unlock()
	w, now := &Forwarder{from: f, to: to, write: write}, time.Now()
	f.restoreGOP()
	f.forwarders = append(f.forwarders, w)
	to.SetTracks(f.Session()) // one may have been added since the caller has begun the epoch
	if f.clock.settle(now) {
		f.report(now) // arrival times would set a wrong sync
	}
	f.flush(now) // the newest keyframe may be pending
	if start == StartInstant {
		w.catchUp = f.currentCatchUp()
	}
	at, _ := f.ring.start()
	if past := f.ring.historyStart.Load(); past != nil && start == StartHistory {
		at = *past
	}
	f.ring.walk(at, func(channel uint8, pkt []byte) (more bool) {
		if channel%2 == 0 && (w.catchUp == nil || w.catchUp.isVideo(channel)) {
			w.pass(channel, pkt, now)
		}
		return true
	})
	return w
}

// Stop returns when no more packets are passed on. Call it before the second flow gets another source, or ends.
func (w *Forwarder) Stop() {
	f := w.from
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sharing == w {
		f.restoreGOP()
	}
	f.forwarders = slices.DeleteFunc(f.forwarders, func(o *Forwarder) bool { return o == w })
}

// forward passes on a packet that has just been stored. startsGOP reports that it has revealed a keyframe.
func (f *Flow) forward(track int, pkt []byte, startsGOP bool, now time.Time) {
	if len(f.forwarders) == 0 {
		return
	}
	f.maybeReport(now) // ahead of a track's first packet
	for _, w := range f.forwarders {
		if c := w.catchUp; c != nil && c.endsAt(c.end, uint8(2*track), pkt) {
			w.catchUp = nil
		}
		w.pass(uint8(2*track), pkt, now)
		if startsGOP {
			w.maybeShare(now)
		}
	}
}

func (w *Forwarder) pass(channel uint8, pkt []byte, now time.Time) {
	if c := w.catchUp; c != nil && c.isVideo(channel) {
		w.scratch = append(w.scratch[:0], pkt...)
		pkt = w.scratch
		c.rewrite(pkt)
	}
	w.write(int(channel/2), pkt, now)
}

// ShareGOP lets the first flow store nothing while it has no readers, since the second has the same GOP. It gets that
// back for its next reader, and at Stop. The forwarder must leave the payloads unchanged.
func (w *Forwarder) ShareGOP() {
	w.from.mu.Lock()
	defer w.from.mu.Unlock()
	w.canShare = !w.from.ring.audioOnly
	w.maybeShare(time.Now())
}

// maybeShare empties the first flow's ring, if the second flow has its whole GOP and nothing else needs it.
func (w *Forwarder) maybeShare(now time.Time) {
	f := w.from
	if !w.canShare || w.catchUp != nil || f.sharing != nil {
		return
	}
	if f.ring.recycler.hasReaders() || f.HasReceivers() || !w.to.keepsTracks() {
		return
	}
	f.flush(now)
	f.ring.clear()
	f.sharing, f.video.frame.at = w, f.ring.writePosition()
	f.recycle()
}

// keepsTracks reports whether the tracks of the current source keep their indexes and payload types.
func (f *Flow) keepsTracks() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for source, i := range f.sourceTracks {
		if i != source || f.tracks[i].types != nil {
			return false
		}
	}
	return true
}

// restoreGOP makes a flow that shares its GOP store packets again. It copies the GOP back from the other flow.
func (f *Flow) restoreGOP() {
	if w := f.sharing; w != nil && !f.ended {
		f.sharing = nil
		f.ring.dropCache()
		f.copyGOP(w.to)
		f.flush(time.Now())
	}
}

// copyGOP appends the cached GOP of a flow to which f forwards, with the numbering of f.
func (f *Flow) copyGOP(of *Flow) {
	of.mu.Lock()
	defer of.mu.Unlock()
	gop, frame := of.ring.gop, of.video.frame.at
	if gop.s == nil {
		return
	}
	f.ring.markStart(f.ring.writePosition(), of.ring.gopTime)
	count := gop.count()
	of.ring.walk(gop, func(channel uint8, pkt []byte) (more bool) {
		if frame.s != nil && count == frame.count() {
			f.video.frame.at = f.ring.writePosition()
		}
		count++
		if channel%2 == 0 {
			f.storeBack(int(channel/2), pkt, of)
		}
		return true
	})
}

// storeBack stores a packet that f has forwarded to another flow, and undoes what that has changed in its header.
func (f *Flow) storeBack(track int, pkt []byte, of *Flow) {
	ours, theirs := f.tracks[track], of.tracks[track]
	ourSeq, _ := ours.num.Last()
	theirSeq, _ := theirs.num.Last()
	b := f.append(uint8(2*track), pkt)
	binary.BigEndian.PutUint32(b[8:], ours.num.SSRC)
	if ours.isSparse {
		ourSeq, theirSeq = uint16(ours.packets), uint16(theirs.packets)
		ours, theirs = f.clock.lead(), of.clock.lead()
	}
	binary.BigEndian.PutUint16(b[2:], rtp.Seq(pkt)+ourSeq-theirSeq)
	binary.BigEndian.PutUint32(b[4:], rtp.Timestamp(pkt)-theirs.num.MapTimestamp(0))
	f.setShift(ours.shift)
}
