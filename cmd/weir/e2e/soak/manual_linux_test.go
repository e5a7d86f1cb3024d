//go:build e2e

package soak

import (
	"slices"
	"time"
)

// This file has what the manual allows. Change a rule only together with its page. Every rule limits the size of
// what it allows. A failed connection has the size of the silence before it.

const (
	// slack is added to limits on time, for the frame interval and the scheduling of the test.
	slack = 500 * time.Millisecond
	// failover is the pause when a source or edge freezes (performance.md).
	failover = 2200*time.Millisecond + slack
	// newPlaylist is the time from a packager's first frame to its first playlist: 3 s, and then the end of a segment.
	newPlaylist = 3*time.Second + segment
	// takeover is the longest wait for a segment, and the most media that is lost, when a packager fails (cluster.md).
	takeover = 5 * time.Second
	// srtTimeout is how long SRT takes to notice a silent peer.
	srtTimeout = 5 * time.Second
	// recovery is how long the effects of an event may outlast it (cluster.md).
	recovery = 10 * time.Second
	// maxBacklog is how much a viewer that does not keep up may have in its sockets, and so miss or wait for at once.
	maxBacklog = time.Minute
)

// An allowance is a rule, with the page that states it.
type allowance struct {
	name, page string
	allows     func(finding, []*event) bool
}

const (
	playbackPage = "concepts.md#playback-urls"
	upgradePage  = "deployment.md#zero-downtime-upgrades"
)

// allowances lists the rules. A finding counts for the first that allows it.
var allowances = []allowance{
	{"slow viewer", playbackPage, always(finding.isFromBacklog)},
	{"WebRTC start", playbackPage, always(finding.isFromWebRTCStart)},
	{"early resync", "cameras.md#bad-timestamps", always(finding.isEarlyResync)},
	{"old process exits", upgradePage, since(finding.isFromExit)},
	{"failed edge", "deployment.md#shutdown", during(finding.isAtFailedEdge)},
	{"upgrade", upgradePage, during(finding.isFromUpgrade)},
	{"outage", "publishing.md#backup-encoders", during(finding.isFromOutage)},
	{"failover", "performance.md#failover", during(finding.isFromFailover)},
	{"lost peer", "cluster.md#scaling-and-rolling-updates", during(finding.isFromLostPeer)},
	{"lost recorder", "timeshift.md#in-a-cluster", during(finding.isFromLostRecorder)},
}

// always applies a rule that needs no event.
func always(allows func(finding) bool) func(finding, []*event) bool {
	return func(f finding, _ []*event) bool { return allows(f) }
}

// since applies a rule to all events so far.
func since(allows func(finding, *event) bool) func(finding, []*event) bool {
	return func(f finding, events []*event) bool {
		return slices.ContainsFunc(events, func(ev *event) bool { return allows(f, ev) })
	}
}

// during applies a rule to the events whose effects may still last.
func during(allows func(finding, *event) bool) func(finding, []*event) bool {
	return since(func(f finding, ev *event) bool { return f.follows(ev) && allows(f, ev) })
}

// allowedBy returns the rule that allows the finding, or nil.
func (f finding) allowedBy(events []*event) *allowance {
	for i, a := range allowances {
		if a.allows(f, events) {
			return &allowances[i]
		}
	}
	return nil
}

func (f finding) isFromBacklog() bool {
	return f.lags() && f.is(gap, pause, torn, stuck, disconnect) && f.size <= maxBacklog
}

// isFromWebRTCStart allows a gap if a viewer is still sent the GOP cache when a keyframe comes.
func (f finding) isFromWebRTCStart() bool {
	isEarlyGap := f.isAtStart && f.is(gap)
	return isEarlyGap && f.kind == whep && f.size < gop
}

func (f finding) isEarlyResync() bool { return f.isAtStart && f.isResync() }

func (f finding) isPushReconnect() bool {
	return f.kind == platform && f.is(disconnect) && f.size <= recovery
}

func (f finding) isFromExit(ev *event) bool {
	return f.isFromNewSession() && slices.ContainsFunc(ev.processes, f.followsExit)
}

