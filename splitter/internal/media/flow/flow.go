// Package flow holds the RTP packets of live streams in memory. One source writes to a Flow, and any number of outputs
// read from it.
//
//	source ──► Flow: renumber, find keyframes, end bursts ──► ring ──► one Reader per output
//	                                                           └─ wakes the Pool's workers, which flush Receivers
//
// A flow knows its tracks, their clocks and their keyframes, but nothing of sessions, URLs or authorization. It
// outlives its source: sequence numbers and timestamps continue when another connection, called an epoch, takes over.
// Packets are published in bursts, usually one per video frame.
//
// A source calls Begin, then Packet and SenderReport, SourceLost when it disconnects, and finally End. An output gets a
// Reader from NewReader or NewHistoryReader, or positions one with FindStart and Start. It then joins with a Receiver,
// which a worker calls after each burst. Receivers never block.
//
// Packets have at most 65535 bytes. The GOP cache holds at most 8 MiB, 16384 packets or 10 s. A reader that is more
// than 1 MiB behind skips to the newest keyframe.
//
// Lock order: Flow.mu comes before that of a flow to which it forwards, and before receiverShard.mu, fanoutWorker.mu
// and catchUpPacketCache.mu. Callers may hold their own locks.
package flow

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// A Flow is the media of one live stream. It takes RTP packets from successive sources, renumbers them into one
// continuous stream, finds keyframes, and publishes the packets in bursts.
type Flow struct {
	ring         *packetRing // written only with mu held
	fanout       *receiverShardSet
	log          *zap.Logger            // for panics on timer goroutines; may be nil
	publish      func()                 // called after each publication with mu held; must not block
	largePackets atomic.Bool            // a packet was too large for a UDP datagram
	title        atomic.Pointer[string] // now-playing title; nil if the source has sent none
	lostHistory  atomic.Pointer[lostHistory]

	label         func(*sdp.Session) *sdp.Session // may be nil
	visible       *sdp.Session
	session       atomic.Pointer[sdp.Session]
	lastUsedTrack atomic.Int32 // the highest index of a track that has stored a packet

	mu           sync.Mutex
	media        []sdp.Media // as described to viewers
	tracks       []*rtpTrackState
	sourceTracks []int // by the current source's track: the index in tracks, or -1
	sparse       heldSparsePackets

	clock   mediaClock
	video   primaryVideoState
	bursts  publishDelayTimer
	reports senderReportSchedule
	catchUp *gopCatchUp // shared by viewers that start before the next publication; may be nil
	ended   bool        // End has been called
	bytes   uint64      // RTP bytes received
	packets uint64      // likewise
	dropped uint64      // packets dropped as oversized or malformed

	sequence rtp.LossCounter // of the primary video, as the source numbers it

	forwarders []*Forwarder
	sharing    *Forwarder // set while packets are stored only in the flow that it writes to
	scratch    []byte     // holds a packet instead of the ring meanwhile
}

// newFlow returns a flow for the tracks of an SDP. Back channels get a track too, which stays empty.
func newFlow(s *sdp.Session, cname string, publish func()) *Flow {
	f := &Flow{
		ring: newRing(), publish: publish, video: primaryVideoState{track: -1},
		reports: senderReportSchedule{cname: cname},
	}
	f.describe(s)
	if f.video.track >= 0 {
		announced := rtp.ParseParameterSets(f.media[f.video.track].Fmtp)
		f.video.sets = parameterSets{announced: announced, current: announced, changed: true}
	}
	f.ring.hasKeyframes.Store(f.video.codec != rtp.Other)
	f.ring.audioOnly = f.video.track < 0
	if f.visible != s {
		f.setTracks(s)
	}
	return f
}

// Begin starts a new epoch: the following packets come from a new source connection, which s describes.
func (f *Flow) Begin(s *sdp.Session, now time.Time) {
	f.newEpoch(now)
	f.setSourceSDP(s)
}

// End publishes an RTCP BYE to all readers and stops the flow's timers. Packet must not be called afterwards.
func (f *Flow) End(now time.Time) {
	f.publishBye(now)
	f.stop()
}

// Join registers r with the flow. A fan-out worker then calls r.Flush whenever there are new packets, until leave is
// called.
func (f *Flow) Join(r Receiver) (leave func()) { return f.fanout.add(r) }

