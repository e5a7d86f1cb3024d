package tcp

import (
	"cmp"
	"time"
)

// maxPollDelay is the longest that a socket goes unpolled after the end of a video frame.
const maxPollDelay = 70 * time.Millisecond

// A framePacer predicts when the next video frame has arrived, so that a stream is read once per frame: no frame can be
// forwarded before its last packet, and audio is sent with the next frame. A read does not show since when a frame has
// waited. Each poll is therefore a little earlier than the last, until one is too early.
type framePacer struct {
	due      time.Time
	polls    int           // since the last frame
	misses   int           // frames in a row that the first poll did not find
	lastTime time.Duration // the timestamp of the last frame
	interval time.Duration // falls at once and rises slowly, since the timestamps of B-frames are out of order

	endedAt  time.Time // of the last frame; zero once more media has been read
	wasQuiet bool      // that media has ended a silence of at least quietInterval, or came before burstEnd
	burstEnd time.Time // quietInterval after the last such silence
}

const (
	// pollAdvance is how much earlier each frame is polled for. A miss undoes ten such steps.
	pollAdvance = batchInterval / 10
	// maxMisses is how many misses in a row postpone the polls. Further ones may come from Nagle's algorithm: such a
	// source withholds the end of a frame until a read has acknowledged the audio before it, however late that is.
	maxMisses = 2
	// resyncMisses is how often a stream that keeps missing starts again from the time of its last frame.
	resyncMisses = 16
	// quietInterval is the silence between two frames from which polling it costs more than being woken at its end.
	quietInterval = 150 * time.Millisecond
)

// isQuiet reports whether a frame has just ended in a stream that is silent between its frames.
func (p *framePacer) isQuiet() bool { return p.wasQuiet && !p.endedAt.IsZero() }

// endSilence records that media has been read. A stream stays quiet through a backlog that it sends after a pause: the
// next poll would be due only after maxPollDelay.
func (p *framePacer) endSilence() {
	if p.endedAt.IsZero() {
		return
	}
	now := time.Now()
	if now.Sub(p.endedAt) >= quietInterval {
		p.burstEnd = now.Add(quietInterval)
	}
	p.wasQuiet = now.Before(p.burstEnd)
	p.endedAt = time.Time{}
}

// endFrame records the end of a video frame with the given timestamp.
func (p *framePacer) endFrame(now time.Time, timestamp time.Duration) {
	p.endedAt = now
	step := (timestamp - p.lastTime).Abs()
	if step == 0 {
		return
	}
	p.lastTime, p.interval = timestamp, min(step, cmp.Or(p.interval, step)+pollAdvance/4)
	if p.polls > 1 {
		p.misses++
	} else if p.polls == 1 {
		p.misses = 0
	}
	wait := max(p.due.Sub(now), -p.interval)
	switch isMiss := p.polls > 1; {
	case isMiss && p.misses <= maxMisses:
		wait += batchInterval
	case isMiss && p.misses%resyncMisses == 0:
		wait = 0
	default:
		wait -= pollAdvance
	}
	p.due, p.polls = now.Add(min(p.interval+min(wait, 0), maxPollDelay)), 0
}
