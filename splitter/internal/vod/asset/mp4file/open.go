// Package mp4file indexes MP4 files. One may have its moov box first or last, 64-bit offsets, edit lists, B-frames and
// a variable frame rate. It may be fragmented if it has an index of its fragments, or is small.
package mp4file

import (
	"fmt"
	"slices"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/vod/asset/index"
)

// maxMoovSize is in bytes, and enough for more than a day of video.
const maxMoovSize = 256 << 20

// Open indexes a progressive or fragmented MP4.
func Open(a *index.Builder, from *index.Source) error {
	s := &boxScanner{Source: from}
	m, moov, err := s.readMovie()
	if err != nil {
		return err
	}
	selected, err := selectTracks(a, m)
	if a.Tracks == nil {
		selected = selectForeignLead(a, m)
	}
	if selected == nil {
		return err
	}
	var audio string
	if slices.ContainsFunc(m.Traks, hasRareAudio) {
		audio = a.Head.Codecs
	}
	a.Version, a.Plays = index.VersionHash(s.Size(), moov, a.Tracks[0].Matrix, []byte(audio)), true
	moovEnd, hasFragments := s.next, m.IsFragmented
	if hasFragments && hasMoovSamples(selected) { // the moov box has the first samples, or all
		if hasFragments, err = s.has("moof"); err != nil {
			return err
		}
	}
	if hasFragments {
		return openFragmented(a, s, moovEnd, m, selected)
	}
	return openProgressive(a, s, m, selected)
}

// readMovie advances past the next moov box, and returns it both parsed and raw.
func (s *boxScanner) readMovie() (m *bmff.Movie, moov []byte, err error) {
	hasFragment := false
	for p := (boxLocation{}); p.typ != "moov"; {
		if p, err = s.nextBox(); err != nil && hasFragment && s.isDamaged {
			return nil, nil, index.Malformed("the file has fragments but no moov box; it needs its init segment")
		} else if err != nil {
			return nil, nil, err
		} else if p.typ == "moov" {
			moov, err = s.readBox(p, maxMoovSize)
		}
		hasFragment = hasFragment || p.typ == "moof"
	}
	if err != nil {
		return nil, nil, err
	}
	if m, err = bmff.ReadMovie(moov); err != nil {
		return nil, nil, index.Malformed("%v", err)
	}
	return m, moov, nil
}

// A boxLocation is the type of a box and its position in the file.
type boxLocation struct {
	typ          string
	offset, size int64
}

func (b boxLocation) end() int64 { return b.offset + b.size }

// A boxScanner iterates over the top-level boxes of a file.
type boxScanner struct {
	*index.Source
	next      int64 // offset of the next box
	isDamaged bool  // nextBox has failed because of the file's content
}

// has reports whether the rest of the file has a top-level box of type typ, and advances past that box. It ignores
// garbage at the end of the file.
func (s *boxScanner) has(typ string) (bool, error) {
	for s.next < s.Size() {
		if p, err := s.nextBox(); s.isDamaged {
			break
		} else if err != nil || p.typ == typ {
			return err == nil, err
		}
	}
	return false, nil
}

// nextBox returns the position of the next box, and advances past it.
func (s *boxScanner) nextBox() (p boxLocation, err error) {
	head, err := s.Peek(s.next, 16)
	if s.isDamaged = false; err != nil {
		return p, err
	}
	p, err = parseBoxRange(head, s.next, s.File.Size())
	if s.isDamaged = err != nil; err == nil {
		s.next = p.end()
	}
	return p, err
}

// parseBoxRange parses the header of the box at an offset in a file of the given size.
func parseBoxRange(head []byte, offset, size int64) (p boxLocation, err error) {
	if p.offset = offset; len(head) >= 8 {
		p.typ, p.size, _ = bmff.ParseHeader(head, size-offset)
	}
	isBox := p.size >= 8 && p.end() > offset
	isKnown := bmff.IsFirstBoxType(p.typ)
	switch {
	case size == 0:
		return p, index.Malformed("the file is empty")
	case offset == size:
		return p, index.Malformed("the file has no moov box: it is not an MP4, or is incomplete")
	case offset == 0 && !(isBox && (isKnown || bmff.IsBoxType(p.typ) && p.end() < size)):
		return p, index.Malformed("the file is not MP4, Matroska, MPEG-TS or an HLS playlist")
	case len(head) < 8:
		return p, index.Truncated(offset+8, size)
	case !isBox:
		return p, index.Malformed("the file is corrupt: there is no MP4 box at offset %d", offset)
	case p.end() > size:
		return p, index.Truncated(p.end(), size)
	}
	return p, nil
}

// readBox returns the bytes of a box of up to limit bytes. It reads only the part that is not buffered.
func (s *boxScanner) readBox(p boxLocation, limit int64) ([]byte, error) {
	if p.size > limit {
		return nil, index.Malformed("the %s box has %d bytes; the limit is %d", p.typ, p.size, limit)
	}
	if _, err := s.Peek(p.offset, 8); err != nil {
		return nil, err
	}
	b := s.Data[p.offset-s.From:][:min(p.size, int64(len(s.Data))-(p.offset-s.From))]
	if have := s.Data[p.offset-s.From:]; int64(len(have)) < p.size {
		to := p.end()
		if p.typ == "moov" {
			to += captionPeekSize
		}
		rest, err := s.File.Range(s.Ctx, p.offset+int64(len(have)), to)
		if err != nil {
			return nil, fmt.Errorf("read a box: %w", err)
		}
		n := min(int64(len(rest)), p.size-int64(len(have)))
		b, s.HasCaptionSEI = slices.Concat(have, rest[:n]), s.HasCaptionSEI || index.HasCaptionSEI(rest[n:])
	}
	if int64(len(b)) != p.size {
		return nil, index.Truncated(p.end(), p.offset+int64(len(b)))
	}
	return b, nil
}

// captionPeekSize is the number of bytes that are read with a large moov box, to see the start of the first frame.
const captionPeekSize = 128 << 10

// ParseInitSegment returns the tracks in a fragmented MP4 init segment, and a demuxer for its media segments.
func ParseInitSegment(p *index.FileRange) ([]index.Track, index.Demuxer, error) {
	m, _, err := newBoxScanner(p).readMovie()
	if err != nil {
		return nil, nil, err
	}
	f := index.NewBuilder()
	selected, err := selectTracks(f, m)
	if err != nil {
		return nil, nil, err
	}
	for i, e := range selected {
		f.Tracks[i].DTSOffset = e.Delay - e.MediaTime
	}
	return f.Tracks, newFragmentReader(m, f.Tracks), nil
}

func newBoxScanner(p *index.FileRange) *boxScanner {
	return &boxScanner{Source: &index.Source{File: p, Data: p.Data, From: p.From}, next: p.From}
}
