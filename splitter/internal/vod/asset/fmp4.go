package asset

import (
	"context"
	"math"
	"time"

	"weir/splitter/internal/format/bmff"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// fragments are the media of a fragmented file.
type fragments struct {
	tracks []track
	extras bmff.TrackDefaults // what fragments of a track need not say
	points []point            // where segments begin, and the end of the last one
	begins time.Duration      // when the first sample of all is decoded
	header []*table           // samples before the first fragment, by tracks; nil: there are none
}

func newFragments(moov *box.MoovBox, tracks []track) *fragments {
	return &fragments{tracks: tracks, extras: bmff.ReadTrackDefaults(moov)}
}

// fragmented plans the segments of a file whose fragments say where their samples are.
func (f *Asset) fragmented(s *scanner, header place, moov *box.MoovBox, chosen []entry) error {
	f.align(chosen, make([]int64, len(chosen)))
	m := newFragments(moov, f.tracks)
	s.next = header.end()
	points, err := m.index(s)
	if err != nil {
		return err
	}
	if err := checkOffsets(points, s.size()); err != nil {
		return err
	}
	if chosen[0].samples() > 0 {
		if err := m.readHeader(chosen, s.size()); err != nil {
			return err
		}
		points = append([]point{{0, rtp.Duration(m.header[0].shown(0), f.tracks[0].Rate)}}, points...)
	}
	for i, p := range points {
		if i == 0 || i == len(points)-1 || p.time-m.points[len(m.points)-1].time >= shortest {
			m.points = append(m.points, p)
		}
	}
	later := rtp.Duration(f.tracks[0].later, f.tracks[0].Rate)
	for i, p := range m.points[1:] {
		from := m.points[i]
		f.Segments = append(f.Segments, Segment{from.time + later, p.time - from.time, p.at - from.at})
	}
	if m.header == nil {
		if m.begins, err = m.first(s); err != nil {
			return err
		}
	}
	if f.tracks[0].Width > 0 {
		if f.Rate, err = m.rate(s, points[0].at); err != nil {
			return err
		}
	}
	f.media, f.Keyed, f.Weight = m, true, int64(64*len(m.points))
	for _, t := range m.header {
		f.Weight += t.weight()
	}
	f.Loop, err = m.loop(s, f.Duration())
	return err
}

// readHeader reads the tables of a header that has samples itself.
func (m *fragments) readHeader(chosen []entry, size int64) error {
	for i, e := range chosen {
		if e.samples() > maxSegmentSamples {
			return broken("the moov box has %d samples before the first fragment", e.samples())
		}
		t := &table{}
		if e.samples() > 0 {
			var err error
			if t, err = newTable(e.Mdia.Minf.Stbl, size, m.tracks[i].Rate); err != nil {
				return err
			}
		}
		m.header = append(m.header, t)
	}
	return nil
}

// first is when the first sample of the first fragment is decoded.
func (m *fragments) first(s *scanner) (first time.Duration, err error) {
	s.next = m.points[0].at
	p, err := s.find("moof")
	if err != nil {
		return 0, err
	}
	x, err := m.moof(s, p, maxSegmentSamples)
	if err != nil {
		return 0, err
	}
	first = math.MaxInt64
	for _, t := range m.tracks {
		if samples, at := x.Samples(t.id); len(samples) > 0 {
			first = min(first, rtp.Duration(at, t.Rate))
		}
	}
	return first, nil
}

// loop is Film.Loop, by the fragments of the last segment.
func (m *fragments) loop(s *scanner, least time.Duration) (time.Duration, error) {
	end := m.points[len(m.points)-1].at
	for s.next = m.points[len(m.points)-2].at; s.next < end; {
		p, err := s.box()
		if err != nil {
			return 0, err
		}
		if p.kind != "moof" {
			continue
		}
		x, err := m.moof(s, p, maxSegmentSamples)
		if err != nil {
			return 0, err
		}
		for _, t := range m.tracks {
			samples, at := x.Samples(t.id)
			for _, s := range samples {
				at += int64(s.Dur)
			}
			least = max(least, rtp.Duration(at, t.Rate)-m.begins+time.Millisecond) // for what is rounded
		}
	}
	return least, nil
}

// readMoof reads the moof box at p, which may declare up to maxSamples samples.
func (m *fragments) moof(s *scanner, p place, maxSamples int) (*bmff.Fragment, error) {
	b, err := s.whole(p, maxIndexSize)
	if err != nil {
		return nil, err
	}
	x, err := bmff.DecodeFragment(b, p.at, m.extras, maxSamples)
	if err != nil {
		return nil, broken("cannot parse the fragment at offset %d: %v", p.at, err)
	}
	if !x.HasDecodeTimes() {
		return nil, broken("its fragments do not say when they begin")
	}
	return x, nil
}

// lasts is when the first track of a fragment begins and ends, and whether it begins with a key frame. Both are 0 where it has none.
func (m *fragments) lasts(s *scanner, p place) (from, to time.Duration, key bool, err error) {
	x, err := m.moof(s, p, maxSegmentSamples)
	if err != nil {
		return 0, 0, false, err
	}
	t := &m.tracks[0]
	samples, at := x.Samples(t.id)
	if len(samples) == 0 {
		return 0, 0, false, nil
	}
	end := at
	for _, s := range samples {
		end += int64(s.Dur)
	}
	shift := int64(samples[0].CompositionTimeOffset)
	return rtp.Duration(at+shift, t.Rate), rtp.Duration(end+shift, t.Rate), keyed(samples[0].Flags), nil
}

// rate is that of the pictures in the first fragment.
func (m *fragments) rate(s *scanner, at int64) (float64, error) {
	s.next = at
	p, err := s.find("moof")
	if err != nil {
		return 0, err
	}
	from, to, _, err := m.lasts(s, p)
	if err != nil || to == from {
		return 0, err
	}
	x, err := m.moof(s, p, maxSegmentSamples)
	if err != nil {
		return 0, err
	}
	samples, _ := x.Samples(m.tracks[0].id)
	return rounded(float64(len(samples)) / (to - from).Seconds()), nil
}

// gather implements media.
func (m *fragments) gather(ctx context.Context, f File, n int, tracks []int, c SampleSink) error {
	p := piece{from: m.points[n].at, to: m.points[n+1].at}
	if err := p.read(ctx, f); err != nil {
		return err
	}
	strands, err := m.strands(&p, 0)
	if err != nil {
		return err
	}
	for k, i := range tracks {
		strands[i].give(c, k+1)
	}
	return nil
}

// strands implements container, for a piece of whole fragments.
func (m *fragments) strands(p *piece, _ time.Duration) ([]strand, error) {
	s := &scanner{file: p, from: p.from, data: p.data, next: p.from}
	all := make([]strand, len(m.tracks))
	if p.from == 0 {
		for i, t := range m.header {
			var err error
			if all[i], err = t.strand(p); err != nil {
				return nil, err
			}
		}
	}
	for left := maxSegmentSamples; s.next < p.to; {
		at, err := s.box()
		if err != nil {
			return nil, err
		}
		if at.kind != "moof" {
			continue
		}
		x, err := m.moof(s, at, left)
		if err != nil {
			return nil, err
		}
		left -= x.SampleCount
		for i := range all {
			if err := m.add(&all[i], p, x, m.tracks[i].id); err != nil {
				return nil, err
			}
		}
	}
	for i := range all {
		all[i].at += m.tracks[i].later
	}
	return all, nil
}

// add adds the samples that a track has in a fragment.
func (m *fragments) add(to *strand, p *piece, x *bmff.Fragment, track uint32) error {
	samples, at := x.Samples(track)
	if len(to.samples) == 0 {
		to.at = at
	}
	for _, s := range samples {
		data, err := s.Slice(p.data, p.from)
		if err != nil {
			return broken("%v", err)
		}
		to.samples = append(to.samples, sample{data, int(s.Dur), int(s.CompositionTimeOffset), keyed(s.Flags)})
	}
	return nil
}

// keyed reports whether the flags of a sample leave open that a player begins there: some say no more of sound.
func keyed(flags uint32) bool { return flags&box.NonSyncSampleFlags == 0 }
