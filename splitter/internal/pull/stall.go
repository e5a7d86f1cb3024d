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

// watch returns when the source is lost, with the reason, or when ctx is done.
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
			if err := cmp.Or(conn.checkTimeout(start, now), conn.checkStall(start, now)); err != nil {
				return streamError{err}
			}
		}
	}
}

// A streamLost is the end of a stream whose server is there: on another edge it says
// nothing of that one's other streams.
type streamError struct{ error }

func (e streamError) Unwrap() error { return e.error }

// delivers reports whether media has come for at least d since start.
func (conn *connection) hasDelivered(start time.Time, d time.Duration) bool {
	for i := range conn.lastPacket {
		if at := conn.lastPacket[i].Load(); at.Sub(start) >= d {
			return true
		}
	}
	return false
}

// silent looks for a source that delivers nothing on any track, or for twice as
// long nothing on one that has delivered.
func (conn *connection) checkTimeout(start, now time.Time) error {
	last := start
	for i := range conn.lastPacket {
		at := conn.lastPacket[i].Load()
		if at.IsZero() {
			continue // some tracks are silent by nature: metadata, back channels
		}
		if at.After(last) {
			last = at
		}
		m := conn.sdp.Media[i]
		if now.Sub(at) > 2*conn.sup.cfg.Timeout && (m.Type == "video" || m.Type == "audio") {
			return fmt.Errorf("track %d for %v: %w", i, now.Sub(at).Round(time.Second), errNoMedia)
		}
	}
	if now.Sub(last) > conn.sup.cfg.Timeout {
		return fmt.Errorf("for %v: %w", now.Sub(last).Round(time.Second), errNoMedia)
	}
	return nil
}

// A source that has gone silent is left if there is another one (rtp.Pulse). If there is none, nothing is gained
// by asking the same one again, and it has until -splitter.timeout.
const (
	// quietEdge is the least silence of another edge that counts: it may be about to find another
	// origin by itself.
	minPeerStall = 3 * time.Second
	// quietEvery is how often it is looked for.
	stallCheckInterval = 200 * time.Millisecond
	// quickly is how long an origin may take to describe a stream whose viewers wait, if
	// there is another one to be asked, and hastily if that is not the one that was lost
	// just now.
	failoverTimeout     = 3 * time.Second
	fastFailoverTimeout = time.Second
	// hurryTries is how many tries are in such a hurry.
	urgentTries = 4
)

// errQuiet is wrapped where a source is left for its silence, while another is there.
var errStalled = errors.New("it pauses, and there is another")

// errSilent is wrapped where a source has sent nothing for as long as it may.
var errNoMedia = errors.New("it sends nothing")

// quiet says why a source that has played since start is to be left for another one, nil
// if it is not.
func (conn *connection) checkStall(start, now time.Time) error {
	if _, plays := conn.sup.stall.ActiveFor(); !plays {
		if d := now.Sub(start); conn.isReconnect && d > failoverTimeout && conn.hasAlternative() {
			return fmt.Errorf("silent for %v since PLAY: %w", d.Round(time.Millisecond), errStalled)
		}
		return nil
	}
	d, limit, gone := conn.sup.stall.Silence(now)
	if conn.isPeer() {
		limit, gone = max(limit, minPeerStall), max(limit, minPeerStall)
	}
	if d <= limit && (d <= gone || !proxy.OriginsOf(conn.sup.feed.Upstream).Gone(conn.link.Origin)) || !conn.hasAlternative() {
		return nil
	}
	conn.sup.stall.TolerateGap(d)
	return fmt.Errorf("silent for %v: %w", d.Round(time.Millisecond), errStalled)
}
