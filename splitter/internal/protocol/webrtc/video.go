package webrtc

import (
	"slices"
	"time"

	"github.com/pion/rtcp"
)

const (
	videoClockRate = 90000
	// maxSpeed is how many times as fast as real time the cached GOP may play.
	maxSpeed = 32
	// A viewer that is maxLag behind a new keyframe skips to it. On a narrow line, a loss is not repaired if it is
	// maxRepairLag behind the live edge. Both are in ticks.
	maxLag       = videoClockRate / 2
	maxRepairLag = videoClockRate

	// maxResendCredit is how many bytes a viewer can have retransmitted at once. It earns half of what it is sent.
	maxResendCredit = 512 << 10
	// maxResends is how many packets may wait for retransmission. Browsers ask for no more than 1000.
	maxResends = 1024
	// A packet is not retransmitted again within a round trip and resendMargin, or congestedResendMargin for a full
	// queue. Browsers repeat a NACK after 100 ms if they do not know the round-trip time.
	resendMargin          = 20 * time.Millisecond
	congestedResendMargin = 150 * time.Millisecond

	// A browser that lacks a keyframe sends a PLI every 200 ms. Within joinTimeout of the start, two PLIs at about that
	// interval mean that the first keyframe is lost. Other clients send them at the start, or every few seconds.
	joinTimeout    = 2 * time.Second
	minPLIInterval = 100 * time.Millisecond
	maxPLIInterval = 400 * time.Millisecond
)

// A videoSender decides which video packets a viewer gets, and when. It does no I/O, and is not safe for concurrent
// use.
//
// It starts a GOP again only if the viewer has lost that GOP's keyframe, and so cannot have shown any of its frames.
type videoSender struct {
	*sender
	metrics *metrics
	onSkip  func() // called when the viewer has fallen behind, and misses frames

	pacer     *pacer // nil while packets are sent as they come
	losses    lossBurst
	isWaiting bool  // for the next keyframe
	replayEnd int64 // keyframes before this position are not replayed

	joined, lastPLI time.Time

	resends      []int64              // positions, in order
	resent       *[maxResends]request // by sequence number; nil before the first retransmission
	resendCredit int
}

// A request records the last retransmission of a packet.
type request struct {
	seq uint16
	at  uint16 // in milliseconds, wrapping around
}

// A transmitFunc sends the packet at a position, and returns its size.
type transmitFunc func(w *window, position int64) int

// isPaced reports whether the next packets are subject to a pacer.
func (s *videoSender) isPaced(now time.Time) bool {
	return s.seek(s.log.published.Load(), now) && s.pacer != nil
}

// send sends retransmissions and then new packets, until it has reached limit bytes or the pacer's budget. It returns
// their size, and whether any are left.
func (s *videoSender) send(limit int, now time.Time, transmit transmitFunc) (size int, more bool) {
	w := s.log.published.Load()
	if !s.seek(w, now) {
		return 0, false
	}
	if s.pacer != nil {
		s.pacer.fill(w, now)
		limit = min(limit, int(s.pacer.budget))
	}
	resent := s.resend(w, limit, now, transmit)
	size = resent + s.sendNew(w, limit-resent, transmit)
	s.resendCredit = min(s.resendCredit+(size-resent)/2, maxResendCredit)
	more = s.next < w.end() || len(s.resends) > 0
	if s.pacer != nil {
		s.pacer.budget -= float64(size)
		if !s.pacer.probe(w, more, now) {
			s.pacer = nil
		}
	}
	return size, more
}

// seek moves to the last keyframe if the viewer needs one, or is far behind it. It reports whether the viewer can be
// sent video.
func (s *videoSender) seek(w *window, now time.Time) bool {
	needsKey := s.run == nil || s.isWaiting || s.next < w.first
	switch {
	case !w.has(w.key) || w.key < s.next:
		return !needsKey
	case s.run == nil:
		s.joined = now
	case needsKey || w.at(w.key).timestamp-w.at(s.next).timestamp > maxLag:
		s.onSkip()
	default:
		return true
	}
	s.restart(w, now)
	return true
}

// restart begins a run at the last keyframe.
func (s *videoSender) restart(w *window, now time.Time) {
	if s.pacer == nil {
		s.pacer = newPacer(w, now)
	}
	speed := int64(s.pacer.rate / max(w.byteRate(), 1))
	s.startAtKeyframe(w, min(max(speed, minCatchUpFactor), maxSpeed))
	s.isWaiting, s.resends = false, nil
}

// isNarrow reports whether the line has shown that it is too slow to catch up on.
func (s *videoSender) isNarrow(w *window) bool {
	return s.pacer != nil && s.pacer.isCongested && s.pacer.rate < minCatchUpFactor*w.byteRate()
}

// replay starts the last GOP again, unless it has done so before or the line is too narrow. It reports whether it has.
func (s *videoSender) replay(w *window, now time.Time) bool {
	if !w.has(w.key) || w.key < s.replayEnd || s.isNarrow(w) {
		return false
	}
	s.restart(w, now)
	s.replayEnd = w.key + 1
	s.metrics.restarts.Inc()
	return true
}

