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
type arrival struct {
	sounds *frames.AudioDepacketizer // nil for pictures, and for sound of which nobody knows how long it lasts
	rate   int
	at     time.Time // zero before the first packet
	ts     uint32    // its time stamp
}

func newArrival(m *sdp.Media) arrival {
	a := arrival{sounds: frames.NewAudioDepacketizer(m), rate: m.ClockRate}
	if a.rate <= 0 {
		a.rate = 90000
	}
	return a
}

func (a *arrival) note(pkt []byte, now time.Time) {
	began, ts := now, rtp.Timestamp(pkt)
	if a.sounds != nil {
		lasts, frame := time.Duration(0), time.Duration(0)
		a.sounds.Depacketize(pkt, func(_ []byte, _ uint32, ticks int) {
			frame = a.span(uint32(ticks))
			lasts += frame
		})
		if a.sounds.Voice == frames.AAC { // an encoder gives a frame when it has had the next one
			lasts += frame
		}
		began = now.Add(-lasts)
	}
	if a.at.IsZero() || began.Before(a.of(ts)) {
		a.at, a.ts = began, ts
	}
}

func (a *arrival) span(ticks uint32) time.Duration {
	return time.Duration(int32(ticks)) * time.Second / time.Duration(a.rate)
}

// of is when something began that has a time stamp.
func (a *arrival) of(ts uint32) time.Time { return a.at.Add(a.span(ts - a.ts)) }

// A relation says how the clocks of several media belong together: by the reports of their sender, or if one was missing for too
// long by when all of them come. Reports that come later are translated then, so that all is still told by one clock.
type relation struct {
	guessing atomic.Bool // each packet counts: there are no reports yet

	mu    sync.Mutex
	media []clockOf
	begun bool
	shift time.Duration // from the sender's clock to that of what was told first
}

// A clockOf is what is known of one medium's clock.
type clockOf struct {
	from  uint64 // who sends its packets; 0 before them
	said  told   // the sender's last report; zero: none
	came  arrival
	since time.Time // when came began to be looked at
	mine  told      // the last report that was made of came; zero: none
}

// A told is what is said of a medium's clock.
type told struct {
	ssrc  uint32
	ntp   uint64
	ts    uint32
	named bool // the sender says by a name which reports are of one clock (CNAME)
}

// senderOf is a sender's number as it is never 0: some have that SSRC.
func senderOf(ssrc uint32) uint64 { return uint64(ssrc) + 1 }

// related reports whether the sender has told of what comes.
func (c *clockOf) related() bool { return c.said.ntp != 0 && senderOf(c.said.ssrc) == c.from }

// when is when something came that has a time stamp.
func (c *clockOf) when(ts uint32) time.Time {
	if c.mine.ntp != 0 {
		return rtp.FromNTP(c.mine.ntp).Add(c.came.span(ts - c.mine.ts))
	}
	return c.came.of(ts)
}

// delay is how long after its moment something comes, by the sender's reports. Only the difference of two says anything.
func (c *clockOf) delay() time.Duration { return c.when(c.said.ts).Sub(rtp.FromNTP(c.said.ntp)) }

// guess makes a report of when packets have come, and begins anew to look at them.
func (c *clockOf) guess(now time.Time) told {
	c.mine = told{ntp: rtp.NTP(c.came.at), ts: c.came.ts}
	c.came.at, c.since = time.Time{}, now
	return c.mine
}

func newRelation(what *sdp.Session) *relation {
	r := &relation{media: make([]clockOf, len(what.Media))}
	r.guessing.Store(true)
	for i := range what.Media {
		r.media[i].came = newArrival(&what.Media[i])
	}
	return r
}

// guessEvery is how often clocks are told of that no sender tells of.
const guessEvery = 5 * time.Second

// packet takes the first one of a sender, and all while guessing. Before it goes on t is to be told, if it is due.
func (r *relation) packet(medium int, pkt []byte, now time.Time) (t told, due bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.media[medium]
	if from := senderOf(rtp.SSRC(pkt)); from != c.from {
		c.from, c.came.at, c.mine = from, time.Time{}, told{}
	}
	if !r.guessing.Load() {
		return t, false
	}
	c.came.note(pkt, now)
	if !r.begun || now.Sub(c.since) < guessEvery {
		return t, false
	}
	return c.guess(now), true
}

// known counts the media of which something has come, and those that are related.
func (r *relation) known() (came, related int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.count()
}

// count is known with mu held.
func (r *relation) count() (came, related int) {
	for i := range r.media {
		if c := &r.media[i]; c.from != 0 {
			came++
			if c.related() {
				related++
			}
		}
	}
	return came, related
}

// begin returns what is to be told of each medium first, by its number. One that is alone need not be related.
func (r *relation) begin(now time.Time) map[int]told {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.begun = true
	came, related := r.count()
	if came < 2 || came == related && r.trusts() {
		r.guessing.Store(false)
		return r.all()
	}
	all := map[int]told{}
	for i := range r.media {
		if c := &r.media[i]; c.from != 0 {
			all[i] = c.guess(now)
		}
	}
	return all
}

// report takes what the sender says of a medium, and returns what is to be told now, which may be of others as well.
func (r *relation) report(medium int, t told) map[int]told {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.media[medium]
	c.said = t
	came, related := r.count()
	switch {
	case !r.begun || !c.related():
		return nil
	case !r.guessing.Load():
		return map[int]told{medium: r.ours(t)}
	case related < came || !r.trusts():
		return nil
	}
	r.guessing.Store(false)
	for i := range r.media {
		if c := &r.media[i]; c.related() && c.mine.ntp != 0 {
			r.shift = c.delay()
			break
		}
	}
	return r.all()
}

// openTime is how long an encoder takes to be opened, at most.
const openTime = 100 * time.Millisecond

// trusts reports whether reports relate sound to pictures better than their arrival does. Such without a name need not be of one clock
// (RFC 3550 §6.5.1): those of ffmpeg count from when each of its encoders was open. So they tell only of greater delays; mu is held.
func (r *relation) trusts() bool {
	for i := range r.media {
		for k := range r.media {
			p, s := &r.media[i], &r.media[k]
			if p.came.sounds == nil && s.came.sounds != nil && p.related() && s.related() && !p.said.named && !s.said.named &&
				(p.delay()-s.delay()).Abs() < openTime {
				return false
			}
		}
	}
	return true
}

// all is what the sender has said of what comes; mu is held.
func (r *relation) all() map[int]told {
	all := map[int]told{}
	for i := range r.media {
		if c := &r.media[i]; c.from != 0 && c.related() {
			all[i] = r.ours(c.said)
		}
	}
	return all
}

// ours is a report by the clock that all others are by.
func (r *relation) ours(t told) told {
	if r.shift != 0 {
		t.ntp = rtp.NTP(rtp.FromNTP(t.ntp).Add(r.shift))
	}
	return t
}
