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
type tsDemuxer struct {
	read            func(near int64, pieces ...[]byte) ([]mpegts.ElementaryStream, error)
	tracks          []track
	streams         []mpegts.ElementaryStream // without frames, by track
	hasUnusedTracks bool                      // there are more
}

// openStream takes the first track of pictures and the first one of sound that players know, AAC and Opus before others.
func newTSDemuxer(read func(int64, ...[]byte) ([]mpegts.ElementaryStream, error), pieces ...[]byte) (*tsDemuxer, error) {
	m := &tsDemuxer{read: read}
	all, err := read(0, pieces...)
	if err != nil {
		return nil, malformed("%v", err)
	}
	slices.SortStableFunc(all, func(a, b mpegts.ElementaryStream) int { return broadcastAudioRank(&a) - broadcastAudioRank(&b) })
	for _, x := range all {
		if n := len(m.tracks); n > 0 && (x.Sound == nil || m.tracks[n-1].Width == 0) {
			m.hasUnusedTracks = true
			continue
		}
		t, err := tsTrack(&x)
		if err != nil {
			return nil, err
		}
		x.Frames = nil
		m.tracks, m.streams = append(m.tracks, t), append(m.streams, x)
	}
	return m, nil
}

// seldom is 1 for sound that many players do not know: that of broadcasts.
func broadcastAudioRank(x *mpegts.ElementaryStream) int {
	if x.Sound == nil || x.Sound.Voice == frames.AAC || x.Sound.Voice == frames.Opus {
		return 0
	}
	return 1
}

// strands implements container.
func (d *tsDemuxer) demux(p *fileRange, near time.Duration) ([]sampleRun, error) {
	found, err := d.frames(near, p.data)
	if err != nil {
		return nil, err
	}
	all, size := make([]sampleRun, len(found)), 0
	for i := range found {
		all[i] = newSampleRun(&found[i], maxGapSeconds*time.Second)
		size += len(found[i].Frames)
	}
	if size == 0 {
		return nil, malformed("%v", mpegts.ErrNoSupportedTracks)
	}
	return all, nil
}

// frames are those of each track. There may be none.
func (d *tsDemuxer) frames(near time.Duration, pieces ...[]byte) ([]mpegts.ElementaryStream, error) {
	found, err := d.read(rtp.Ticks(near, 90000), pieces...)
	if err != nil && !errors.Is(err, mpegts.ErrNoSupportedTracks) {
		return nil, malformed("%v", err)
	}
	all := make([]mpegts.ElementaryStream, len(d.streams))
	for i, typ := range d.streams {
		for _, x := range found {
			if isSameCodec(&x, &typ) {
				all[i] = x
			}
		}
	}
	return all, nil
}

// alike reports whether players of a track can go on with another one.
func isSameCodec(a, b *mpegts.ElementaryStream) bool {
	if a.Sound == nil || b.Sound == nil {
		return a.Sound == b.Sound && a.Codec == b.Codec
	}
	return a.Sound.Voice == b.Sound.Voice && a.Rate == b.Rate
}
