package hls

import (
	"context"
	"slices"
	"time"

	"weir/proxy"
)

// hls.js 1.7 considers a complete segment loaded once its buffer reaches to 0.2 s before the end. If it learns of a
// short last part and of the segment's end together, while it still parses the part before, it never loads the last
// one. It then loads nothing until that part has left the playlist, and stalls for over 4 s.
//
// With regular GOPs, shouldEndFirstPart avoids such a part. A scene cut or a change of the encoder cannot be foreseen,
// so blocking reloads get the short part as they would get a full one: first in a segment that is still open, and a
// part target later with the segment's end. Other playlists and the MPD list the segment at once.

// A shortCut is the end of a segment whose last part is short.
type shortCut struct {
	before *playlistSnapshot // has all parts of that segment, which is still open
	due    time.Time         // from when blocking reloads get its end
}

// newShortCut returns the shortCut for a snapshot whose last complete segment has just ended, or nil.
func (m *Muxer) newShortCut(s *playlistSnapshot) *shortCut {
	mayGoOn := !s.ended && !s.isPaused
	if !mayGoOn || s.listed < 2 {
		return nil
	}
	g := s.lastComplete()
	isInherited := g.tag != m.tag // the preload hint would misname the next part
	if isInherited || g.parts[len(g.parts)-1].duration >= m.fullPart() {
		return nil
	}
	before := *s
	before.segments = s.segments[:len(s.segments)-1]
	before.listed--
	before.low = &playlistCache{}
	isNew := func(r rendition) bool { return !before.lastComplete().has(r) } // it would have no playlist
	if slices.ContainsFunc(s.renditions(), isNew) {
		return nil
	}
	return &shortCut{before: &before, due: time.Now().Add(m.continuity.Part)}
}

// crossShortCut returns the snapshot for a blocking reload of a part that s has, or has passed.
func (m *Muxer) crossShortCut(
	ctx context.Context, s *playlistSnapshot, number int64, part int,
) (*playlistSnapshot, error) {
	c := s.shortCut
	switch {
	case c == nil || c.before.open().number != number:
		return s, nil
	case time.Since(c.due) > m.continuity.Part: // a player that is this late must not fall further behind
		return s, nil
	case part < len(c.before.open().parts):
		return c.before, nil
	case !proxy.Sleep(ctx, time.Until(c.due)):
		return nil, ErrTimeout
	}
	return m.waitReady(ctx)
}
