package pull

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/live"
)

const (
	// keyframeTimeout is how long a new connection waits for a keyframe before it replaces the old one anyway.
	keyframeTimeout = 5 * time.Second
	// maxOldSilence is how long the old connection may be silent before there is no point in waiting.
	maxOldSilence = 500 * time.Millisecond
	// maxSkew is how far apart two connections may deliver a frame, for a switch to be exact.
	maxSkew = 400 * time.Millisecond
	// maxRecent is how many packets of audio cover that.
	maxRecent = 64
)

// A standbySink is the live.Sink of a connection that replaces one that still plays. It discards the media up to a
// keyframe, and then mutes the old connection and takes its place, so that the video does not freeze.
//
// An exact switch neither loses nor repeats a frame; see canContinue. The connection that reaches the
// keyframe first waits for the other. With MPEG-TS the new one simply falls behind, and the splicer drops what it
// repeats. Audio is joined by its content, since over UDP it has no order relative to the video. An old process also
// moves this way to its successor, from the one before or from another edge.
type standbySink struct {
	old, next *upstreamSession
	video     int // the track with the keyframes, or -1
	deadline  time.Time

	isExact     bool
	joinedAt    moment.Time   // of the first packet
	meeting     chan struct{} // passes from the old connection to the new one at a keyframe
	oldKey      uint32        // the timestamp of the old one's last keyframe; guarded by its mu
	waitEnd     moment.Time   // of its last wait, at the latest
	passedKeyAt moment.Time   // when it last had a keyframe too early to wait at

	decide    sync.Once // switches, or rules that out
	isActive  atomic.Bool
	activated chan struct{}
	// hasOldStopped is set at an exact switch if the old connection has fallen silent since the new one was opened.
	hasOldStopped bool

	mu      sync.Mutex
	reports map[int]senderReport // the latest one of each track before the switch
	tracks  *sdp.Session         // likewise, of SetTracks; may be nil
	// The latest audio by track: what the old connection has passed on (under its mu, until it is muted), and what the
	// new one has discarded.
	passed, held map[int]recentPackets
}

type recentPackets [][]byte

func (r recentPackets) add(pkt []byte) recentPackets {
	return append(r[max(0, len(r)-maxRecent):], bytes.Clone(pkt))
}

// after returns the packets that follow the last one with the payload of pkt, if there is one.
func (r recentPackets) after(pkt []byte) (rest recentPackets, isFound bool) {
	for i, known := range slices.Backward(r) {
		if bytes.Equal(rtp.Payload(known), rtp.Payload(pkt)) {
			return r[i+1:], true
		}
	}
	return nil, false
}

// A senderReport holds the arguments of live.Sink.Report.
type senderReport struct {
	ntp uint64
	ts  uint32
}

func (s *upstreamSession) newStandby(old *upstreamSession) *standbySink {
	return &standbySink{
		old: old, next: s, deadline: time.Now().Add(keyframeTimeout), activated: make(chan struct{}),
		reports: map[int]senderReport{}, meeting: make(chan struct{}),
		isExact: s.canContinue(old),
		passed:  map[int]recentPackets{}, held: map[int]recentPackets{},
		video: slices.IndexFunc(s.sdp.Media, func(m sdp.Media) bool { return m.Type == "video" && m.IsPlayable() }),
	}
}

// canContinue reports whether the switch from old to s should be exact. Two origins may differ in their frames or their
// delay. At an exclusive source the old session has ended, and the wait would only lose the first keyframe.
func (s *upstreamSession) canContinue(old *upstreamSession) bool {
	isPlanned := (old.isPeer() || s.isPeer()) && !s.sup.isExclusive(s.link)
	return (isPlanned || s.sup.feed.NeedsExactMove()) && !s.isOtherURL
}

