package flow

import (
	"crypto/rand"
	"encoding/base64"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy"
	"weir/proxy/format/rtp"
)

// Sender reports (RFC 3550 §6) are stored in the ring, so that they reach every viewer in order and in the same writes
// as the media.

// Intervals between sender reports.
const (
	reportInterval    = 4500 * time.Millisecond // when a report can join a burst of media
	maxReportInterval = 5 * time.Second         // when no media arrives
)

// senderReportSchedule is the state for sending periodic sender reports.
type senderReportSchedule struct {
	cname  string // RTCP CNAME of all tracks
	last   time.Time
	tracks int         // that the last reports covered
	timer  *time.Timer // sends reports when there are no bursts; nil until the first burst

	byeReason string
}

// newCNAME returns a random RTCP CNAME (RFC 7022 §4.2). Receivers synchronize the tracks that share one.
func newCNAME() string {
	var b [12]byte
	rand.Read(b[:]) //nolint:errcheck // never fails
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// maybeReport adds sender reports to the burst if they are due. It also starts the timer that keeps reports going when
// media is sparse.
func (f *Flow) maybeReport(now time.Time) {
	if f.ended {
		return
	}
	hasNewTrack := f.clock.countStarted() > f.reports.tracks // it cannot be played in sync without a report
	isDue := hasNewTrack || now.Sub(f.reports.last) >= reportInterval
	if f.clock.settle(now) && isDue {
		f.report(now)
	}
	if f.reports.timer == nil {
		f.reports.timer = time.AfterFunc(settleTimeout+firstHoldDelay, f.reportOnTimer)
	}
}

// reportOnTimer publishes sender reports when no burst has carried any for maxReportInterval.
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

// report appends a sender report to the ring for each track that has sent a packet.
func (f *Flow) report(now time.Time) {
	f.reports.last, f.reports.tracks = now, 0
	f.clock.slew(now)
	f.clock.recordOffset(now)
	for i, t := range f.tracks {
		if t.num.Started() {
			f.appendRTCP(i, f.buildReport(t, now))
			f.reports.tracks++
			for _, w := range f.forwarders {
				r := f.clock.report(t, now)
				w.to.SenderReport(i, rtp.NTP(r.Time), r.RTP)
			}
		}
	}
	if f.reports.timer != nil {
		f.reports.timer.Reset(maxReportInterval)
	}
}

// buildReport returns a track's compound RTCP packet: sender report, CNAME and now-playing title.
func (f *Flow) buildReport(t *rtpTrackState, now time.Time) []byte {
	r := f.clock.report(t, now)
	r.Note = f.title.Load()
	return r.Append(nil, f.reports.cname)
}

// appendRTCP appends an RTCP packet for track i to the ring, unless the flow shares its GOP.
func (f *Flow) appendRTCP(i int, b []byte) {
	if f.sharing == nil {
		f.append(uint8(2*i+1), b)
	}
}

// publishBye publishes the pending packets, followed by an RTCP BYE for each track that has sent any.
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

// SenderReport records the origin's NTP to RTP timestamp mapping for one of its tracks.
func (f *Flow) SenderReport(track int, ntp uint64, rtpTime uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := f.trackOf(track); i >= 0 && ntp != 0 {
		t := f.tracks[i]
		t.origin = originSenderReport{rtp.FromNTP(ntp), rtpTime, true}
		if t.line != nil && t.started {
			t.line.Report(t.origin.at, rtpTime)
		}
	}
}

// ByePackets returns an RTCP BYE (RFC 3550 §6.6) for each visible track, or nil for one that has sent nothing. Each
// starts with a sender report, without which some receivers reject the packet (§6.1).
func (f *Flow) ByePackets(now time.Time) [][]byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.buildByes(now)[:len(f.visible.Media)]
}

// SetByeReason sets the reason for leaving in the flow's BYE packets. It keeps the first 255 bytes.
func (f *Flow) SetByeReason(reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reports.byeReason = reason[:min(len(reason), 255)]
}

// buildByes is ByePackets with f.mu held.
func (f *Flow) buildByes(now time.Time) [][]byte {
	byes := make([][]byte, len(f.tracks))
	for i, t := range f.tracks {
		if t.num.Started() {
			bye := rtcp.Goodbye{Sources: []uint32{t.num.SSRC}, Reason: f.reports.byeReason}
			b, _ := bye.Marshal() // fails only for a reason that is too long
			byes[i] = append(f.buildReport(t, now), b...)
		}
	}
	return byes
}

// RoundTrip computes a viewer's round-trip time from its reception report (RFC 3550 §6.4.1), or returns 0 if it cannot.
// Sender reports built before since, the viewer's start, are ignored: they came from the GOP cache, so their age is not
// network delay.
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
	return max(d, time.Microsecond) // RTCP times have a resolution of 1/65536 s
}
