package hls

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/splitter/internal/format/manifest"
)

// A Response is a playlist, manifest or media file. Its body is the concatenation of Pieces.
type Response struct {
	Type   string
	Pieces [][]byte
	Keeps  time.Duration // how long caches may keep it; 0 means that they must revalidate
}

// Size returns the length of the body in bytes.
func (a *Response) Size() (n int) {
	for _, b := range a.Pieces {
		n += len(b)
	}
	return n
}

// Errors for bad requests. ErrDirectives means that _HLS_msn or _HLS_part is malformed or too far ahead. ErrNotFound
// means that the muxer has no file of that name.
var (
	ErrDirectives = errors.New("_HLS_msn or _HLS_part is invalid or too far ahead")
	ErrNotFound   = errors.New("no such segment or part")
)

// Index returns the multivariant playlist, which points to the media playlist called name. It waits until the muxer has
// a first segment.
func (m *Muxer) Index(ctx context.Context, name string) (*Response, error) {
	s, err := m.waitReady(ctx)
	if err != nil {
		return nil, err
	}
	return &Response{Type: manifest.PlaylistType, Pieces: [][]byte{m.renderMultivariant(s, name)}}, nil
}

// Get returns a media playlist, or a file that one lists. It blocks for a playlist with delivery directives in query,
// and for the part in the preload hint.
func (m *Muxer) Get(ctx context.Context, name string, query url.Values) (*Response, error) {
	s, err := m.waitReady(ctx)
	if err != nil {
		return nil, err
	}
	switch name {
	case StandardPlaylist:
		return &Response{Type: manifest.PlaylistType, Pieces: [][]byte{s.plain}}, nil
	case LowLatencyPlaylist:
		return m.blockingReload(ctx, s, query)
	}
	kind, number := m.parseFileName(name)
	if kind == "part" && number == s.partCount() { // the preload hint
		if s, err = m.wait(ctx, m.blockTimeout(),
			func(s *playlistSnapshot) bool { return s.partCount() > number }); err != nil {
			return nil, err
		}
	}
	if a := m.file(s, kind, number); a != nil {
		return a, nil
	}
	return nil, ErrNotFound
}

// parseFileName splits the name of one of this muxer's files. kind is "" for any other name.
func (m *Muxer) parseFileName(name string) (kind string, number int64) {
	rest, ours := strings.CutPrefix(name, Prefix+m.id+"_")
	rest, _, _ = strings.Cut(rest, ".")
	kind = strings.TrimRight(rest, "0123456789")
	number, err := strconv.ParseInt(rest[len(kind):], 10, 64)
	if !ours || err != nil {
		return "", 0
	}
	return kind, number
}

// blockingReload returns the low-latency playlist once it contains the part that query names, or a later one
// (rfc8216bis §6.2.5.2).
func (m *Muxer) blockingReload(ctx context.Context, s *playlistSnapshot, query url.Values) (*Response, error) {
	a := &Response{Type: manifest.PlaylistType}
	segment, partIndex := query.Get("_HLS_msn"), query.Get("_HLS_part")
	if segment != "" || partIndex != "" {
		number, err := strconv.ParseInt(segment, 10, 64)
		if err != nil || number < 0 {
			return nil, ErrDirectives
		}
		at, err := strconv.Atoi(partIndex)
		if partIndex != "" && (err != nil || at < 0) {
			return nil, ErrDirectives
		}
		last, lastPart := s.newest()
		if number > last+2 || number == last && at > lastPart+m.maxPartsAhead() {
			return nil, ErrDirectives
		}
		s, err = m.wait(ctx, m.blockTimeout(), func(s *playlistSnapshot) bool {
			last, lastPart := s.newest()
			return last > number || last == number && lastPart >= at
		})
		if err != nil {
			return nil, err
		}
		a.Keeps = 2 * m.blockTimeout()
	}
	a.Pieces = [][]byte{s.low}
	return a, nil
}

// maxPartsAhead returns how many parts beyond the newest a blocking request may name: three seconds' worth, and at
// least three.
func (m *Muxer) maxPartsAhead() int { return max(3, int(3*time.Second/m.continuity.Part)) }

// blockTimeout returns how long a blocking request waits.
func (m *Muxer) blockTimeout() time.Duration { return 3 * m.TargetDuration() }

// TargetDuration returns the playlists' EXT-X-TARGETDURATION. It may be called only after Index, Get or Segments has
// succeeded.
func (m *Muxer) TargetDuration() time.Duration {
	return time.Duration(m.continuity.Segment) * time.Second
}

// file returns the init segment, segment or part with the given number, or nil.
func (m *Muxer) file(s *playlistSnapshot, kind string, number int64) *Response {
	a := &Response{Type: "video/mp4", Keeps: 2 * m.blockTimeout()}
	switch kind {
	case "init":
		a.Pieces = s.init(number)
	case "seg":
		if a.Pieces = s.segment(number); isPacked(s.segments[0].init) {
			a.Type = "audio/mpeg"
		}
	case "part":
		a.Pieces = s.part(number)
	}
	if a.Pieces == nil {
		return nil
	}
	return a
}

func (s *playlistSnapshot) init(number int64) [][]byte {
	for i := range s.segments {
		if int64(s.segments[i].initNumber) == number {
			return [][]byte{s.segments[i].init.Bytes}
		}
	}
	return nil
}

// segment returns the buffers of a complete segment, or nil.
func (s *playlistSnapshot) segment(number int64) [][]byte {
	i := number - s.segments[0].number
	if i < 0 || i >= int64(len(s.segments)-1) {
		return nil
	}
	g := &s.segments[i]
	if isPacked(g.init) {
		return [][]byte{g.pack()}
	}
	return g.media()
}

// partCount returns the number of parts so far, which is also the number of the next part.
func (s *playlistSnapshot) partCount() int64 {
	for i := len(s.segments) - 1; i >= 0; i-- {
		if ps := s.segments[i].parts; len(ps) > 0 {
			return int64(ps[len(ps)-1].number) + 1
		}
	}
	return 0
}

func (s *playlistSnapshot) part(number int64) [][]byte {
	for i := range s.segments {
		ps := s.segments[i].parts
		if len(ps) > 0 && number >= int64(ps[0].number) && number <= int64(ps[len(ps)-1].number) {
			return [][]byte{ps[number-int64(ps[0].number)].bytes}
		}
	}
	return nil
}
