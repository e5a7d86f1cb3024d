package asset

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mp4"
	"weir/splitter/mpegts"
)

// maxHead is how much of a recording may come before its first key frame, in bytes.
const maxHead = 16 << 20

// recorded opens a transport stream in one file, by its beginning and its end.
func (f *Asset) recorded(s *scanner, g grid) error {
	r := &recording{grid: g, size: s.size(), jumps: []jump{{}}}
	first, err := r.open(s)
	if err != nil {
		return err
	}
	last, err := r.last(s)
	if err == nil {
		usual := float64(len(s.data)) / float64(max(first.end()-first.at, 1)) * float64(r.tracks[0].Rate) / 90000 // bytes in a tick
		last, err = r.survey(s.ctx, s.file, last, usual)
	}
	if err != nil {
		return err
	}
	r.divide(last)
	f.tracks = r.tracks
	var all []mp4.TrackInfo
	for _, t := range f.tracks {
		all = append(all, t.TrackInfo)
	}
	f.Head = mp4.NewInitSegment(all)
	for n := range r.count {
		x := Segment{Begins: r.lag + time.Duration(n)*r.every, Lasts: r.every}
		if n+1 == r.count {
			x.Lasts = last + r.lag - x.Begins
		}
		x.Size = int64(float64(r.size) * x.Lasts.Seconds() / last.Seconds())
		f.Segments = append(f.Segments, x)
	}
	f.Loop = last + time.Millisecond // for what is rounded
	if f.tracks[0].Width > 0 {
		f.Rate = first.rate(f.tracks[0].Rate)
	}
	var sound string
	if r.spare {
		sound = f.Head.Codecs
	}
	f.Version = version(r.size, s.data[:min(len(s.data), 64<<10)], []byte(sound))
	f.media, f.Weight = r, int64(len(f.Segments)*48+len(r.tables)+maxMarks*16)
	return nil
}

// open reads the tables and the first key frame, with which the film begins.
func (r *recording) open(s *scanner) (*strand, error) {
	head, err := s.data, error(nil)
	for {
		ts, have := r.bare(head), int64(len(head))
		r.tables = slices.Clone(mpegts.PSIPackets(ts))
		r.stream, err = openStream(mpegts.Read, ts)
		most := have >= r.size || have >= maxHead
		if err == nil && (most || have > glance || slices.ContainsFunc(r.tracks, track.heard) || !mpegts.HasAudio(ts)) {
			break
		}
		if wrong := FormatError(""); err != nil && (most || !errors.As(err, &wrong)) {
			return nil, err
		}
		if head, err = s.file.Range(s.ctx, 0, min(4*have, r.size)); err != nil {
			return nil, err
		}
	}
	all, err := r.stream.frames(0, r.bare(head))
	if err != nil {
		return nil, err
	}
	frames := &all[0].Frames
	key := slices.IndexFunc(*frames, func(x mpegts.Frame) bool { return x.Key })
	if key < 0 {
		return nil, broken("the pictures have no key frame to begin with")
	}
	*frames = (*frames)[key:]
	first, rate := (*frames)[0], int64(all[0].Rate)
	r.begun, r.lag = first.Decoded*90000/rate, rtp.Duration(first.Shown-first.Decoded, all[0].Rate)
	begins := strandOf(&all[0], hole*time.Second)
	return &begins, nil
}

// last reads the end of the file, and returns when the film ends if the clock has not jumped. Some recorders make a file larger than what
// they write.
func (r *recording) last(s *scanner) (time.Duration, error) {
	r.route.marks = []mark{{0, 0}, {r.size, halfRound}}
	for size := int64(glance); ; size *= 4 {
		p := piece{from: max(0, r.size-size), to: r.size}
		if err := p.read(s.ctx, s.file); err != nil {
			return 0, err
		}
		written := bytes.TrimRight(p.data, "\x00")
		all, err := r.parse(written)
		if err != nil {
			return 0, err
		}
		if len(all[0].Frames) > 0 {
			r.date(all, p.from, p.to)
			r.size = p.from + int64(len(written))
			return r.ends(all), nil
		}
		if p.from == 0 || size >= mostEmpty {
			return 0, broken("there is nothing to play in its last %d bytes", size)
		}
	}
}

// mostEmpty is how much at the end of a file may have nothing to play, in bytes.
const mostEmpty = 64 << 20

// ends is when the last frame has been decoded, of all tracks.
func (r *recording) ends(all []mpegts.ElementaryStream) (end time.Duration) {
	for i := range all {
		s := strandOf(&all[i], hole*time.Second)
		end = max(end, rtp.Duration(s.end(), r.tracks[i].Rate))
	}
	return end
}

// halfRound is when half of all times have passed that the clock has. A film may last twice as long.
const halfRound = 1 << 32 / 90000 * time.Second

// divide says how long segments are. Those of a high rate are shorter, for the sake of memory.
func (r *recording) divide(lasts time.Duration) {
	const usual, room = 8 * time.Second, 24 << 20
	for r.every = usual; r.every > usual/4 && float64(r.size)/lasts.Seconds()*r.every.Seconds() > room; {
		r.every /= 2
	}
	r.count = max(1, int((lasts+r.every/2)/r.every))
}