// follows reports whether the finding, or the media that it is about, is from the time of an event.
func (f finding) follows(ev *event) bool {
	end := ev.end + recovery + f.buffer()
	if f.stream != nil && len(f.stream.encoders) > 1 && f.failedEncoders(ev) > 0 {
		end += failback // publishing.md
	}
	isDelayed := f.isPast() || f.lags() || f.is(pause, gap)
	isMediaOfEvent := f.position >= ev.start-2*segment && f.position <= end
	return f.at <= end || isDelayed && isMediaOfEvent
}

// isLossWithin reports whether the finding is a gap or a pause of at most d, besides the viewer's own buffering.
func (f finding) isLossWithin(d time.Duration) bool {
	return f.is(gap, pause) && f.size <= d+f.buffer()
}

// isResync reports whether a gap may be the correction of audio that has arrived with the next video frame.
func (f finding) isResync() bool { return f.track == audio && f.is(gap) && f.size <= period[video] }

// isLostGOP reports whether a gap is of one GOP and the frame before it, which audio rounds up to whole frames.
func (f finding) isLostGOP() bool {
	return f.is(gap) && f.size < gop+period[video]+period[f.track]
}

// failsDuring reports whether the finding is one of the given failures, after no longer a wait than the event explains.
func (f finding) failsDuring(ev *event, failures ...symptom) bool {
	return f.is(failures...) && f.size <= f.elapsed(ev)+recovery+f.buffer()
}

// elapsed returns for how long an event had lasted at the time of the finding.
func (f finding) elapsed(ev *event) time.Duration { return min(ev.end, f.at) - ev.start }

// failedEncoders returns how many of the stream's encoders an event has stopped or disconnected.
func (f finding) failedEncoders(ev *event) (n int) {
	for _, e := range f.stream.encoders {
		if !ev.is(reload, api, upgrade) && slices.Contains(ev.encoders, e) {
			n++
		}
	}
	return n
}

// isAtFailedEdge allows the clients of a process to share its fate. The edge of a push is not known.
func (f finding) isAtFailedEdge(ev *event) bool {
	if ev.is(retire) {
		return f.failsDuring(ev, disconnect) && slices.Contains(ev.processes, f.process)
	}
	isOwn := f.edge == ev.edge || f.habit == roam || f.kind == platform
	if !isOwn || !ev.is(stop, kill, freeze) {
		return false
	}
	isLoss := f.is(torn) || f.isLossWithin(f.elapsed(ev)+failover)
	return f.failsDuring(ev, disconnect, refused, httpError) || ev.is(freeze) && isLoss
}

func (f finding) isFromUpgrade(ev *event) bool {
	switch {
	case !ev.is(upgrade, retire):
		return false
	case f.kind == platform:
		return f.isPushReconnect() // pushes.md
	case f.is(fills):
		return f.count <= 3 // by both processes, and by the edge that owns the object between them
	case f.isResync() && f.edge == ev.edge && f.buffer() == 0:
		return true // an old process moves to the newest
	}
	return f.isFromNewSession() || f.isFromHandover() || f.isFromMove()
}

// isFromNewSession allows the GOP that a new process loses when it connects to the source in place of an old one.
func (f finding) isFromNewSession() bool {
	return f.isLostGOP() && f.stream.movesInexactly()
}

// movesInexactly reports whether the stream is pulled, and neither recorded nor a ladder (cluster.md).
func (s *stream) movesInexactly() bool {
	return s.encoders[0].isPulled() && !s.isRecorded && s.members == nil
}

func (s *stream) isPulledLadder() bool { return s.members != nil && s.encoders[0].isPulled() }

// followsExit reports whether an old process has just exited.
func (f finding) followsExit(p *process) bool {
	return p.hasExited() && time.Since(p.seenAt.Load()) <= failover+f.buffer()
}

// isFromMove allows the inexact switch of a pull.
func (f finding) isFromMove() bool {
	switch {
	case f.kind == operator || !f.stream.movesInexactly():
		return false
	case f.stream.source() == tsChannel:
		return f.isLostGOP()
	}
	isAudioGap := f.track == audio && f.is(gap)
	return (isAudioGap || f.is(repeat, avOffset)) && f.size.Abs() <= period[video]+period[audio]
}

