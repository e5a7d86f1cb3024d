package asset

import (
	"math"
	"sort"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// progressive plans the segments of a file whose header says where each sample is.
func (f *Asset) progressive(size int64, moov *box.MoovBox, chosen []entry) error {
	m := &tables{}
	for i := range chosen {
		t, err := newTable(chosen[i].Mdia.Minf.Stbl, size, f.tracks[i].Rate)
		if err != nil {
			return err
		}
		t.quiet = quietOf(chosen[i].Mdia.Minf.Stbl.Stsd, int64(f.tracks[i].Rate))
		m.tracks = append(m.tracks, t)
	}
	lead, pictures := m.tracks[0], f.tracks[0].Width > 0
	if pictures && lead.keys != nil && len(lead.keys) == 0 {
		return broken("the pictures have no key frame to begin with")
	}
	first, err := m.trim(chosen, f.tracks)
	if err != nil {
		return err
	}
	m.later = f.align(chosen, first)
	f.Keyed = m.cut(f.tracks)
	f.Segments = m.segments(f.tracks)
	f.Loop = f.Duration()
	for i, t := range m.tracks {
		at, ticks := t.decoded(t.to + t.quiet.frames - 1)
		f.Loop = max(f.Loop, rtp.Duration(at+int64(ticks)-first[i], f.tracks[i].Rate)+time.Millisecond) // for what is rounded
	}
	if pictures && lead.to-lead.from > 1 {
		last, _ := lead.decoded(lead.to - 1)
		f.Rate = rounded(float64(lead.to-lead.from-1) / rtp.Duration(max(last-first[0], 1), f.tracks[0].Rate).Seconds())
	}
	index := make(packedIndex, len(m.tracks))
	f.media, f.Weight = index, int64(24*cap(f.Segments))
	for i, t := range m.tracks {
		index[i] = t.pack(m.starts[i], m.later[i])
		f.Weight += index[i].memorySize()
	}
	return nil
}

// trim leaves out what edit lists do not show, and returns when the rest of each track begins. Their time 0 is the same for all. What is
// before it was needed to decode the first picture: the sound of that time stays as well.
func (m *tables) trim(chosen []entry, tracks []track) (first []int64, err error) {
	var from time.Duration
	for i, t := range m.tracks {
		e := &chosen[i]
		begins := e.MediaTime
		if i > 0 {
			begins += rtp.Ticks(from, tracks[i].Rate) - e.Delay
		}
		if err := t.trim(e, begins); err != nil {
			return nil, err
		}
		if i == 0 {
			from = rtp.Duration(t.shown(t.from)-e.MediaTime+e.Delay, tracks[i].Rate)
		}
		at, _ := t.decoded(t.from)
		first = append(first, at)
	}
	return first, nil
}

// cut says with which samples segments begin: by the first track, and in the others by what is heard then. keyed is as in Film.
func (m *tables) cut(tracks []track) (keyed bool) {
	m.starts = make([][]int, len(m.tracks))
	lead, rate := m.tracks[0], tracks[0].Rate
	m.starts[0], keyed = lead.cuts(rate, tracks[0].Width > 0)
	for i := 1; i < len(m.tracks); i++ {
		t := m.tracks[i]
		when := func(n int) int64 { // a sample of the first track is shown, by the clock of this one
			return rtp.Ticks(rtp.Duration(lead.shownAt(n)+m.later[0], rate), tracks[i].Rate) - m.later[i]
		}
		t.hush(when(lead.to))
		last := t.from
		for _, n := range m.starts[0] {
			last = max(last, t.playing(when(n)))
			m.starts[i] = append(m.starts[i], last)
		}
		m.starts[i][0], m.starts[i][len(m.starts[i])-1] = t.from, t.to+t.quiet.frames
	}
	return keyed
}

// segments says when each is shown, by the first track. The last one lasts until all tracks have ended.
func (m *tables) segments(tracks []track) (all []Segment) {
	var end time.Duration
	for i, t := range m.tracks {
		end = max(end, rtp.Duration(t.shownAt(t.to)+m.later[i], tracks[i].Rate))
	}
	begins := func(n int) time.Duration {
		return rtp.Duration(m.tracks[0].shownAt(m.starts[0][n])+m.later[0], tracks[0].Rate)
	}
	for n := range len(m.starts[0]) - 1 {
		s := Segment{Begins: begins(n)}
		if s.Lasts = end - s.Begins; n < len(m.starts[0])-2 {
			s.Lasts = begins(n+1) - s.Begins
		}
		for i, t := range m.tracks {
			from, to := m.starts[i][n], m.starts[i][n+1]
			s.Size += t.bytes(from, to) + 16*int64(to-from) + 72 // with what the fragment says of each sample
		}
		all = append(all, s)
	}
	return all
}

// align relates the tracks as their edit lists do, and moves all by the same time so that nothing is decoded before 0. first is
// when the first sample of each is decoded. It returns what is added to the time stamps of each.
func (f *Asset) align(chosen []entry, first []int64) (later []int64) {
	var early time.Duration
	for i, e := range chosen {
		early = max(early, rtp.Duration(e.MediaTime-e.Delay-first[i], f.tracks[i].Rate))
	}
	rate := int64(f.tracks[0].Rate)
	whole := rtp.Ticks(early, int(rate)) // by whole ticks of the pictures: those of sound are finer
	if rtp.Duration(whole, int(rate)) < early {
		whole++
	}
	early = rtp.Duration(whole, int(rate))
	for i, e := range chosen {
		f.tracks[i].later = rtp.Ticks(early, f.tracks[i].Rate) - e.MediaTime + e.Delay
		later = append(later, f.tracks[i].later)
	}
	return later
}

// trim leaves out what the edit list does not show: up to a time, as far as a decoder can do without, and behind the end.
func (t *table) trim(e *entry, from int64) error {
	if from > 0 {
		n := min(t.playing(from), t.to-1)
		for n > 0 && (t.shown(n) > from || !t.key(n)) {
			n--
		}
		if t.keys == nil && n > 0 {
			n-- // a decoder of sound needs the frame before
		}
		t.from = n
	}
	if end := e.MediaTime + e.Duration; e.Duration > 0 {
		for t.to > t.from && t.shown(t.to-1) >= end {
			t.to--
		}
	}
	if t.from == t.to {
		return broken("the edit list shows nothing")
	}
	return nil
}

// playing is the sample that is decoded at a time: the first one before all of them, and none behind them.
func (t *table) playing(at int64) int {
	if end := t.last(); at >= end {
		if t.quiet.frames == 0 {
			return t.to
		}
		return t.to + min(int((at-end)/t.quiet.ticks), t.quiet.frames)
	}
	n := t.from + sort.Search(t.to-t.from, func(i int) bool {
		begins, _ := t.decoded(t.from + i)
		return begins > at
	})
	return max(n-1, t.from)
}

// shownAt is shown, also for the end of all samples.
func (t *table) shownAt(n int) int64 {
	if n < t.to {
		return t.shown(n)
	}
	var end int64
	for k := max(t.from, t.to-16); k < t.to; k++ { // the last one decoded need not be the last one shown
		_, ticks := t.decoded(k)
		end = max(end, t.shown(k)+int64(ticks))
	}
	return end
}

// cuts are the first samples of all segments, and the end. keyed says that each is a key frame.
func (t *table) cuts(rate int, pictures bool) (starts []int, keyed bool) {
	starts, keyed = []int{t.from}, true
	least, most := rtp.Ticks(shortest, rate), rtp.Ticks(longest, rate)
	begins, _ := t.decoded(t.from)
	for n := t.from + 1; n < t.to; n++ {
		at, _ := t.decoded(n)
		if at-begins < least { // of most it need not be known whether they are key frames
			continue
		}
		key := t.key(n)
		if !key && at-begins < most {
			continue
		}
		starts, begins, keyed = append(starts, n), at, keyed && key
	}
	return append(starts, t.to), keyed || !pictures
}

// rounded is a rate that is meant to be whole, such as 24.999. 29.97 is not.
func rounded(rate float64) float64 {
	if whole := math.Round(rate); math.Abs(rate-whole) < whole/2000 {
		return whole
	}
	return rate
}
