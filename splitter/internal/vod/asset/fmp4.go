package asset

import (
	"context"
	"math"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// fragments are the media of a fragmented file.
type fragments struct {
	tracks []track
	extras map[uint32]*box.TrexBox // what fragments of a track need not say
	points []point                 // where segments begin, and the end of the last one
	begins time.Duration           // when the first sample of all is decoded
	header []*table                // samples before the first fragment, by tracks; nil: there are none
}

func newFragments(moov *box.MoovBox, tracks []track) *fragments {
	m := &fragments{tracks: tracks, extras: map[uint32]*box.TrexBox{}}
	if moov.Mvex != nil {
		for _, x := range moov.Mvex.Trexs {
			m.extras[x.TrackID] = x
		}
	}
	return m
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
	if chosen[0].samples() > 0 {
		if err := m.readHeader(chosen, s.size()); err != nil {
			return err
		}
		points = append([]point{{0, rtp.Span(m.header[0].shown(0), f.tracks[0].Rate)}}, points...)
	}
	for i, p := range points {
		if i == 0 || i == len(points)-1 || p.time-m.points[len(m.points)-1].time >= shortest {
			m.points = append(m.points, p)
		}
	}
	later := rtp.Span(f.tracks[0].later, f.tracks[0].Rate)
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
	for _, e := range chosen {
		t := &table{}
		if e.samples() > 0 {
			var err error
			if t, err = newTable(e.Mdia.Minf.Stbl, size); err != nil {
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
	x, err := m.moof(s, p)
	if err != nil {
		return 0, err
	}
	first = math.MaxInt64
	for _, t := range m.tracks {
		if samples, at, err := m.samples(x, t.id); err != nil {
			return 0, err
		} else if len(samples) > 0 {
			first = min(first, rtp.Span(at, t.Rate))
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
		x, err := m.moof(s, p)
		if err != nil {
			return 0, err
		}
		for _, t := range m.tracks {
			samples, at, err := m.samples(x, t.id)
			if err != nil {
				return 0, err
			}
			for _, s := range samples {
				at += int64(s.Dur)
			}
			least = max(least, rtp.Span(at, t.Rate)-m.begins+time.Millisecond) // for what is rounded
		}
	}
	return least, nil
}

// moof reads the header of a fragment.
func (m *fragments) moof(s *scanner, p place) (*box.MoofBox, error) {
	b, err := s.whole(p)
	if err != nil {
		return nil, err
	}
	decoded, err := decode(b, p.at)
	if err != nil {
		return nil, err
	}
	x, ok := decoded.(*box.MoofBox)
	if !ok {
		return nil, broken("there is no fragment at %d", p.at)
	}
	return x, nil
}

// lasts is when the first track of a fragment begins and ends, and whether it begins with a key frame. Both are 0 where it has none.
func (m *fragments) lasts(s *scanner, p place) (from, to time.Duration, key bool, err error) {
	x, err := m.moof(s, p)
	if err != nil {
		return 0, 0, false, err
	}
	t := &m.tracks[0]
	samples, at, err := m.samples(x, t.id)
	if err != nil || len(samples) == 0 {
		return 0, 0, false, err
	}
	end := at
	for _, s := range samples {
		end += int64(s.Dur)
	}
	shift := int64(samples[0].CompositionTimeOffset)
	return rtp.Span(at+shift, t.Rate), rtp.Span(end+shift, t.Rate), keyed(samples[0].Flags), nil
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
	x, err := m.moof(s, p)
	if err != nil {
		return 0, err
	}
	samples, _, err := m.samples(x, m.tracks[0].id)
	return rounded(float64(len(samples)) / (to - from).Seconds()), err
}

// A located is a sample and its place in the file.
type located struct {
	box.Sample
	at int64
}

// samples are those of a track in a fragment, and when the first one is decoded.
func (m *fragments) samples(x *box.MoofBox, track uint32) (all []located, begins int64, err error) {
	next := int64(x.StartPos)
	for _, t := range x.Trafs {
		if t.Tfhd == nil || t.Tfdt == nil {
			return nil, 0, broken("its fragments do not say when they begin")
		}
		base := next // behind the track before
		if t.Tfhd.HasBaseDataOffset() {
			base = int64(t.Tfhd.BaseDataOffset)
		} else if t.Tfhd.DefaultBaseIfMoof() {
			base = int64(x.StartPos)
		}
		next = base
		for _, r := range t.Truns {
			r.AddSampleDefaultValues(t.Tfhd, m.extras[t.Tfhd.TrackID])
			if r.HasDataOffset() {
				next = base + int64(r.DataOffset)
			}
			for _, s := range r.Samples {
				if t.Tfhd.TrackID == track {
					all = append(all, located{s, next})
				}
				next += int64(s.Size)
			}
		}
		if t.Tfhd.TrackID == track && begins == 0 {
			begins = int64(t.Tfdt.BaseMediaDecodeTime())
		}
	}
	return all, begins, nil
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
			all[i] = t.strand(p)
		}
	}
	for s.next < p.to {
		at, err := s.box()
		if err != nil {
			return nil, err
		}
		if at.kind != "moof" {
			continue
		}
		x, err := m.moof(s, at)
		if err != nil {
			return nil, err
		}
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
func (m *fragments) add(to *strand, p *piece, x *box.MoofBox, track uint32) error {
	samples, at, err := m.samples(x, track)
	if err != nil {
		return err
	}
	if len(to.samples) == 0 {
		to.at = at
	}
	for _, s := range samples {
		from := s.at - p.from
		if from < 0 || from+int64(s.Size) > int64(len(p.data)) {
			return broken("a fragment has its samples elsewhere")
		}
		to.samples = append(to.samples, sample{p.data[from:][:s.Size], int(s.Dur), int(s.CompositionTimeOffset), keyed(s.Flags)})
	}
	return nil
}

// keyed reports whether the flags of a sample leave open that a player begins there: some say no more of sound.
func keyed(flags uint32) bool { return flags&box.NonSyncSampleFlags == 0 }
