package asset

import (
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/mpegts"
)

// A stream is pieces of transport stream, or of sound alone.
type stream struct {
	read   func(near int64, pieces ...[]byte) ([]mpegts.ElementaryStream, error)
	tracks []track
	kinds  []mpegts.ElementaryStream // without frames, by track
	spare  bool                      // there are more
}

// openStream takes the first track of pictures and the first one of sound that players know, AAC and Opus before others.
func openStream(read func(int64, ...[]byte) ([]mpegts.ElementaryStream, error), pieces ...[]byte) (*stream, error) {
	m := &stream{read: read}
	all, err := read(0, pieces...)
	if err != nil {
		return nil, broken("%v", err)
	}
	slices.SortStableFunc(all, func(a, b mpegts.ElementaryStream) int { return seldom(&a) - seldom(&b) })
	for _, x := range all {
		if n := len(m.tracks); n > 0 && (x.Sound == nil || m.tracks[n-1].Width == 0) {
			m.spare = true
			continue
		}
		t, err := declared(&x)
		if err != nil {
			return nil, err
		}
		x.Frames = nil
		m.tracks, m.kinds = append(m.tracks, t), append(m.kinds, x)
	}
	return m, nil
}

// seldom is 1 for sound that many players do not know: that of broadcasts.
func seldom(x *mpegts.ElementaryStream) int {
	if x.Sound == nil || x.Sound.Voice == frames.AAC || x.Sound.Voice == frames.Opus {
		return 0
	}
	return 1
}

// strands implements container.
func (m *stream) strands(p *piece, near time.Duration) ([]strand, error) {
	found, err := m.frames(near, p.data)
	if err != nil {
		return nil, err
	}
	all, size := make([]strand, len(found)), 0
	for i := range found {
		all[i] = strandOf(&found[i], hole*time.Second)
		size += len(found[i].Frames)
	}
	if size == 0 {
		return nil, broken("%v", mpegts.ErrNoSupportedTracks)
	}
	return all, nil
}

// frames are those of each track. There may be none.
func (m *stream) frames(near time.Duration, pieces ...[]byte) ([]mpegts.ElementaryStream, error) {
	found, err := m.read(rtp.Ticks(near, 90000), pieces...)
	if err != nil && !errors.Is(err, mpegts.ErrNoSupportedTracks) {
		return nil, broken("%v", err)
	}
	all := make([]mpegts.ElementaryStream, len(m.kinds))
	for i, kind := range m.kinds {
		for _, x := range found {
			if alike(&x, &kind) {
				all[i] = x
			}
		}
	}
	return all, nil
}

// alike reports whether players of a track can go on with another one.
func alike(a, b *mpegts.ElementaryStream) bool {
	if a.Sound == nil || b.Sound == nil {
		return a.Sound == b.Sound && a.Codec == b.Codec
	}
	return a.Sound.Voice == b.Sound.Voice && a.Rate == b.Rate
}
