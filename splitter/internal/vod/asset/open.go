package asset

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/Eyevinn/mp4ff/bits"
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/playlist"
)

const (
	glance    = 1 << 20   // bytes that are read to see what is there
	ending    = 8 << 20   // bytes: what is behind the media is read at once up to that
	maxHeader = 256 << 20 // bytes of a header: more than a day of film
)

// Open reads what a file says of itself. Of an MP4 that takes two ranges mostly: the beginning, and the header's rest or the header. Of
// a playlist with variants it is the first one.
func Open(ctx context.Context, f File) (*Asset, error) { return OpenVariant(ctx, f, 0) }

// OpenVariant is Open for one of Film.Variants.
func OpenVariant(ctx context.Context, f File, n int) (film *Asset, err error) {
	defer surprised(&err)
	s := scanner{ctx: ctx, file: f}
	head, err := s.peek(0, 2<<10)
	if err != nil {
		return nil, err
	}
	film = &Asset{Variants: 1}
	switch {
	case playlist.IsHLS(head):
		err = film.listed(&s, n)
	case n > 0:
		err = ErrNotFound
	case gridOf(head).size > 0:
		err = film.recorded(&s, gridOf(head))
	default:
		err = film.mp4(&s)
	}
	if err != nil {
		return nil, err
	}
	return film, nil
}

// mp4 reads the header of an MP4.
func (f *Asset) mp4(s *scanner) error {
	header, err := s.find("moov")
	if err != nil {
		return err
	}
	b, err := s.whole(header)
	if err != nil {
		return err
	}
	moov, err := movie(b, header.at)
	if err != nil {
		return err
	}
	entries, err := f.choose(moov, b)
	if err != nil {
		return err
	}
	var sound string
	if slices.ContainsFunc(moov.Traks, func(t *box.TrakBox) bool { return rare(t) > 0 }) {
		sound = f.Head.Codecs
	}
	f.Version, f.Plays = version(s.size(), b, f.tracks[0].Matrix, []byte(sound)), true
	fragments := moov.Mvex != nil
	if fragments && entries[0].samples() > 0 { // its first ones, or all
		if fragments, err = s.has("moof"); err != nil {
			return err
		}
	}
	if fragments {
		return f.fragmented(s, header, moov, entries)
	}
	return f.progressive(s.size(), moov, entries)
}

func movie(b []byte, at int64) (*box.MoovBox, error) {
	decoded, err := decode(lean(make([]byte, 0, len(b)), b), at)
	if err != nil {
		return nil, err
	}
	moov, ok := decoded.(*box.MoovBox)
	if !ok {
		return nil, broken("the header cannot be read")
	}
	return moov, nil
}

// version is a name for a film by its file's size and its header, which says where each sample is. More is what else makes its segments
// others than a cache may have.
func version(size int64, header []byte, more ...[]byte) string {
	h := fnv.New64a()
	for _, b := range append([][]byte{header}, more...) {
		h.Write(b) //nolint:errcheck // never fails
	}
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(size))) //nolint:errcheck // never fails
	return hex.EncodeToString(h.Sum(nil))
}

// surprised makes an error of what nobody has thought of: a file may say anything, and there are others to be played.
func surprised(err *error) {
	if p := recover(); p != nil {
		*err = broken("the file contradicts itself: %v", p)
	}
}

func decode(b []byte, at int64) (box.Box, error) {
	decoded, err := box.DecodeBoxSR(uint64(at), bits.NewFixedSliceReader(b))
	if err != nil {
		return nil, broken("the header cannot be read: %v", err)
	}
	return decoded, nil
}

// A place is where a box is.
type place struct {
	kind     string
	at, size int64
}

func (p place) end() int64 { return p.at + p.size }

// A scanner goes from box to box. It keeps what it has read last.
type scanner struct {
	ctx  context.Context
	file File
	from int64
	data []byte
	next int64 // box
}

// find goes on to a box of a kind.
func (s *scanner) find(kind string) (place, error) {
	for {
		p, err := s.box()
		if err != nil || p.kind == kind {
			return p, err
		}
	}
}

// has reports whether there is a box of a kind further on.
func (s *scanner) has(kind string) (bool, error) {
	for s.next < s.size() {
		if p, err := s.box(); err != nil || p.kind == kind {
			return err == nil, err
		}
	}
	return false, nil
}

// box is the next one.
func (s *scanner) box() (p place, err error) {
	head, err := s.peek(s.next, 16)
	if err != nil {
		return p, err
	}
	size := s.file.Size()
	switch {
	case size == 0:
		return p, broken("the file is empty")
	case s.next == size:
		return p, broken("there is no header (moov): this is no MP4, or only a part of one")
	case len(head) < 8 && s.next == 0:
		return p, broken("this is no MP4")
	case len(head) < 8:
		return p, truncated(s.next+8, size)
	}
	p = place{string(head[4:8]), s.next, int64(binary.BigEndian.Uint32(head))}
	switch {
	case p.size == 0:
		p.size = size - p.at
	case p.size == 1 && len(head) == 16:
		p.size = int64(binary.BigEndian.Uint64(head[8:]))
	}
	if p.size < 8 || p.end() < p.at || p.at == 0 && !slices.Contains(beginnings, p.kind) {
		return p, broken("this is no MP4")
	}
	if p.end() > size {
		return p, truncated(p.end(), size)
	}
	s.next = p.end()
	return p, nil
}

func truncated(want, have int64) error {
	return broken("the file is truncated: it has %d bytes, and should have %d or more", have, want)
}

// beginnings are the boxes that a file may have first.
var beginnings = []string{"ftyp", "moov", "mdat", "free", "skip", "wide", "styp", "pnot", "uuid", "sidx", "emsg", "prft", "moof"}

// peek returns n bytes, fewer at the end of the file.
func (s *scanner) peek(at, n int64) ([]byte, error) {
	if at < s.from || at+n > s.from+int64(len(s.data)) && s.from+int64(len(s.data)) < s.size() {
		to := at + glance
		if end := s.size(); at > 0 && end-at <= ending {
			to = end
		}
		b, err := s.file.Range(s.ctx, at, to)
		if err != nil {
			return nil, fmt.Errorf("read at %d: %w", at, err)
		}
		s.from, s.data = at, b
	}
	b := s.data[min(at-s.from, int64(len(s.data))):]
	return b[:min(n, int64(len(b)))], nil
}

// size is not known before something was read.
func (s *scanner) size() int64 {
	if s.data == nil {
		return 1
	}
	return s.file.Size()
}

// whole returns all of a box. What was read before is not read again.
func (s *scanner) whole(p place) ([]byte, error) {
	if p.size > maxHeader {
		return nil, broken("the header has %d bytes", p.size)
	}
	if _, err := s.peek(p.at, 8); err != nil {
		return nil, err
	}
	b := s.data[p.at-s.from:][:min(p.size, int64(len(s.data))-(p.at-s.from))]
	if have := s.data[p.at-s.from:]; int64(len(have)) < p.size {
		rest, err := s.file.Range(s.ctx, p.at+int64(len(have)), p.end())
		if err != nil {
			return nil, fmt.Errorf("read the header: %w", err)
		}
		b = append(append(make([]byte, 0, p.size), have...), rest...)
	}
	if int64(len(b)) != p.size {
		return nil, truncated(p.end(), p.at+int64(len(b)))
	}
	return b, nil
}
