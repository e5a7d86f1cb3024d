package hls

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media/subtitle"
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
// a playlist.
func (m *Muxer) Index(ctx context.Context, name string) (*Response, error) {
	if _, err := m.waitReady(ctx); err != nil {
		return nil, err
	}
	text, err := multivariant([]*Muxer{m}, name)
	if err != nil {
		return nil, err
	}
	return &Response{Type: manifest.PlaylistType, Pieces: [][]byte{text}}, nil
}

// Get returns a media playlist, or a file that one lists. It blocks for a playlist with delivery directives in query,
// and for the part in the preload hint.
func (m *Muxer) Get(ctx context.Context, name string, query url.Values) (*Response, error) {
	s, err := m.waitReady(ctx)
	if err != nil {
		return nil, err
	}
	if k, ok := parsePlaylistName(name); ok {
		return m.getPlaylist(ctx, s, k, query)
	}
	f := m.parseFileName(name)
	if f.isJoined() {
		return m.joinedFile(ctx, s, f)
	}
	if isHint := f == (fileID{f.rendition, "part", s.partCount(), m.tag}); isHint {
		if s, err = m.wait(ctx, m.blockTimeout(),
			func(s *playlistSnapshot) bool { return s.partCount() > f.number }); err != nil {
			return nil, err
		}
	}
	audio := s.derivedAudio(f)
	if err := audio.Await(ctx); err != nil {
		return nil, err
	}
	if a := m.file(ctx, s, f); a != nil {
		a.Keeps = m.FileTTL(audio)
		return a, nil
	}
	return nil, ErrNotFound
}

// FinalPlaylist returns a media playlist of a sealed muxer, or of its ladder, for a stream that will not go on. It has
// EXT-X-ENDLIST, and no preload hint (rfc8216bis §4.4.5.3).
func (m *Muxer) FinalPlaylist(ctx context.Context, name string) (*Response, error) {
	if m.ladder != nil {
		m = memberWith(m.ladder.Members(), name)
	}
	k, ok := parsePlaylistName(name)
	if !ok || m == nil {
		return nil, ErrNotFound
	}
	s, err := m.waitReady(ctx)
	if err != nil {
		return nil, err
	}
	k.isFinal = true
	return m.getPlaylist(ctx, s, k, nil)
}

// parseFileName is the inverse of fileName. It returns the zero value for any other name.
func (m *Muxer) parseFileName(name string) (f fileID) {
	rest, ours := strings.CutPrefix(name, Prefix+m.id+"_")
	rest, _, _ = strings.Cut(rest, ".")
	if key, after, hasKey := strings.Cut(rest, "_"); hasKey {
		f.rendition, rest = rendition(key), after
	}
	rest, f.tag, _ = strings.Cut(rest, "-")
	f.kind = strings.TrimRight(rest, "0123456789")
	number, err := strconv.ParseInt(rest[len(f.kind):], 10, 64)
	if !ours || err != nil {
		return fileID{}
	}
	f.number = number
	return f
}

func (m *Muxer) getPlaylist(
	ctx context.Context, s *playlistSnapshot, k playlistKey, query url.Values,
) (_ *Response, err error) {
	k, _ = m.ownKey(k)
	if k.isLow && k.isJoined() {
		return nil, ErrNotFound
	}
	a := &Response{Type: manifest.PlaylistType}
	segment, partIndex := query.Get("_HLS_msn"), query.Get("_HLS_part")
	if k.isLow && (segment != "" || partIndex != "") {
		if s, err = m.blockingReload(ctx, s, segment, partIndex); err != nil {
			return nil, err
		}
		if len(s.open().parts) > 0 { // or else video.js repeats the URL, and must not get the same playlist
			a.Keeps = 2 * m.blockTimeout()
		}
	} else if k.isLow {
		s = m.forFirstLoad(s, k.rendition)
	}
	text := m.playlist(s, k)
	if text == nil {
		return nil, ErrNotFound
	}
	if number := s.open().number + 1; number > m.served.Load() && !s.ended {
		m.served.Store(number)
	}
	a.Pieces = [][]byte{text}
	return a, nil
}

// blockingReload returns a snapshot once it contains the part that the delivery directives name, or a later one
// (rfc8216bis §6.2.5.2).
func (m *Muxer) blockingReload(
	ctx context.Context, s *playlistSnapshot, segment, partIndex string,
) (*playlistSnapshot, error) {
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
		return last > number || (last == number && lastPart >= at)
	})
	if err != nil || partIndex == "" {
		return s, err
	}
	return m.crossShortCut(ctx, s, number, at)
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

// file returns an init segment, segment or part, or nil.
func (m *Muxer) file(ctx context.Context, s *playlistSnapshot, f fileID) *Response {
	for i := range s.segments {
		g := &s.segments[i]
		switch part := g.partIndex(f.number); {
		case !g.has(f.rendition):
		case f.kind == "init" && f.number == int64(g.initNumber):
			return g.initFile(f.rendition)
		case f == fileID{f.rendition, "seg", g.number, g.tag} && g != s.open():
			return m.segmentFile(ctx, g, f.rendition)
		case f.kind == "part" && part >= 0 && f.tag == g.parts[part].tag:
			return m.partFile(ctx, g, f.rendition, part)
		}
	}
	return nil
}

const mp4Type = "video/mp4"

func (g *segment) initFile(r rendition) *Response {
	switch init := g.initOf(r); {
	case init == nil:
		return nil
	case r == videoOnly:
		return &Response{Type: mp4Type, Pieces: [][]byte{init.Track(0).Bytes}}
	default:
		return &Response{Type: mp4Type, Pieces: [][]byte{init.Bytes}}
	}
}

func (m *Muxer) segmentFile(ctx context.Context, g *segment, r rendition) *Response {
	switch init := g.initOf(r); {
	case init == nil:
		return m.subtitleFile(ctx, r, g.start, g.start+g.duration, segmentCueDelay)
	case isPacked(init):
		return &Response{Type: "audio/mpeg", Pieces: [][]byte{g.pack(r)}}
	}
	return &Response{Type: mp4Type, Pieces: g.content(r)}
}

func (m *Muxer) partFile(ctx context.Context, g *segment, r rendition, part int) *Response {
	start := g.start
	for i := range part {
		start += g.parts[i].duration
	}
	if g.initOf(r) == nil {
		return m.subtitleFile(ctx, r, start, start+g.parts[part].duration, partCueDelay)
	}
	return &Response{Type: mp4Type, Pieces: g.partContent(r, part, start)}
}

func (m *Muxer) subtitleFile(ctx context.Context, r rendition, from, to, delay time.Duration) *Response {
	text := subtitle.AppendWebVTT(nil, m.awaitCues(ctx, string(r), from, to, delay), from, to)
	return &Response{Type: subtitle.WebVTTType, Pieces: [][]byte{text}}
}

// partIndex returns the index of the part with the given number, or -1.
func (g *segment) partIndex(number int64) int {
	if len(g.parts) == 0 || number < int64(g.parts[0].number) || number > int64(g.parts[len(g.parts)-1].number) {
		return -1
	}
	return int(number) - g.parts[0].number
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
