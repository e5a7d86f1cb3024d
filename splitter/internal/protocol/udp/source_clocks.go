package udp

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
)

// An arrival is when something of a medium began by our clock, as far as that can be told by when its packets come. What has
// several frames of sound leaves when the last one is over, and waiting on the way only makes packets later: the earliest counts.
type arrivalClock struct {
	audio *frames.AudioDepacketizer // nil for pictures, and for sound of which nobody knows how long it lasts
	rate  int
	at    time.Time // zero before the first packet
	ts    uint32    // its time stamp
}

func newArrivalClock(m *sdp.Media) arrivalClock {
	a := arrivalClock{audio: frames.NewAudioDepacketizer(m), rate: m.ClockRate}
	if a.rate <= 0 {
		a.rate = 90000
	}
	return a
}

func (a *arrivalClock) observe(pkt []byte, now time.Time) {
	began, ts := now, rtp.Timestamp(pkt)
	if a.audio != nil {
		lasts, frame := time.Duration(0), time.Duration(0)
		a.audio.Depacketize(pkt, func(_ []byte, _ uint32, ticks int) {
			frame = a.duration(uint32(ticks))
			lasts += frame
		})
		if a.audio.Voice == frames.AAC { // an encoder gives a frame when it has had the next one
			lasts += frame
		}
		began = now.Add(-lasts)
	}
	if a.at.IsZero() || began.Before(a.timeOf(ts)) {
		a.at, a.ts = began, ts
	}
}

func (a *arrivalClock) duration(ticks uint32) time.Duration {
	return time.Duration(int32(ticks)) * time.Second / time.Duration(a.rate)
}

// of is when something began that has a time stamp.
func (a *arrivalClock) timeOf(ts uint32) time.Time { return a.at.Add(a.duration(ts - a.ts)) }

// A relation says how the clocks of several media belong together: by the reports of their sender, or if one was missing for too
// long by when all of them come. Reports that come later are translated then, so that all is still told by one clock.
type clockSync struct {
	isEstimating atomic.Bool // each packet counts: there are no reports yet

	mu     sync.Mutex
	tracks []trackClock
	begun  bool
	offset time.Duration // from the sender's clock to that of what was told first
}

// A clockOf is what is known of one medium's clock.
type trackClock struct {
	sender   uint64       // who sends its packets; 0 before them
	report   senderReport // the sender's last report; zero: none
	arrival  arrivalClock
	since    time.Time    // when came began to be looked at
	estimate senderReport // the last report that was made of came; zero: none
}

// A told is what is said of a medium's clock.
type senderReport struct {
	ssrc     uint32
	ntp      uint64
	ts       uint32
	hasCNAME bool // the sender says by a name which reports are of one clock (CNAME)
}

// senderOf is a sender's number as it is never 0: some have that SSRC.
func senderID(ssrc uint32) uint64 { return uint64(ssrc) + 1 }

// related reports whether the sender has told of what comes.
func (c *trackClock) hasReport() bool {
	return c.report.ntp != 0 && senderID(c.report.ssrc) == c.sender
}

// when is when something came that has a time stamp.
func (c *trackClock) timeOf(ts uint32) time.Time {
	if c.estimate.ntp != 0 {
		return rtp.FromNTP(c.estimate.ntp).Add(c.arrival.duration(ts - c.estimate.ts))
	}
	return c.arrival.timeOf(ts)
}

// delay is how long after its moment something comes, by the sender's reports. Only the difference of two says anything.
func (c *trackClock) delay() time.Duration {
	return c.timeOf(c.report.ts).Sub(rtp.FromNTP(c.report.ntp))
}

// guess makes a report of when packets have come, and begins anew to look at them.
func (c *trackClock) newEstimate(now time.Time) senderReport {
	c.estimate = senderReport{ntp: rtp.NTP(c.arrival.at), ts: c.arrival.ts}
	c.arrival.at, c.since = time.Time{}, now
	return c.estimate
}

