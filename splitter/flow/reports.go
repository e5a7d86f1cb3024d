package flow

import (
	"crypto/rand"
	"encoding/base64"
	"time"

	"weir/proxy"
	"weir/proxy/rtp"
)

// What viewers are told of the clocks (RFC 3550 §6): reports ride along in the ring,
// so that they reach everybody in order and by the same writes as media.

// How often readers are told of the clocks.
const (
	reportInterval    = 4500 * time.Millisecond // between two sender reports, if media comes to ride along with
	maxReportInterval = 5 * time.Second         // at most
)

// reporting is when readers were told of the clocks last, and what sees to it that they are.
type reportSchedule struct {
	cname string // of all tracks
	last  time.Time
	timer *time.Timer // reports what no burst has; nil until the first burst
}

// newCNAME makes the name that all tracks of a flow have and no others: by it
// receivers know what belongs together (RFC 7022 §4.2).
func newCNAME() string {
	var b [12]byte
	rand.Read(b[:]) //nolint:errcheck // never fails
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// maybeReport reports when it is time, and sees to it that somebody does when no
// burst comes: receivers of sparse media shall hear of us too.
func (f *Flow) maybeReport(now time.Time) {
	if f.ended {
		return
	}
	if f.clock.settle(now) && now.Sub(f.reports.last) >= reportInterval {
		f.report(now)
	}
	if f.reports.timer == nil {
		f.reports.timer = time.AfterFunc(settleTimeout+firstHoldDelay, f.reportOnTimer)
	}
}

// reportAnyway is the reporter's.
func (f *Flow) reportOnTimer() {
	defer proxy.Recover(f.log, proxy.ScopeSource, nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended {
		return
	}
	now := time.Now()
	if f.clock.settle(now) {
		f.report(now)
	}
	f.reports.timer.Reset(maxReportInterval)
	f.flush(now)
}

// report puts sender reports of all tracks that have begun into the ring.
func (f *Flow) report(now time.Time) {
	f.reports.last = now
	f.clock.slew(now)
	f.clock.recordOffset(now)
	for i, t := range f.tracks {
		if t.num.Started() {
			f.appendRTCP(i, f.buildReport(t, now))
		}
	}
	if f.reports.timer != nil {
		f.reports.timer.Reset(maxReportInterval)
	}
}

// reportOf is a track's report, with what is on the air.
func (f *Flow) buildReport(t *track, now time.Time) []byte {
	r := f.clock.report(t, now)
	r.Note = f.title.Load()
	return r.Append(nil, f.reports.cname)
}

// put puts a packet of RTCP into the ring.
func (f *Flow) appendRTCP(i int, b []byte) { copy(f.ring.append(uint8(2*i+1), len(b)), b) }

// bye is the last that viewers get: what has gathered, and for each track that
// there was a goodbye.
func (f *Flow) publishBye(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ended = true
	for i, bye := range f.buildByes(now) {
		if bye != nil {
			f.appendRTCP(i, bye)
		}
	}
	f.flush(now)
}

// SenderReport notes what the origin says of a track's clock.
func (f *Flow) SenderReport(i int, ntp uint64, rtpTime uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i < len(f.tracks) && ntp != 0 {
		t := f.tracks[i]
		t.origin = originReport{rtp.FromNTP(ntp), rtpTime, true}
	}
}

// Goodbyes are, by track, a last report, without which some receivers take no RTCP
// (RFC 3550 §6.1), with the goodbye (§6.6); nil where nothing was sent.
func (f *Flow) ByePackets(now time.Time) [][]byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.buildByes(now)
}

// byes is goodbyes with mu held.
func (f *Flow) buildByes(now time.Time) [][]byte {
	byes := make([][]byte, len(f.tracks))
	for i, t := range f.tracks {
		if t.num.Started() {
			byes[i] = rtp.AppendBye(f.buildReport(t, now), t.num.SSRC)
		}
	}
	return byes
}

// RoundTrip is how long a report of ours and the answer to it travelled (RFC 3550
// §6.4.1); 0 if that cannot be said. Reports made before the viewer began to play
// reach it with the start burst and say nothing of its line.
func (f *Flow) RoundTrip(r rtp.ReportBlock, since, now time.Time) time.Duration {
	if r.Last == 0 {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	sent, ok := f.clock.reportSentAt(r.Last, now)
	d := now.Sub(sent) - r.Delay
	if !ok || sent.Before(since.Add(-time.Millisecond)) || d < -time.Millisecond {
		return 0
	}
	return max(d, time.Microsecond) // the clocks of reports tick 65536 times a second
}
