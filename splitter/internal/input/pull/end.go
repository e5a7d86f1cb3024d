package pull

import (
	"errors"
	"slices"
	"sync"
	"time"

	"weir/proxy/monitor/stream"
	"weir/proxy/policy/search"
	"weir/splitter/internal/live"
)

// An endDetector decides whether a pulled stream is over: the origin that has served it still responds, and has ended
// it or lacks it. Another origin's 404 proves nothing, since a standby sends that after a crash too.
//
// An origin that shuts down may also end its streams in good order, so each redial must confirm the end. The other
// edges of a cluster see only silence, and get the decision as an announcement.
type endDetector struct {
	feed *live.Feed

	mu        sync.Mutex // a search opens several sessions at once
	lost      string     // the server of the lost session; empty while one plays, or if the feed cannot end
	wasPeer   bool       // that is an edge
	isLacking bool       // by the latest response that counts
	isAssumed bool       // the end follows from the silence of an RTMP origin, which may also have frozen
	withdraw  func()     // the announcement; may be nil
}

// noteLoss records the end of a session. wasStable says that it had delivered for stableAfter.
func (d *endDetector) noteLoss(conn *upstreamSession, err error, wasStable bool) {
	if !d.feed.CanEnd() {
		return
	}
	// SRS says nothing when an encoder leaves.
	isSilent := conn.isRTMPOrigin() && (errors.Is(err, live.ErrNoMedia) || errors.Is(err, errStalled))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lost, d.wasPeer = conn.link.Origin, conn.isPeer()
	d.isLacking = false
	d.isAssumed = isSilent && wasStable
	hasEnded := isRemoteError(err) || d.isAssumed
	if d.wasPeer {
		hasEnded = d.isAnnounced()
	}
	d.setOver(hasEnded)
}

// noteHandshake records that an RTMP origin responds. Whether it lacks the stream takes a timeout to find out.
func (d *endDetector) noteHandshake(origin string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isAssumed && d.lost == origin {
		d.isAssumed = false
		d.setOver(true)
	}
}

// review revises the decision while a redial is pending. The edge that pulls from the origin has timed out at the same
// time as this one, so its announcement follows the loss. An RTMP origin without a handshake has frozen.
func (d *endDetector) review() {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.lost == "":
		return
	case d.wasPeer && d.isAnnounced():
		d.setOver(true)
	case d.isAssumed:
		d.setOver(false)
	}
}

// noteResponse records how a server has responded to a request for the stream. If the stream came from another edge,
// its origin is unknown, so a 404 counts only while no origin is down.
func (d *endDetector) noteResponse(conn *upstreamSession, err error) {
	if conn.isPeer() {
		return
	}
	isLacking := err != nil && live.ReasonOf(err) == stream.NotFound
	isAnyDown := isLacking && hasDownOrigin(conn.link.Search)
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.lost == conn.link.Origin:
		d.isAssumed = false
		d.isLacking = isLacking
		d.setOver(isLacking)
	case d.lost != "" && d.wasPeer && isLacking:
		d.isLacking = !isAnyDown
	}
}

func hasDownOrigin(s *search.Search) bool {
	isDown := func(c search.Candidate) bool { return c.Tier == search.Down }
	return s != nil && slices.ContainsFunc(s.Pool.Candidates(), isDown)
}

// noteRedial records the error of a redial, which may have tried several origins. isGone is proxy.Origins.Gone.
func (d *endDetector) noteRedial(err error, isGone func(origin string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lost == "" {
		return
	}
	isConfirmed := d.isLacking && live.ReasonOf(err) == stream.NotFound && !isGone(d.lost)
	d.setOver(isConfirmed || (d.wasPeer && d.isAnnounced()))
}

// followPeer takes over the decision of the edge from which the feed is pulled. last is when that has sent media.
func (d *endDetector) followPeer(last time.Time) {
	isSilent := time.Since(last) > stallCheckInterval
	d.feed.SetOver(isSilent && d.isAnnounced())
}

// reset records that a session plays.
func (d *endDetector) reset(conn *upstreamSession) {
	d.close()
	d.feed.SetOver(conn.isPeer() && d.feed.IsOver()) // an edge also accepts pulls of a stream that it has lost
}

// close withdraws the announcement. The feed keeps the decision for the requests that end with it.
func (d *endDetector) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lost = ""
	d.announce(false)
}

func (d *endDetector) isAnnounced() bool {
	return d.feed.Directory != nil && len(d.feed.Directory.Holders(d.feed.EndKey())) > 0
}

// setOver passes the decision to the feed, and to the other edges unless it is theirs. d.mu must be held.
func (d *endDetector) setOver(isOver bool) {
	d.feed.SetOver(isOver)
	d.announce(isOver && !d.wasPeer)
}

func (d *endDetector) announce(isOver bool) {
	switch {
	case isOver && d.withdraw == nil && d.feed.Directory != nil:
		d.withdraw = d.feed.Directory.Announce(d.feed.EndKey(), 0)
	case !isOver && d.withdraw != nil:
		d.withdraw()
		d.withdraw = nil
	}
}
