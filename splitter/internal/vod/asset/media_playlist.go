package asset

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/playlist"
	"weir/splitter/mpegts"
)

// A strip is what one playlist names: shots that follow each other.
type strip struct {
	uri    string // of the playlist, as the film's file has it; "": it is that file
	shots  []shot
	end    time.Duration    // of the last shot
	lives  []int            // the shots with which the clock begins anew
	heads  []playlist.Range // what shots begin with, each once
	holds  []container      // by heads; one if there are none
	tracks []track
}

// maxHeads is how many headers the segments of a playlist have at most: all are read first.
const maxHeads = 32

// A shot is the file of a segment, or the part of a file that has it.
type shot struct {
	playlist.Range
	at   time.Duration // when it begins, in the time of the film
	life int
	head int // of strip.heads
}

// A container has samples in shots.
type container interface {
	// strands are those of each track, with times as its edit list has them. near is about when the shot begins, by its own clock; 0: that
	// is not known.
	strands(p *piece, near time.Duration) ([]strand, error)
}

// newStrip takes a playlist over that has an end, and nothing that is missing or locked.
func newStrip(uri string, h *playlist.HLS) (*strip, error) {
	s := &strip{uri: uri, lives: []int{0}}
	switch {
	case len(h.Segments) == 0:
		return nil, broken("the playlist has no segments")
	case len(h.Segments) > maxSegments:
		return nil, broken("the playlist has %d segments; the limit is %d", len(h.Segments), maxSegments)
	case !h.Stored:
		return nil, broken("the playlist has no end (EXT-X-ENDLIST): it is that of a live stream")
	}
	for i, x := range h.Segments {
		switch {
		case len(x.Locks)+len(x.InitLocks) > 0:
			return nil, broken("its segments are encrypted (%.100s)", append(x.Locks, x.InitLocks...)[0].Method)
		case x.Gap:
			return nil, broken("the playlist says that %s is missing", DisplayName(x.URI))
		case (x.Init < 0) != (h.Segments[0].Init < 0):
			return nil, broken("some of its segments have a header (EXT-X-MAP), and others have none")
		}
		if x.Break && i > 0 {
			s.lives = append(s.lives, i)
		}
		s.shots = append(s.shots, shot{x.Range, s.end, len(s.lives) - 1, s.head(h, x.Init)})
		if s.end += x.Length; s.end > maxDuration {
			return nil, errTooLong
		}
		if len(s.heads) > maxHeads {
			return nil, broken("its segments have more than %d headers (EXT-X-MAP)", maxHeads)
		}
	}
	if s.end == 0 {
		return nil, broken("the playlist does not say how long its segments are")
	}
	return s, nil
}

// head notes what a segment begins with, and returns which of heads that is.
func (s *strip) head(h *playlist.HLS, init int) int {
	if init < 0 {
		return 0
	}
	i := slices.Index(s.heads, h.Inits[init])
	if i < 0 {
		i, s.heads = len(s.heads), append(s.heads, h.Inits[init])
	}
	return i
}

// open reads the first shot, and the headers of all. It returns what that shot has.
func (s *strip) open(ctx context.Context, root File) ([]strand, error) {
	p, err := s.fetch(ctx, root, s.shots[0].Range)
	if err != nil {
		return nil, err
	}
	for _, r := range s.heads {
		if err := s.begin(ctx, root, r); err != nil {
			return nil, err
		}
	}
	if s.heads == nil {
		read := mpegts.Read
		if p.data[0] != 0x47 {
			read = mpegts.ReadPackedAudio
		}
		m, err := openStream(read, p.data)
		if err != nil {
			return nil, about(s.shots[0].URI, err)
		}
		s.tracks, s.holds = m.tracks, []container{m}
	}
	return s.take(p, 0, 0)
}

