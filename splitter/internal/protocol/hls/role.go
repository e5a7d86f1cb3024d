package hls

import (
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
)

// A role is what an edge does for the HLS and DASH of a stream.
type role uint8

const (
	roleIdle     role = iota // the output is stopped
	roleRelay                // it fetches the files from the packager
	roleSpare                // it relays, and keeps a spare
	roleWaiting              // it is about to package, and waits for the feed's next source or for windows
	roleStandIn              // it packages in place of a failed edge, and has no playlist yet
	rolePackager             // it packages
	roleRetired              // this node's new process has the window, and the sealed muxer serves the last requests
)

func (r role) relays() bool   { return r == roleRelay || r == roleSpare }
func (r role) packages() bool { return r == roleStandIn || r == rolePackager }

// A situation is all that a change of the role depends on.
type situation struct {
	isStopped      bool
	hasBackend     bool
	isPackaging    bool // the backend is local, and not sealed
	isUpgraded     bool // the new process has just taken the window
	isEnded        bool // the feed has ended
	isAway         bool // it has lost its source
	hasLostPeer    bool // that was another edge
	isElsewhere    bool // another edge should package
	wantsSpare     bool
	isTransferring bool // a window is requested or offered
	replacesFailed bool // the best claim is that of a failed edge, and there is no playlist here
}

// next returns the role that follows r. An edge packages only after roleWaiting, in which it asks for the windows of
// the others.
func (r role) next(s situation) role {
	// Without a source, a relay has nothing to package, and the packager may have ended the stream.
	isUndecided := s.isEnded || s.hasLostPeer || (s.isAway && r.relays())
	isReady := r == roleWaiting && !s.hasLostPeer && !s.isTransferring
	switch {
	case s.isStopped:
		return roleIdle
	case s.hasBackend && s.isUpgraded && !r.relays():
		return roleRetired
	case s.hasBackend && (s.isUpgraded || isUndecided):
		return r
	case s.isElsewhere && s.wantsSpare:
		return roleSpare
	case s.isElsewhere:
		return roleRelay
	case !s.isPackaging && !isReady:
		return roleWaiting
	case s.replacesFailed:
		return roleStandIn
	}
	return rolePackager
}

// situation returns the output's situation, and the edge that it should relay, if any. o.mu must be held.
func (o *feedOutput) situation(now time.Time) (s situation, edge string) {
	edge, _ = o.packagerEdge(now)
	state, local := o.feed.State(), o.localBackend()
	s = situation{
		hasBackend:     o.backend() != nil,
		isPackaging:    local != nil && !local.isSealed(),
		isUpgraded:     o.successor == "" && now.Before(o.successorUntil),
		isEnded:        state == live.Ended,
		isAway:         state == live.Away,
		hasLostPeer:    o.feed.HasLostPeer(),
		isElsewhere:    edge != "" && o.canAskEdges(),
		wantsSpare:     o.wantsSpare,
		isTransferring: len(o.transfers) > 0,
	}
	hasPlaylist := local != nil && !isStarting(local)
	s.replacesFailed = !s.isElsewhere && !hasPlaylist && o.feed.FailedRank() != 0
	if s.hasBackend && (s.isUpgraded || s.isEnded || state == live.Away) && o.role.relays() {
		edge = o.backend().edge()
	}
	return s, edge
}

// followPackager is updateRole for an output that serves, or has a spare. Any other waits for the next request. o.mu
// must be held.
func (o *feedOutput) followPackager(now time.Time) {
	if o.backend() != nil || o.spare != nil {
		o.updateRole(now) // the next request gets the error
	}
}

// updateRole takes the role that the situation calls for, and gives the output the backend for that. There is none
// while a transfer must end first. o.mu must be held.
func (o *feedOutput) updateRole(now time.Time) error {
	s, edge := o.situation(now)
	if s.isEnded && !s.hasBackend { // nothing would stop a backend that starts now
		return hls.ErrEnded
	}
	next := o.role.next(s)
	if s.hasBackend && !o.suits(next, edge) {
		o.giveWay()
	}
	if o.backend() == nil {
		o.watch()
		o.joinStage(now)
	}
	if next.packages() && o.backend() == nil {
		return o.startPackaging(now)
	}
	o.setRole(next)
	switch {
	case next.relays() && o.backend() == nil:
		o.startRelaying(edge)
	case next == roleWaiting && s.hasLostPeer:
		return errPeerUnavailable
	case next == roleWaiting:
		o.requestWindows()
		if len(o.transfers) == 0 {
			return o.updateRole(now)
		}
	case next.packages() && !s.hasLostPeer && !s.isEnded && o.gossipDelay(now) == 0:
		o.requestWindows() // after a stall, a stand-in with a better claim would be left without its window
		if o.isBehindPlayers(now) {
			o.passSeen()
			return o.updateRole(now)
		}
	}
	return nil
}

// suits reports whether the backend is that of a role. edge is the one to relay. o.mu must be held.
func (o *feedOutput) suits(r role, edge string) bool {
	if r.relays() {
		return o.backend().edge() == edge
	}
	return r != roleWaiting
}

// setRole changes the role, and with it the spare and the claim. o.mu must be held.
func (o *feedOutput) setRole(next role) {
	if next == rolePackager && o.role != next {
		o.feed.Outrank(o.feed.FailedRank())
	}
	o.role = next
	switch {
	case next == roleSpare && o.spare == nil:
		o.startSpare()
	case next != roleSpare && next != roleWaiting:
		o.dropSpare()
	}
}

// startRelaying gives the output a backend that fetches from an edge. o.mu must be held.
func (o *feedOutput) startRelaying(edge string) {
	o.isDoneWithOld = true // players now follow that edge's playlist
	m := o.newPeerBackend(edge, o.continuity())
	if o.hasWindowToOffer() {
		o.offerWindows(edge)
	}
	o.current.Store(&m)
}

// startPackaging gives the output a local backend. The role then depends on whether that has a playlist. o.mu must be
// held.
func (o *feedOutput) startPackaging(now time.Time) error {
	local, err := o.newLocalBackend(now)
	if err != nil {
		return err
	}
	o.work(local, now) // on the history
	o.current.Store(new(segmentProvider(local)))
	replacesFailed := isStarting(local) && o.feed.FailedRank() != 0
	o.setRole(o.role.next(situation{hasBackend: true, isPackaging: true, replacesFailed: replacesFailed}))
	return nil
}

var _ live.FeedStatusProvider = (*feedOutput)(nil)

// AddFeedStatus implements live.FeedStatusProvider.
func (o *feedOutput) AddFeedStatus(st *live.FeedStatus) {
	m := o.backend()
	switch {
	case m == nil || o.feed.Directory == nil:
	case m.edge() == "":
		st.Packager = o.feed.Directory.Self()
	default:
		st.Packager = m.edge()
	}
}
