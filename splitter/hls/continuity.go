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

	bits, usual int64   // per second: the most that a segment needs, and what all need
	rate        float64 // pictures per second; 0 where there are none
}

// Bounds of segments.
const (
	enough   = 2900 * time.Millisecond // is complete before there is a playlist: with less, hls.js stalls or stays behind
	shortest = 1900 * time.Millisecond // they end at the first key frame behind it
	longest  = 10 * time.Second        // they end here without one, unless longer ones were promised
	slack    = 400 * time.Millisecond  // they may be longer than promised by less than half a second
	listed   = 7                       // at least, the open one not counted
	kept     = 2                       // more, for players that have the last playlist
)

// Terms are what a muxer that follows this one has to keep to.
func (m *Muxer) Continuity() Continuity {
	s := m.now.Load()
	if s.segments == nil {
		return m.opt.Terms
	}
	t, open := m.terms, &s.segments[len(s.segments)-1]
	t.Number, t.Breaks = open.number+1, open.breaks+1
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
func (m *Muxer) begin(fs []*mp4.Fragment) bool {
	m.early = append(m.early, fs...)
	first, edge := -1, -1
	var size int64
	for i, f := range m.early {
		if size += int64(len(f.Bytes)); f.Key {
			if edge = i; first < 0 {
				first = i
			}
		}
	}
	last := m.early[len(m.early)-1]
	if first < 0 {
		m.early = nil
		return false
	}
	m.early = m.early[first:]
	edge -= first
	if m.early[edge].Begins-m.early[0].Begins < enough {
		if d := last.Begins - m.early[0].Begins; d < longest && (size <= m.windowLimit(d) || len(m.early) == 1) {
			return false
		}
		edge = len(m.early) - 1 // keyframes are too rare, or the media too large, to wait
	}
	m.promise(m.early[:edge])
	m.date = m.opt.Date(last).Add(-last.Begins)
	m.segments = []segment{{number: m.terms.Number, breaks: m.terms.Breaks, head: m.early[0].Head, begins: m.early[0].Begins, zero: m.clock.next(), apart: &apart{}}}
	for i, f := range m.early {
		m.take(f, i == edge)
	}
	m.early = nil
	return true
}

// promise learns from the past what can be kept to.
func (m *Muxer) promise(past []*mp4.Fragment) {
	t := &m.terms
	var picture, between time.Duration // the longest, and the longest between two key frames
	var size int64
	key := past[0].Begins
	for _, f := range past {
		if f.Key {
			between, key = max(between, f.Begins-key), f.Begins
		}
		size += int64(len(f.Bytes))
		picture = max(picture, f.Lasts)
	}
	last := past[len(past)-1]
	length := max(last.Begins+last.Lasts-past[0].Begins, time.Millisecond)
	between = max(between, last.Begins+last.Lasts-key)
	usual := max(length/time.Duration(len(past)), 1)
	if past[0].Head.Width > 0 {
		t.rate = 1 / usual.Seconds()
		if whole := math.Round(t.rate); math.Abs(t.rate-whole) < whole/2000 { // 29.97 is none
			t.rate = whole
		}
	}
	t.usual = bits(size, length)
	t.bits = max(t.usual, peak(past)) * 5 / 4
	if between < shortest { // a segment has several groups
		between *= (shortest + between - 1) / max(between, 1)
	}
	if t.Part == 0 { // nothing has been promised
		t.Segment = max(2, int(between.Seconds()+0.75))
		n := time.Duration(pictures(m.opt.Part, usual, between))
		t.Part = (max(n*usual, picture)*51/50 + time.Millisecond).Truncate(time.Millisecond) // clocks jitter
	}
	m.room, m.likely = max(1, int(t.Part/usual)), int((between+usual/2)/usual)
}

// pictures is how many make a part that is to be so long. It may be a quarter longer if segments then have fewer parts:
// a stump at the end of each costs all players two requests.
func pictures(part, picture, segment time.Duration) int {
	n := max(1, int((part+picture/10)/picture))
	of := int((segment + picture/2) / picture)
	if parts := of / n; parts > 0 {
		if even := (of + parts - 1) / parts; time.Duration(even)*picture <= part*5/4 {
			return even
		}
	}
	return n
}

// peak is the most bits per second of what segments may be cut from.
func peak(past []*mp4.Fragment) (most int64) {
	from, size := past[0].Begins, int64(0)
	for _, f := range past {
		if f.Key && f.Begins-from >= shortest {
			most = max(most, bits(size, f.Begins-from))
			from, size = f.Begins, 0
		}
		size += int64(len(f.Bytes))
	}
	return most
}

// bits are per second.
func bits(size int64, in time.Duration) int64 { return int64(float64(size*8) / in.Seconds()) }