// isFromHandover allows a playlist that moves to repeat a GOP or skip its end, and that of a ladder to repeat or skip
// 2 s (abr.md).
func (f finding) isFromHandover() bool {
	switch {
	case !f.isHLS():
		return false
	case f.stream.isRecorded:
		return f.is(noKeyframe) && f.isAtStart // hls.md
	case f.stream.members != nil:
		return f.is(gap, repeat) && f.size <= 2*time.Second+period[video]
	case f.is(gap):
		return f.size <= slack
	case f.track == audio: // the cut falls within an audio frame
		return f.is(repeat) && f.size < gop+period[video]+period[audio]
	}
	return f.is(repeat) && f.size <= gop+period[video]
}

// isFromOutage allows viewers to wait while no encoder delivers. HLS and the past stay with one rendition of a ladder.
func (f finding) isFromOutage(ev *event) bool {
	needed := len(f.stream.encoders)
	if f.stream.members != nil && f.buffer() > 0 {
		needed = 1
	}
	if f.failedEncoders(ev) < max(needed, 1) {
		return false
	}
	outage := f.elapsed(ev) + retryDelay + failover
	if f.stream.source() == srtEncoder && ev.is(kill) {
		outage += srtTimeout
	}
	switch {
	case f.isHLS() && ev.edge != nil:
		outage += newPlaylist
	case f.stream.members != nil && f.buffer() > 0:
		outage += gop // abr.md: a rendition returns after two keyframes
	}
	return f.isLossWithin(outage) || f.failsDuring(ev, refused, httpError) || f.isFromMove()
}

// isFromFailover allows the switch to a backup and back, which starts from the last keyframe of the next encoder.
func (f finding) isFromFailover(ev *event) bool {
	isLastGOP := f.is(repeat) && f.isSwitch && f.size <= gop+slack
	if f.stream.isPulledLadder() && ev.is(kill, freeze) {
		return isLastGOP // a member fails with the edge that pulls it
	}
	return f.failedEncoders(ev) > 0 && (isLastGOP || f.isLossWithin(failover))
}

// isFromLostPeer allows the effects of a move of a stream's pull and packager.
func (f finding) isFromLostPeer(ev *event) bool {
	switch {
	case !ev.is(stop, kill, freeze) || f.kind == operator || f.stream.source() == relayed:
		return false
	case f.is(fills, pulls):
		return f.count <= 2
	case f.stream.source() == cached:
		return false
	case f.isFromMove(), f.isFromHandover() && !ev.is(kill):
		return true
	case ev.is(stop):
		return false
	case f.is(playlist): // a stalled edge of an older release serves its own until it has heard of its stand-in
		hasJustResumed := ev.is(freeze) && f.at > ev.end && f.at <= ev.end+2*time.Second+slack
		return *old != "" && hasJustResumed && f.habit == roam && !f.isPast()
	case f.isHLS():
		return f.is(httpError) || f.isFromTakeover(ev)
	}
	return f.stream.encoders[0].isPulled() && f.isLossWithin(failover)
}

// isFromTakeover allows a gap and a pause when a packager fails, and none when it returns. An older release takes
// longer, and does so both times.
func (f finding) isFromTakeover(ev *event) bool {
	if *old != "" {
		return f.isLossWithin(failover + newPlaylist)
	}
	limit := takeover + reloadInterval
	if f.stream.members != nil {
		limit += segment // cluster.md
	}
	return f.is(gap, pause) && f.size <= limit && f.position <= ev.start+limit
}

// isFromLostRecorder allows a gap for what an edge has recorded while that edge is away, and an overlap after a stall.
func (f finding) isFromLostRecorder(ev *event) bool {
	if !f.isPast() || !ev.is(stop, kill, freeze) {
		return false
	}
	if f.is(repeat) {
		return ev.is(freeze) && f.size <= slack
	}
	if f.is(gap) { // the viewer skips to where another edge has taken over
		return f.isLossWithin(behind + f.elapsed(ev) + recovery)
	}
	return f.failsDuring(ev, refused, httpError) || f.isLossWithin(f.elapsed(ev)+failover)
}