// replace plays the connection, and returns when it has replaced old as the feed's source.
func (s *upstreamSession) replace(ctx context.Context, old *upstreamSession) error {
	isResumable := s.features.Resumable != nil
	if isResumable && old.isDraining && !s.isRTMPOrigin() {
		old.closeSource() // s was described by its media, and continues where old has stopped
		return s.play(ctx, s.sup.feed.Attach(s.sdp))
	}
	k := s.newStandby(old)
	s.standby = k
	old.successor.Store(k)
	defer old.successor.Store(nil)
	var lost <-chan struct{}
	if old.isDraining && s.hasAlternative() {
		lost = old.ended // a failover has shorter timeouts
	}
	err := s.play(ctx, nil)
	if err == nil {
		select {
		case <-k.activated:
		case <-s.ended:
		case <-ctx.Done():
		case <-lost:
		}
		err = live.ErrNoMedia
	}
	if k.decide.Do(func() {}); k.isActive.Load() {
		return nil
	}
	return err
}

// Packet implements live.Sink.
func (k *standbySink) Packet(track int, pkt []byte, now time.Time) {
	if k.joinedAt.Load().IsZero() {
		k.joinedAt.Store(now)
	}
	if !k.isActive.Load() && k.canSwitchAt(track, pkt, now) {
		k.decide.Do(func() { k.activate(k.isExact && (k.video < 0 || k.awaitOld(track, pkt, now))) })
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.isActive.Load() {
		k.next.notePacket(track, now)
		k.remember(k.held, track, pkt)
		return
	}
	var isRepeat bool
	k.passed[track], isRepeat = k.passed[track].after(pkt)
	if !isRepeat {
		k.next.Packet(track, pkt, now)
	}
}

func (k *standbySink) remember(recent map[int]recentPackets, track int, pkt []byte) {
	if k.isExact && track < len(k.next.sdp.Media) && k.next.sdp.Media[track].Type == "audio" {
		recent[track] = recent[track].add(pkt)
	}
}

// canSwitchAt reports whether the feed can continue with a packet. MPEG-TS can at any, because its splicer finds the
// first packet that viewers lack.
func (k *standbySink) canSwitchAt(track int, pkt []byte, now time.Time) bool {
	if now.After(k.deadline) || k.isOldSilent(now) {
		return true
	}
	if k.video < 0 {
		return k.hasSettled(now)
	}
	codec := rtp.CodecOf(k.next.sdp.Media[k.video].Encoding)
	if codec == rtp.Other || codec == rtp.MP2T {
		return true
	}
	hasOldPassed := now.Sub(k.passedKeyAt.Load()) <= maxSkew // that may have been this keyframe
	return track == k.video && isKeyframe(&k.next.sdp.Media[track], pkt) && k.hasSettled(now) && !hasOldPassed
}

// isOldSilent reports whether the old connection has stalled. Its wait for the new one does not count.
func (k *standbySink) isOldSilent(now time.Time) bool {
	last, _ := k.old.lastDelivery()
	return now.Sub(last) > maxOldSilence && now.Sub(k.waitEnd.Load()) > maxOldSilence
}

// hasSettled reports whether the new connection is past the server's GOP cache, as far as that matters.
func (k *standbySink) hasSettled(now time.Time) bool {
	at := k.joinedAt.Load()
	return !k.isExact || !at.IsZero() && now.Sub(at) >= maxSkew
}

// isKeyframe reports whether a packet belongs to a keyframe.
func isKeyframe(m *sdp.Media, pkt []byte) bool {
	if m.Type != "video" {
		return false
	}
	codec, payload := rtp.CodecOf(m.Encoding), rtp.Payload(pkt)
	return codec.IsKey(payload) || codec.HasParameterSets(payload) || codec.IsRecoveryPoint(payload)
}

// awaitOld reports whether the new connection continues the old one exactly with a packet, once it returns.
func (k *standbySink) awaitOld(track int, pkt []byte, now time.Time) bool {
	isAtKeyframe := track == k.video && isKeyframe(&k.next.sdp.Media[track], pkt) && k.hasSettled(now)
	if k.old.tsTrack < 0 && !isAtKeyframe {
		return false // the old one would not stop here, so whatever it delivered during the wait would be repeated
	}
	select {
	case <-k.meeting:
		return true
	case <-time.After(maxSkew):
		return k.old.tsTrack >= 0
	}
}

// takesOverAt waits for the new connection if a packet of the old one starts a keyframe, and reports whether it came.
// The old one holds its mu meanwhile, so that its other tracks wait too.
func (k *standbySink) takesOverAt(track int, pkt []byte, now time.Time) bool {
	k.remember(k.passed, track, pkt)
	isCandidate := k.isExact && k.old.tsTrack < 0 && track < len(k.old.sdp.Media) && rtp.Payload(pkt) != nil
	if !isCandidate || !isKeyframe(&k.old.sdp.Media[track], pkt) || rtp.Timestamp(pkt) == k.oldKey {
		return false
	}
	k.oldKey = rtp.Timestamp(pkt)
	if !k.hasSettled(now) {
		k.passedKeyAt.Store(now)
		return false
	}
	k.waitEnd.Store(time.Now().Add(maxSkew))
	select {
	case k.meeting <- struct{}{}:
		return true
	case <-time.After(maxSkew):
		return false
	}
}

// hasTakenPort reports whether the new connection has taken a unicast UDP port over from the old process. Its MPEG-TS
// then has neither a gap nor an overlap.
func (k *standbySink) hasTakenPort() bool {
	last, _ := k.old.lastDelivery()
	isSilenced := k.old.tsTrack >= 0 && last.Sub(k.joinedAt.Load()) < maxSkew/2
	return isSilenced && k.old.link.Own && !k.next.link.Dialed()
}

func (k *standbySink) activate(isContinuous bool) {
	last, _ := k.old.lastDelivery()
	overlap := last.Sub(k.joinedAt.Load())
	wasOutage := overlap <= -k.next.sup.cfg.Timeout
	k.hasOldStopped = k.isExact && !wasOutage && (overlap < maxSkew/2 || k.isOldSilent(time.Now()))
	k.old.mute()
	k.next.flow = k.old.flow
	if isContinuous {
		k.next.flow.Continue(k.next.sdp, time.Now())
	} else {
		k.next.sup.feed.Attach(k.next.sdp)
	}
	if isContinuous && k.hasTakenPort() {
		k.next.tsTrack = k.old.tsTrack
	} else {
		k.next.connectSplicer()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.tracks != nil {
		k.next.SetTracks(k.tracks)
	}
	for track, r := range k.reports {
		k.next.Report(track, r.ntp, r.ts)
	}
	for track, passed := range k.passed {
		missed, isAhead := k.held[track].after(passed[len(passed)-1])
		if isAhead {
			delete(k.passed, track)
		}
		for _, pkt := range missed {
			k.next.Packet(track, pkt, time.Now())
		}
	}
	k.isActive.Store(true)
	close(k.activated)
}

// Report implements live.Sink.
func (k *standbySink) Report(track int, ntp uint64, ts uint32) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.reports[track] = (senderReport{ntp, ts}); k.isActive.Load() {
		k.next.Report(track, ntp, ts)
	}
}

// SetTracks implements live.TrackAddingSink.
func (k *standbySink) SetTracks(all *sdp.Session) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tracks = all
	if k.isActive.Load() {
		k.next.SetTracks(all)
	}
}

// Discontinuity implements tsrtp.DiscontinuitySink.
func (k *standbySink) Discontinuity() {
	if k.isActive.Load() {
		k.next.Discontinuity()
	}
}

// Lost implements live.Sink.
func (k *standbySink) Lost(n int) { k.next.Lost(n) }

// Title implements live.Sink.
func (k *standbySink) Title(title string) { k.next.sup.feed.Flow.SetTitle(title) }
