package pull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// watch blocks until the source ends, stalls or times out, and returns the cause. If ctx is done first, it returns the
// error of ctx.
func (conn *connection) watch(ctx context.Context) error {
	tick := time.NewTicker(min(stallCheckInterval, conn.sup.cfg.Timeout/4))
	defer tick.Stop()
	start := time.Now()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-conn.ended:
			if isRemoteError(conn.err) || errors.Is(conn.err, live.ErrOriginDraining) {
				return streamError{conn.err}
			}
			return conn.err
		case <-conn.link.Leave:
			return live.ErrOriginDraining
		case now := <-tick.C:
			conn.observeTracks()
			if err := cmp.Or(conn.checkTimeout(start, now), conn.checkStall(start, now)); err != nil {
				return streamError{err}
			}
		}
	}
}

// A streamError ends one stream at a server that still works. From a peer edge, it says nothing about that edge's other
// streams.
type streamError struct{ error }

func (e streamError) Unwrap() error { return e.error }

// hasDelivered reports whether any track delivered a packet at least d after start.
func (conn *connection) hasDelivered(start time.Time, d time.Duration) bool {
	for i := range conn.lastPacket {
		if at := conn.lastPacket[i].Load(); at.Sub(start) >= d {
			return true
		}
	}
	return false
}

// lastDelivery returns when the last packet arrived on any track, and on a video track. Zero means never.
func (conn *connection) lastDelivery() (last, video time.Time) {
	for i := range conn.lastPacket {
		at := conn.lastPacket[i].Load()
		if at.After(last) {
			last = at
		}
		if at.After(video) && conn.sdp.Media[i].Type == "video" {
			video = at
		}
	}
	return last, video
}

// observeTracks passes the arrival time of the latest packet to the link and the feed. It also updates videoGap, the
// longest time that video has lagged behind the other tracks.
func (conn *connection) observeTracks() {
	last, video := conn.lastDelivery()
	conn.link.ObserveMedia(last)
	if !video.IsZero() {
		conn.videoGap = max(conn.videoGap, last.Sub(video))
	}
	if conn.flow == nil { // a trial pull
		return
	}
	if !conn.isLive && !last.IsZero() {
		conn.isLive = true
		conn.sup.feed.Progress.Delivering(conn.link.Origin)
	}
	conn.sup.feed.ObserveMedia(last, video)
}

// checkTimeout returns an error if no track has delivered for Config.Timeout, or if a video track that once delivered
// has stopped for twice as long. Audio may pause for any time, as it does when a microphone is switched off.
func (conn *connection) checkTimeout(start, now time.Time) error {
	for i := range conn.lastPacket {
		at := conn.lastPacket[i].Load()
		if conn.sdp.Media[i].Type == "video" && !at.IsZero() && now.Sub(at) > 2*conn.sup.cfg.Timeout {
			return fmt.Errorf("track %d, after %v: %w", i, now.Sub(at).Round(time.Second), live.ErrNoMedia)
		}
	}
	last, _ := conn.lastDelivery()
	if d := min(now.Sub(last), now.Sub(start)); d > conn.sup.cfg.Timeout {
		return fmt.Errorf("after %v: %w", d.Round(time.Second), live.ErrNoMedia)
	}
	return nil
}

// A stalled source is abandoned early only if there is an alternative; see rtp.StallDetector. Redialing the same origin
// gains nothing, so without an alternative it has until Config.Timeout.
const (
	// minPeerStall is the shortest stall of a peer edge that counts, since the peer may be failing over itself.
	minPeerStall       = 3 * time.Second
	stallCheckInterval = 200 * time.Millisecond
	// failoverTimeout is how long an origin may take to describe a stream during a failover, if there is an
	// alternative. fastFailoverTimeout applies to the first attempt, if that alternative is not the origin that was
	// just lost.
	failoverTimeout     = 3 * time.Second
	fastFailoverTimeout = time.Second
	// urgentTries is the number of reconnect attempts that use failoverTimeout or fastFailoverTimeout.
	urgentTries = 4
)

// errStalled is wrapped when a stalled source is abandoned for an alternative.
var errStalled = errors.New("stalled, and another origin is available")

// checkStall returns an error if a source that has played since start should be abandoned for an alternative.
func (conn *connection) checkStall(start, now time.Time) error {
	if _, plays := conn.sup.stall.ActiveFor(); !plays {
		if d := now.Sub(start); conn.isReconnect && d > failoverTimeout && conn.hasAlternative() {
			return fmt.Errorf("silent for %v since PLAY: %w", d.Round(time.Millisecond), errStalled)
		}
		return nil
	}
	d, limit, gone := conn.sup.stall.Silence(now)
	limit = max(limit, 2*conn.videoGap) // when audio pauses, the gaps between slow video frames are no stall
	if conn.isPeer() {
		limit, gone = max(limit, minPeerStall), max(limit, minPeerStall)
	}
	if d <= limit && (d <= gone || !proxy.OriginsOf(conn.sup.feed.Upstream).Gone(conn.link.Origin)) ||
		!conn.hasAlternative() {
		return nil
	}
	conn.sup.stall.TolerateGap(d)
	return fmt.Errorf("silent for %v: %w", d.Round(time.Millisecond), errStalled)
}
