package udp

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A captureTimeEstimator estimates the capture time of a track's packets from their arrival. A packet with several
// audio frames is sent after the last one, so their duration is subtracted. Network delay only makes packets later, so
// the earliest estimate wins.
type captureTimeEstimator struct {
	audio *frames.AudioDepacketizer // nil for video, and for audio whose frame durations are unknown
	rate  int
	at    time.Time // the estimated capture time; zero before the first packet
	ts    uint32    // the RTP timestamp at that time
}

func newArrivalClock(m *sdp.Media) captureTimeEstimator {
	a := captureTimeEstimator{audio: frames.NewAudioDepacketizer(m), rate: m.ClockRate}
	if a.rate <= 0 {
		a.rate = 90000
	}
	return a
}

func (a *captureTimeEstimator) observe(pkt []byte, now time.Time) {
	began, ts := now, rtp.Timestamp(pkt)
	if a.audio != nil {
		duration, frame := time.Duration(0), time.Duration(0)
		a.audio.Depacketize(pkt, func(_ []byte, _ uint32, ticks int) {
			frame = a.duration(uint32(ticks))
			duration += frame
		})
		if a.audio.Voice == media.AAC { // AAC encoders have one frame of lookahead
			duration += frame
		}
		began = now.Add(-duration)
	}
	if a.at.IsZero() || began.Before(a.timeOf(ts)) {
		a.at, a.ts = began, ts
	}
}

func (a *captureTimeEstimator) duration(ticks uint32) time.Duration {
	return time.Duration(int32(ticks)) * time.Second / time.Duration(a.rate)
}

// timeOf returns the estimated capture time of an RTP timestamp.
func (a *captureTimeEstimator) timeOf(ts uint32) time.Time { return a.at.Add(a.duration(ts - a.ts)) }

// A clockSync puts the tracks of an SDP source on one clock. It uses RTCP sender reports, or packet arrival times if a
// track has no report when playback starts. Reports that arrive later are shifted to the time base chosen at the start,
// so that timestamps do not jump.
type clockSync struct {
	isEstimating atomic.Bool // arrival times are in use, so every packet must be observed

	mu     sync.Mutex
	tracks []trackClock
	begun  bool
	offset time.Duration // from the sender's clock to the time base in use
}

// A trackClock holds the timing information of one track.
type trackClock struct {
	sender   uint64       // senderID of its packets; 0 before the first
	report   senderReport // the sender's last report, or zero
	arrival  captureTimeEstimator
	since    time.Time    // start of the current period of arrival
	estimate senderReport // the last report derived from arrival, or zero
}

// A senderReport maps an RTP timestamp to an NTP time.
type senderReport struct {
	ssrc     uint32
	ntp      uint64
	ts       uint32
	hasCNAME bool // it came with a CNAME, which declares that the tracks share a clock
}

// senderID maps an SSRC to a nonzero value, since 0 is a valid SSRC.
func senderID(ssrc uint32) uint64 { return uint64(ssrc) + 1 }

// hasReport reports whether the track's current sender has sent a report.
func (c *trackClock) hasReport() bool {
	return c.report.ntp != 0 && senderID(c.report.ssrc) == c.sender
}

// timeOf returns the capture time of an RTP timestamp, estimated from arrival times.
func (c *trackClock) timeOf(ts uint32) time.Time {
	if c.estimate.ntp != 0 {
		return rtp.FromNTP(c.estimate.ntp).Add(c.arrival.duration(ts - c.estimate.ts))
	}
	return c.arrival.timeOf(ts)
}

// delay compares two capture times for the track's last sender report: it returns the one estimated from packet
// arrivals minus the report's NTP time. The result is meaningful only relative to that of another track.
func (c *trackClock) delay() time.Duration {
	return c.timeOf(c.report.ts).Sub(rtp.FromNTP(c.report.ntp))
}

// newEstimate returns a sender report derived from the packet arrival times so far, and starts measuring them anew.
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

// estimateInterval is the time between reports derived from arrival times.
const estimateInterval = 5 * time.Second

// packet records the SSRC of an RTP packet, and its arrival time while those times are in use. It needs each sender's
// first packet, and every packet while isEstimating is set. If due is true, the caller must deliver the sender report t
// before the packet.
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

// counts returns the number of tracks that have delivered packets, and how many of those have a sender report.
func (r *clockSync) counts() (active, reported int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.countsLocked()
}

// countsLocked is counts with r.mu held.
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

// begin returns the initial sender report of each track. It derives them from arrival times if there are several tracks
// and their own reports are missing or unreliable.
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

// report records a sender report, and returns the reports to deliver now, by track.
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

// maxEncoderSkew is the longest that an encoder takes to initialize.
const maxEncoderSkew = 100 * time.Millisecond

// trustsReports reports whether sender reports synchronize audio and video better than arrival times. Reports without a
// CNAME need not share a clock (RFC 3550 §6.5.1): ffmpeg starts each track's clock when it opens that track's encoder.
// Such reports are trusted only if they disagree with the arrival times by at least maxEncoderSkew. r.mu must be held.
func (r *clockSync) trustsReports() bool {
	for i := range r.tracks {
		for k := range r.tracks {
			p, s := &r.tracks[i], &r.tracks[k]
			if p.arrival.audio == nil && s.arrival.audio != nil && p.hasReport() && s.hasReport() &&
				!p.report.hasCNAME && !s.report.hasCNAME &&
				(p.delay()-s.delay()).Abs() < maxEncoderSkew {
				return false
			}
		}
	}
	return true
}

// reports returns the sender reports of the active tracks. r.mu must be held.
func (r *clockSync) reports() map[int]senderReport {
	all := map[int]senderReport{}
	for i := range r.tracks {
		if c := &r.tracks[i]; c.sender != 0 && c.hasReport() {
			all[i] = r.translate(c.report)
		}
	}
	return all
}

// translate adds r.offset to the NTP time of a sender report, which puts it on the clock chosen when playback started.
func (r *clockSync) translate(t senderReport) senderReport {
	if r.offset != 0 {
		t.ntp = rtp.NTP(rtp.FromNTP(t.ntp).Add(r.offset))
	}
	return t
}