// begin reads a header. Players know the first one only: others must say the same of the tracks.
func (s *strip) begin(ctx context.Context, root File, r playlist.Range) error {
	h, err := s.fetch(ctx, root, r)
	if err != nil {
		return err
	}
	tracks, holds, err := openFragments(h)
	if err != nil {
		return about(r.URI, err)
	}
	if s.tracks == nil {
		s.tracks = tracks
	}
	if !slices.EqualFunc(s.tracks, tracks, track.like) {
		return broken("%s and %s (EXT-X-MAP) have other codecs or sizes", DisplayName(s.heads[0].URI), DisplayName(r.URI))
	}
	s.holds = append(s.holds, holds)
	return nil
}

// like reports whether a player of one track can go on with the other.
func (t track) like(o track) bool {
	return t.Codec == o.Codec && t.Rate == o.Rate && t.Width == o.Width && t.Height == o.Height && reflect.DeepEqual(t.needs, o.needs)
}

// read returns what a shot has. near is about when it begins, by its own clock; 0: that is not known.
func (s *strip) read(ctx context.Context, root File, n int, near time.Duration) ([]strand, error) {
	p, err := s.fetch(ctx, root, s.shots[n].Range)
	if err != nil {
		return nil, err
	}
	return s.take(p, n, near)
}

func (s *strip) take(p *piece, n int, near time.Duration) ([]strand, error) {
	all, err := s.holds[s.shots[n].head].strands(p, near)
	return all, about(s.shots[n].URI, err)
}

// fetch reads a file that the playlist names, or a part of one.
func (s *strip) fetch(ctx context.Context, root File, r playlist.Range) (*piece, error) {
	f, err := beside(root, s.uri)
	if err == nil {
		f, err = beside(f, r.URI)
	}
	if err != nil {
		return nil, err
	}
	p := &piece{from: r.Offset, to: r.Offset + r.Size}
	if r.Size == 0 {
		p.from, p.to = 0, WholeFile
	}
	if p.from < 0 || p.to < p.from || p.to-p.from > WholeFile {
		return nil, broken("%s: a segment has %d bytes", DisplayName(r.URI), r.Size)
	}
	if p.data, err = f.Range(ctx, p.from, p.to); err != nil {
		return nil, err
	}
	have := p.from + int64(len(p.data))
	switch {
	case r.Size > 0 && have < p.to:
		return nil, about(r.URI, truncated(p.to, have))
	case r.Size == 0 && f.Size() > have:
		return nil, broken("%s: a segment has %d bytes", DisplayName(r.URI), f.Size())
	case len(p.data) == 0:
		return nil, broken("%s is empty", DisplayName(r.URI))
	}
	p.to = have
	return p, nil
}

// beside returns a file that a playlist names; "" is itself.
func beside(f File, uri string) (File, error) {
	if uri == "" {
		return f, nil
	}
	x, ok := f.(PlaylistFile)
	if !ok {
		return nil, broken("it is a playlist, and %s is out of reach", DisplayName(uri))
	}
	return x.Beside(uri)
}

// about says which file is broken.
func about(uri string, err error) error {
	if wrong := FormatError(""); uri != "" && errors.As(err, &wrong) {
		return broken("%s: %s", DisplayName(uri), wrong)
	}
	return err
}

// NameOf is the name of a file as everybody may read it: what else a URI has may be secret.
func DisplayName(uri string) string {
	at, _, _ := strings.Cut(uri, "?")
	return fmt.Sprintf("%.100s", at[strings.LastIndexByte(at, '/')+1:])
}

// openFragments reads the header of fragmented MP4.
func openFragments(header *piece) ([]track, container, error) {
	s := &scanner{file: header, data: header.data, from: header.from, next: header.from}
	at, err := s.find("moov")
	if err != nil {
		return nil, nil, err
	}
	moov, b, err := decodeBox[*box.MoovBox](s, at, maxHeader)
	if err != nil {
		return nil, nil, err
	}
	var f Asset
	entries, err := f.choose(moov, b)
	if err != nil {
		return nil, nil, err
	}
	for i, e := range entries {
		f.tracks[i].later = e.Delay - e.MediaTime
		f.tracks[i].quiet = quietOf(e.Mdia.Minf.Stbl.Stsd, int64(f.tracks[i].Rate))
	}
	return f.tracks, newFragments(moov, f.tracks), nil
}