// handlePLI replays the first GOP if its keyframe is lost. A browser cannot send a NACK for what precedes its first
// packet. Any other PLI is no evidence of loss: a browser also sends one when the source has stopped.
func (s *videoSender) handlePLI(now time.Time) {
	interval, w := now.Sub(s.lastPLI), s.log.published.Load()
	if s.run == nil || interval < minPLIInterval {
		return
	}
	s.lastPLI = now
	isJoining := now.Sub(s.joined) < joinTimeout && s.run.position == w.key
	if isJoining && interval <= maxPLIInterval {
		s.replay(w, now)
	}
}

// handleNACK queues retransmissions, and yields if the losses show congestion. rtt is the path's round-trip time.
func (s *videoSender) handleNACK(nacks []rtcp.NackPair, rtt time.Duration, now time.Time) {
	w := s.log.published.Load()
	var isAnyGone, isKeyLost bool
	for _, pair := range nacks {
		for seq := range pair.Range {
			s.losses.add(s.indexOf(seq))
			switch position, ok := s.find(seq); {
			case !ok || s.isWaiting:
			case !w.has(position):
				isAnyGone = true
			default:
				isKeyLost = isKeyLost || position == w.key
				s.queue(w, position, rtt, now)
			}
		}
	}
	if isAnyGone && isKeyLost && s.replay(w, now) { // after an outage
		s.losses = lossBurst{next: s.index}
	}
	if s.run != nil && s.losses.isCongestion() {
		s.yield(w, now)
	}
}

// queue adds a packet to the retransmissions, unless its last one may still be on its way.
func (s *videoSender) queue(w *window, position int64, rtt time.Duration, now time.Time) {
	if w.at(position).frame == s.run.key.frame {
		s.lastPLI = time.Time{} // the viewer asks for a keyframe until this has arrived
	}
	margin := resendMargin
	if s.pacer != nil && s.pacer.isCongested {
		margin = congestedResendMargin
	}
	if age, ok := s.sinceResent(position, now); ok && age < rtt+margin {
		return
	}
	if i, isQueued := slices.BinarySearch(s.resends, position); !isQueued && len(s.resends) < maxResends {
		s.resends = slices.Insert(s.resends, i, position)
	}
}

// sinceResent returns how long ago a packet was retransmitted. ok is false if it has not been.
func (s *videoSender) sinceResent(position int64, now time.Time) (age time.Duration, ok bool) {
	seq := uint16(s.indexAt(position))
	if s.resent == nil {
		return 0, false
	}
	last := s.resent[seq%maxResends]
	return time.Duration(uint16(now.UnixMilli())-last.at) * time.Millisecond, last.seq == seq
}

// resend sends queued retransmissions until it has reached limit bytes, and returns their size. On a line that is not
// paced, a packet whose retransmission was lost too is sent twice, which makes a third round trip rare.
func (s *videoSender) resend(w *window, limit int, now time.Time, transmit transmitFunc) (size int) {
	for ; len(s.resends) > 0 && size < limit; s.resends = s.resends[1:] {
		position, copies := s.resends[0], 1
		if !s.isWorthResending(w, position) || size >= s.resendCredit {
			continue
		}
		if _, isRepeated := s.sinceResent(position, now); isRepeated && s.pacer == nil {
			copies = 2
		}
		for range copies {
			size += transmit(w, position)
			s.metrics.retransmitted.Inc()
		}
		if s.resent == nil {
			s.resent = new([maxResends]request)
		}
		seq := uint16(s.indexAt(position))
		s.resent[seq%maxResends] = request{seq, uint16(now.UnixMilli())}
	}
	s.resendCredit -= size
	return size
}

// yield paces the video after congestion. If the losses show the line's rate, it goes below that, and gives up a GOP
// that would take too long to repair.
func (s *videoSender) yield(w *window, now time.Time) {
	share, isMeasured := s.losses.share()
	if s.pacer == nil {
		s.pacer, isMeasured = newPacer(w, now), false // the rate of a burst is unknown
		s.losses = lossBurst{next: s.index}
	}
	if !s.pacer.isCongested {
		s.metrics.congestions.Inc()
	}
	if !isMeasured {
		s.pacer.limit(s.pacer.rate, now)
		return
	}
	floor := minFactor
	if share > 2.0/3 {
		floor = moderateLossFactor
	}
	s.pacer.limit(max(0.9*share*s.pacer.rate, floor*w.byteRate()), now)
	s.losses = lossBurst{next: s.index} // earlier packets were sent at the old rate
	if s.isNarrow(w) && s.isBeyondRepair(w) {
		s.isWaiting, s.resends = true, nil
	}
}

// isBeyondRepair reports whether the last lost packet is needed, and far behind the live edge.
func (s *videoSender) isBeyondRepair(w *window) bool {
	if len(s.resends) == 0 {
		return false
	}
	last := s.resends[len(s.resends)-1]
	return s.isWorthResending(w, last) && w.at(w.end()-1).timestamp-w.at(last).timestamp > maxRepairLag
}

// isWorthResending reports whether a packet is in the log, and would not delay a later keyframe on a narrow line.
func (s *videoSender) isWorthResending(w *window, position int64) bool {
	isSuperseded := position < w.key && w.key < s.next
	return w.has(position) && (!isSuperseded || !s.isNarrow(w))
}
