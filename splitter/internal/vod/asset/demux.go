package asset

import (
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/mpegts"
)

// tsDemuxer is the demuxer of MPEG-TS and of packed audio.
type tsDemuxer struct {
	read            func(near int64, pieces ...[]byte) ([]mpegts.ElementaryStream, error)
	tracks          []track
	streams         []mpegts.ElementaryStream // the codec of each track, without frames
	hasUnusedTracks bool
}

// newTSDemuxer selects the first supported video and audio streams, preferring AAC and Opus.
func newTSDemuxer(
	read func(int64, ...[]byte) ([]mpegts.ElementaryStream, error), chunks ...[]byte,
) (*tsDemuxer, error) {
	d := &tsDemuxer{read: read}
	all, err := read(0, chunks...)
	if err != nil {
		return nil, malformed("%v", err)
	}
	slices.SortStableFunc(all, func(a, b mpegts.ElementaryStream) int {
		return broadcastAudioRank(&a) - broadcastAudioRank(&b)
	})
	for _, x := range all {
		if n := len(d.tracks); n > 0 && (x.Sound == nil || d.tracks[n-1].Width == 0) {
			d.hasUnusedTracks = true
			continue
		}
		t, err := tsTrack(&x)
		if err != nil {
			return nil, err
		}
		x.Frames = nil
		d.tracks, d.streams = append(d.tracks, t), append(d.streams, x)
	}
	return d, nil
}

// broadcastAudioRank returns 1 for MPEG audio and AC-3, which many players lack, and 0 otherwise.
func broadcastAudioRank(x *mpegts.ElementaryStream) int {
	if x.Sound == nil || x.Sound.Voice == frames.AAC || x.Sound.Voice == frames.Opus {
		return 0
	}
	return 1
}

// demux implements demuxer.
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

// frames returns the frames of each selected track. There may be none.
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

// isSameCodec reports whether one decoder can continue from stream a to stream b.
func isSameCodec(a, b *mpegts.ElementaryStream) bool {
	if a.Sound == nil || b.Sound == nil {
		return a.Sound == b.Sound && a.Codec == b.Codec
	}
	return a.Sound.Voice == b.Sound.Voice && a.Rate == b.Rate
}
