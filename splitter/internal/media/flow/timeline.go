package flow

import (
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A streamTimeline gives all frames of a flow their PTS, which is the same for every reader. It is the normalized RTP
// timestamp of the clock's reference track, extended to 64 bits, plus frames.TimelineStart. Flows of the same source
// therefore agree, until one has to remove a jump or to bridge a reconnect that the other has not seen.
type streamTimeline struct {
	track *rtpTrackState // nil before the first packet
	ts    uint32         // its last normalized timestamp
	ticks int64          // the PTS of that
}

// start makes the timeline follow track t from its normalized timestamp ts on. zero is the result of zero before t's
// clock mapping changed.
func (l *streamTimeline) start(t *rtpTrackState, ts uint32, zero time.Time) {
	ticks := frames.TimelineStart + int64(ts)
	if l.track != nil {
		ticks = rtp.Ticks(t.date(ts).Sub(zero), t.Rate)
	}
	*l = streamTimeline{t, ts, ticks}
}

// advance records a normalized timestamp of track t.
func (l *streamTimeline) advance(t *rtpTrackState, ts uint32) {
	if t == l.track {
		l.ts, l.ticks = ts, l.unwrap(ts)
	}
}

func (l *streamTimeline) unwrap(ts uint32) int64 { return l.ticks + int64(int32(ts-l.ts)) }

// zero returns the media time of PTS 0, or the zero time before the first packet.
func (l *streamTimeline) zero() time.Time {
	if l.track == nil {
		return time.Time{}
	}
	return l.track.date(l.ts).Add(-rtp.Duration(l.ticks, l.track.Rate))
}

// PTS returns the time of a track's normalized timestamp on the flow's timeline.
func (r *Reader) PTS(ts uint32, track int) time.Duration {
	r.flow.mu.Lock()
	defer r.flow.mu.Unlock()
	t, l := r.flow.tracks[track], &r.flow.clock.timeline
	if t.isSparse {
		t = r.flow.clock.lead()
	}
	if t == l.track {
		return media.Time(l.unwrap(ts), t.Rate)
	}
	return t.date(ts).Sub(l.zero())
}

// DateOf returns the media time of a PTS, as in the RTCP sender reports. The dates that viewers get come from package
// wallclock instead.
func (f *Flow) DateOf(pts time.Duration) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.clock.timeline.zero().Add(pts)
}

// LiveEdge returns the PTS of the last frame, and when that has arrived. Both are zero before the first.
func (f *Flow) LiveEdge() (pts time.Duration, arrived time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := &f.clock.timeline
	if l.track == nil {
		return 0, time.Time{}
	}
	return rtp.Duration(l.ticks, l.track.Rate), l.track.arrived
}

// SourceTimeOf returns the current source's own timestamp for a frame's PTS. It wraps as the RTP timestamp does, and is
// the same in all flows that receive the frame.
func (f *Flow) SourceTimeOf(pts time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := &f.clock.timeline
	ts := l.ts + uint32(rtp.Ticks(pts, l.track.Rate)-l.ticks)
	return rtp.Duration(int64(ts-l.track.out+l.track.in), l.track.Rate)
}

// ClockSkew returns how far the dates of DateOf are ahead of the frames' arrival.
func (f *Flow) ClockSkew(now time.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.clock.now(now).Sub(now) + f.clock.demuxDelay(f.clock.reference())
}
