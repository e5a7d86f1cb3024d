package hls

import (
	"fmt"
	"math"
	"time"

	"weir/splitter/mp4"
)

// Terms are what playlists promise. Players stop when they change.
type Continuity struct {
	Part    time.Duration // no part is longer; 0: nothing was promised yet
	Segment int           // seconds that no segment is longer than, as long as there are key frames: see longest
	Number  int64         // of the first segment
	Breaks  int64         // discontinuities before it

	peakBandwidth, averageBandwidth int64   // per second: the most that a segment needs, and what all need
	frameRate                       float64 // pictures per second; 0 where there are none
}

// Bounds of segments.
const (
	minStartDuration   = 2900 * time.Millisecond // is complete before there is a playlist: with less, hls.js stalls or stays behind
	minSegmentDuration = 1900 * time.Millisecond // they end at the first key frame behind it
	maxSegmentDuration = 10 * time.Second        // they end here without one, unless longer ones were promised
	targetTolerance    = 400 * time.Millisecond  // they may be longer than promised by less than half a second
	minListed          = 7                       // at least, the open one not counted
	extraRetained      = 2                       // more, for players that have the last playlist
)

// Terms are what a muxer that follows this one has to keep to.
func (m *Muxer) Continuity() Continuity {
	s := m.current.Load()
	if s.segments == nil {
		return m.opt.Terms
	}
	t, open := m.continuity, &s.segments[len(s.segments)-1]
	t.Number, t.Breaks = open.number+1, open.discontinuities+1
	return t
}

// String is how one edge tells another, which reads it with ParseTerms.
func (t Continuity) String() string {
	return fmt.Sprintf("part=%d segment=%d number=%d breaks=%d", t.Part.Milliseconds(), t.Segment, t.Number, t.Breaks)
}

// ParseTerms fails if there are none. What a later version adds is passed over.
func ParseContinuity(text string) (t Continuity, err error) {
	var part int64
	if _, err := fmt.Sscanf(text, "part=%d segment=%d number=%d breaks=%d", &part, &t.Segment, &t.Number, &t.Breaks); err != nil {
		return Continuity{}, fmt.Errorf("terms %q: %w", text, err)
	}
	if t.Part = time.Duration(part) * time.Millisecond; part < 0 || t.Segment < 0 || t.Number < 0 || t.Breaks < 0 {
		return Continuity{}, fmt.Errorf("terms %q: less than nothing", text)
	}
	return t, nil
}

// begin starts the playlists if there is enough up to the newest key frame. Else it keeps
// what has come. The open segment begins with that key frame, for players start there.
func (m *Muxer) maybeStart(fs []*mp4.Fragment) bool {
	m.startup = append(m.startup, fs...)
	first, edge := -1, -1
	var size int64
	for i, f := range m.startup {
		if size += int64(len(f.Bytes)); f.Key {
			if edge = i; first < 0 {
				first = i
			}
		}
	}
	last := m.startup[len(m.startup)-1]
	if first < 0 {
		m.startup = nil
		return false
	}
	m.startup = m.startup[first:]
	edge -= first
	if m.startup[edge].Begins-m.startup[0].Begins < minStartDuration {
		if d := last.Begins - m.startup[0].Begins; d < maxSegmentDuration && (size <= m.windowLimit(d) || len(m.startup) == 1) {
			return false
		}
		edge = len(m.startup) - 1 // keyframes are too rare, or the media too large, to wait
	}
	m.chooseTargets(m.startup[:edge])
	m.date = m.opt.Date(last).Add(-last.Begins)
	m.segments = []segment{{number: m.continuity.Number, discontinuities: m.continuity.Breaks, init: m.startup[0].Head, start: m.startup[0].Begins, zero: m.clock.next(), derived: &derivedForms{}}}
	for i, f := range m.startup {
		m.addFragment(f, i == edge)
	}
	m.startup = nil
	return true
}

// promise learns from the past what can be kept to.
func (m *Muxer) chooseTargets(fragments []*mp4.Fragment) {
	t := &m.continuity
	var frame, gop time.Duration // the longest, and the longest between two key frames
	var size int64
	key := fragments[0].Begins
	for _, f := range fragments {
		if f.Key {
			gop, key = max(gop, f.Begins-key), f.Begins
		}
		size += int64(len(f.Bytes))
		frame = max(frame, f.Lasts)
	}
	last := fragments[len(fragments)-1]
	length := max(last.Begins+last.Lasts-fragments[0].Begins, time.Millisecond)
	gop = max(gop, last.Begins+last.Lasts-key)
	average := max(length/time.Duration(len(fragments)), 1)
	if fragments[0].Head.Width > 0 {
		t.frameRate = 1 / average.Seconds()
		if whole := math.Round(t.frameRate); math.Abs(t.frameRate-whole) < whole/2000 { // 29.97 is none
			t.frameRate = whole
		}
	}
	t.averageBandwidth = bitRate(size, length)
	t.peakBandwidth = max(t.averageBandwidth, peakBitRate(fragments)) * 5 / 4
	if gop < minSegmentDuration { // a segment has several groups
		gop *= (minSegmentDuration + gop - 1) / max(gop, 1)
	}
	if t.Part == 0 { // nothing has been promised
		t.Segment = max(2, int(gop.Seconds()+0.75))
		n := time.Duration(partFrames(m.opt.Part, average, gop))
		t.Part = (max(n*average, frame)*51/50 + time.Millisecond).Truncate(time.Millisecond) // clocks jitter
	}
	m.framesPerPart, m.expectedFrames = max(1, int(t.Part/average)), int((gop+average/2)/average)
}

// pictures is how many make a part that is to be so long. It may be a quarter longer if segments then have fewer parts:
// a stump at the end of each costs all players two requests.
func partFrames(part, frame, segment time.Duration) int {
	n := max(1, int((part+frame/10)/frame))
	of := int((segment + frame/2) / frame)
	if parts := of / n; parts > 0 {
		if even := (of + parts - 1) / parts; time.Duration(even)*frame <= part*5/4 {
			return even
		}
	}
	return n
}

// peak is the most bits per second of what segments may be cut from.
func peakBitRate(fragments []*mp4.Fragment) (limit int64) {
	from, size := fragments[0].Begins, int64(0)
	for _, f := range fragments {
		if f.Key && f.Begins-from >= minSegmentDuration {
			limit = max(limit, bitRate(size, f.Begins-from))
			from, size = f.Begins, 0
		}
		size += int64(len(f.Bytes))
	}
	return limit
}

// bits are per second.
func bitRate(size int64, in time.Duration) int64 { return int64(float64(size*8) / in.Seconds()) }
