package asset

import (
	"context"
	"math"
	"time"

	"weir/proxy/rtp"
)

// A list is the media of a film whose segments are files, as playlists of HLS name them. The clock of these need not begin at
// 0, and may begin anew. What the film's own says of a shot is its place by the playlist, corrected by what the last one says.
type list struct {
	pictures *strip        // whose shots are the segments; they may have sound, too, or nothing else
	begun    time.Duration // what the clock says when the film begins

	// Sound need not be cut where the pictures are: it may have a playlist of its own, or come later in the same shots.
	sound *strip // nil: it is cut alike
	heard int    // which track it is in that
	track int    // and which one of the film
}

// gather implements media.
func (l *list) gather(ctx context.Context, f File, n int, tracks []int, c SampleSink) error {
	at := l.pictures.shots[n]
	base, err := l.base(ctx, f, at.life)
	if err != nil {
		return err
	}
	var strands []strand
	for k, i := range tracks {
		if l.sound != nil && i == l.track {
			if err := l.hear(ctx, f, n, strands, k+1, c); err != nil {
				return err
			}
			continue
		}
		if strands == nil {
			if strands, err = l.pictures.read(ctx, f, n, base+at.at); err != nil {
				return err
			}
		}
		t, s := &l.pictures.tracks[i], strands[i]
		s.at -= rtp.Ticks(base, t.Rate)
		t.fill(&s, at.at, l.pictures.ends(n), behind)
		s.give(c, k+1)
	}
	return nil
}

// base is what the clock of a life says when the film begins, or would say if it had run then.
func (l *list) base(ctx context.Context, f File, life int) (time.Duration, error) {
	if life == 0 {
		return l.begun, nil
	}
	n := l.pictures.lives[min(life, len(l.pictures.lives)-1)]
	strands, err := l.pictures.read(ctx, f, n, 0)
	if err != nil {
		return 0, err
	}
	return l.pictures.begins(strands) - l.pictures.shots[n].at, nil
}

// late is by how much a shot of sound may begin earlier or later than its playlist says.
const late = time.Second / 2

// hear gives the sound that belongs to a segment, out of shots that are cut elsewhere. own is what the segment's shot has, if
// that was read.
func (l *list) hear(ctx context.Context, f File, n int, own []strand, number int, c SampleSink) error {
	from, to := time.Duration(math.MinInt64/2), time.Duration(math.MaxInt64/2)
	if n > 0 {
		from = l.pictures.shots[n].at
	}
	if n+1 < len(l.pictures.shots) {
		to = l.pictures.shots[n+1].at
	}
	var all strand
	t, size, files := &l.sound.tracks[l.heard], int64(0), 0
	for i, x := range l.sound.shots {
		if !l.sounds(i, n, from, to) {
			continue
		}
		base, err := l.base(ctx, f, x.life)
		if err != nil {
			return err
		}
		strands := own
		if strands == nil || l.sound != l.pictures || i != n {
			if strands, err = l.sound.read(ctx, f, i, base+x.at); err != nil {
				return err
			}
		}
		size, files = size+weigh(strands[l.heard:][:1]), files+1
		if size > WholeFile || files > maxSegmentFiles || len(all.samples) > maxSegmentSamples {
			return broken("the playlist of its sound goes on for long behind that of the pictures")
		}
		s := strands[l.heard]
		s.at -= rtp.Ticks(base, t.Rate)
		all.join(s)
	}
	all.between(rtp.Ticks(from, t.Rate), rtp.Ticks(to, t.Rate))
	t.fill(&all, l.pictures.shots[n].at, l.pictures.ends(n), late)
	all.give(c, number)
	return nil
}

// sounds reports whether a shot may have sound of a segment, which is heard from one time up to another.
func (l *list) sounds(i, segment int, from, to time.Duration) bool {
	if l.sound == l.pictures {
		return i == segment || i == segment+1
	}
	return l.sound.shots[i].at < to+late && l.sound.ends(i) > from-late
}

// fill has silence where a piece of the film lacks more sound than may come with the next one: players would stand still.
func (t *track) fill(s *strand, from, to, more time.Duration) {
	t.quiet.fill(s, rtp.Ticks(from, t.Rate), rtp.Ticks(to, t.Rate), rtp.Ticks(more, t.Rate))
}

// begins is when the first picture of a shot is shown, or its sound is heard, by its clock.
func (s *strip) begins(strands []strand) time.Duration {
	for i, x := range strands {
		if len(x.samples) > 0 {
			return rtp.Duration(x.at+int64(x.samples[0].shift), s.tracks[i].Rate)
		}
	}
	return 0
}

// decodes is when the first sample of a shot is decoded, by its clock.
func (s *strip) decodes(strands []strand) time.Duration {
	at := time.Duration(math.MaxInt64)
	for i, x := range strands {
		if len(x.samples) > 0 {
			at = min(at, rtp.Duration(x.at, s.tracks[i].Rate))
		}
	}
	return at
}

// ends is when a shot does.
func (s *strip) ends(n int) time.Duration {
	if n+1 < len(s.shots) {
		return s.shots[n+1].at
	}
	return s.end
}

// move has all shots later.
func (s *strip) move(by time.Duration) {
	for i := range s.shots {
		s.shots[i].at += by
	}
	s.end += by
}

// stretch has the last shot begin so much later, and those before by their share: a playlist may round each length.
func (s *strip) stretch(by time.Duration) {
	first, last := s.shots[0].at, s.shots[len(s.shots)-1].at
	if last == first {
		return // the playlist says no lengths
	}
	share := float64(by) / float64(last-first)
	for i := range s.shots {
		s.shots[i].at += time.Duration(share * float64(s.shots[i].at-first))
	}
	s.end += by
}