// HasReceivers reports whether any receiver has joined the flow.
func (f *Flow) HasReceivers() bool { return f.fanout.hasReceivers() }

// IsIdle reports whether neither the flow nor one to which it forwards has a receiver that needs packets at once.
// The source may then deliver them in batches.
func (f *Flow) IsIdle() bool {
	if !f.fanout.isIdle() {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return !slices.ContainsFunc(f.forwarders, func(w *Forwarder) bool { return !w.to.IsIdle() })
}

// NoteEstimatedArrivals says that the source, which reads an idle flow's packets late, only estimates their times.
func (f *Flow) NoteEstimatedArrivals() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.clock.normalizer.NoteEstimatedArrivals()
	for _, w := range f.forwarders {
		w.to.NoteEstimatedArrivals()
	}
}

// NoteDemuxed says that the tracks come from one MPEG-TS, and so share a clock. Call it before the first packet.
func (f *Flow) NoteDemuxed() { f.clock.normalizer.HasOneClock = true }

// newEpoch prepares for packets from a new source connection. It drops the GOP cache, so viewers wait for the new
// source's first keyframe.
func (f *Flow) newEpoch(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flush(now)
	f.clock.newEpoch()
	f.sequence.Restart()
	f.sparse = heldSparsePackets{}
	f.closeGate(now)
}

// SourceLost drops the GOP cache after the source disconnects, so that new viewers do not start with stale video.
func (f *Flow) SourceLost() {
	f.keepLostHistory()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flush(time.Now()) // an idle flow has no timer for its last packets
	f.sharing = nil
	f.ring.dropCache()
	f.resetCatchUp()
}

// stop stops the timers and releases the GOP cache.
func (f *Flow) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ended = true
	f.ring.dropCache()
	f.resetCatchUp()
	for _, t := range []*time.Timer{f.bursts.timer, f.reports.timer} {
		if t != nil {
			t.Stop()
		}
	}
	f.bursts.armed = false
}

// HasLargePackets reports whether the flow has received a packet that is too large for a UDP datagram.
func (f *Flow) HasLargePackets() bool { return f.largePackets.Load() }

// BytesReceived returns the number of RTP bytes that the flow has accepted.
func (f *Flow) BytesReceived() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.bytes
}

// Counts returns the packets that the flow has accepted, and of its primary video the frames and the missing sequence
// numbers. It counts no frames in MPEG-TS.
func (f *Flow) Counts() (packets, frames, missing uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.video.track >= 0 {
		frames = f.tracks[f.video.track].frames
	}
	return f.packets, frames, f.sequence.Lost
}

// SetTitle sets the now-playing title. Downstream edges receive it in RTCP, together with the sender reports.
func (f *Flow) SetTitle(title string) {
	if before := f.title.Swap(&title); before != nil && *before == title {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); !f.ended && f.clock.settle(now) {
		f.report(now)
	}
}

// Title returns the now-playing title, or "" if the source has sent none.
func (f *Flow) Title() string {
	if title := f.title.Load(); title != nil {
		return *title
	}
	return ""
}

// SSRC returns a track's outgoing SSRC, which stays the same across sources.
func (f *Flow) SSRC(track int) uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tracks[track].num.SSRC
}

// TrackBySSRC returns the index and clock rate of the visible track with the given outgoing SSRC. The index is -1 if
// there is none.
func (f *Flow) TrackBySSRC(ssrc uint32) (i, rate int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i = slices.IndexFunc(f.tracks[:len(f.visible.Media)], func(t *rtpTrackState) bool { return t.num.SSRC == ssrc })
	if i < 0 {
		return i, 0
	}
	return i, f.tracks[i].Rate
}

// Arrivals holds when a flow last accepted a packet. A time is zero if there has been none.
type Arrivals struct {
	Any      time.Time
	Video    time.Time // of the first video track
	Keyframe time.Time // of that track, on the current source connection
}

// Arrivals returns when packets last arrived.
func (f *Flow) Arrivals() (a Arrivals) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.tracks {
		if t.arrived.After(a.Any) {
			a.Any = t.arrived
		}
	}
	if f.video.track >= 0 {
		a.Video, a.Keyframe = f.tracks[f.video.track].arrived, f.video.gate.lastKey
	}
	return a
}