func newClockSync(desc *sdp.Session) *clockSync {
	r := &clockSync{tracks: make([]trackClock, len(desc.Media))}
	r.isEstimating.Store(true)
	for i := range desc.Media {
		r.tracks[i].arrival = newArrivalClock(&desc.Media[i])
	}
	return r
}

// guessEvery is how often clocks are told of that no sender tells of.
const estimateInterval = 5 * time.Second

// packet takes the first one of a sender, and all while guessing. Before it goes on t is to be told, if it is due.
func (r *clockSync) packet(track int, pkt []byte, now time.Time) (t senderReport, due bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.tracks[track]
	if from := senderID(rtp.SSRC(pkt)); from != c.sender {
		c.sender, c.arrival.at, c.estimate = from, time.Time{}, senderReport{}
	}
	if !r.isEstimating.Load() {
		return t, false
	}
	c.arrival.observe(pkt, now)
	if !r.begun || now.Sub(c.since) < estimateInterval {
		return t, false
	}
	return c.newEstimate(now), true
}

// known counts the media of which something has come, and those that are related.
func (r *clockSync) counts() (active, reported int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.countsLocked()
}

// count is known with mu held.
func (r *clockSync) countsLocked() (active, reported int) {
	for i := range r.tracks {
		if c := &r.tracks[i]; c.sender != 0 {
			active++
			if c.hasReport() {
				reported++
			}
		}
	}
	return active, reported
}

// begin returns what is to be told of each medium first, by its number. One that is alone need not be related.
func (r *clockSync) begin(now time.Time) map[int]senderReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.begun = true
	active, reported := r.countsLocked()
	if active < 2 || active == reported && r.trustsReports() {
		r.isEstimating.Store(false)
		return r.reports()
	}
	all := map[int]senderReport{}
	for i := range r.tracks {
		if c := &r.tracks[i]; c.sender != 0 {
			all[i] = c.newEstimate(now)
		}
	}
	return all
}

// report takes what the sender says of a medium, and returns what is to be told now, which may be of others as well.
func (r *clockSync) report(track int, t senderReport) map[int]senderReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.tracks[track]
	c.report = t
	active, reported := r.countsLocked()
	switch {
	case !r.begun || !c.hasReport():
		return nil
	case !r.isEstimating.Load():
		return map[int]senderReport{track: r.translate(t)}
	case reported < active || !r.trustsReports():
		return nil
	}
	r.isEstimating.Store(false)
	for i := range r.tracks {
		if c := &r.tracks[i]; c.hasReport() && c.estimate.ntp != 0 {
			r.offset = c.delay()
			break
		}
	}
	return r.reports()
}

// openTime is how long an encoder takes to be opened, at most.
const maxEncoderSkew = 100 * time.Millisecond

// trusts reports whether reports relate sound to pictures better than their arrival does. Such without a name need not be of one clock
// (RFC 3550 §6.5.1): those of ffmpeg count from when each of its encoders was open. So they tell only of greater delays; mu is held.
func (r *clockSync) trustsReports() bool {
	for i := range r.tracks {
		for k := range r.tracks {
			p, s := &r.tracks[i], &r.tracks[k]
			if p.arrival.audio == nil && s.arrival.audio != nil && p.hasReport() && s.hasReport() && !p.report.hasCNAME && !s.report.hasCNAME &&
				(p.delay()-s.delay()).Abs() < maxEncoderSkew {
				return false
			}
		}
	}
	return true
}

// all is what the sender has said of what comes; mu is held.
func (r *clockSync) reports() map[int]senderReport {
	all := map[int]senderReport{}
	for i := range r.tracks {
		if c := &r.tracks[i]; c.sender != 0 && c.hasReport() {
			all[i] = r.translate(c.report)
		}
	}
	return all
}

// ours is a report by the clock that all others are by.
func (r *clockSync) translate(t senderReport) senderReport {
	if r.offset != 0 {
		t.ntp = rtp.NTP(rtp.FromNTP(t.ntp).Add(r.offset))
	}
	return t
}
