package hlsfile

import (
	"context"
	"math"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/vod/asset/index"
)

// reader is the SegmentReader of an HLS playlist. Timestamps in the segments need not start at 0, and may
// restart after a discontinuity. The asset's timeline follows the EXTINF durations, corrected by the timestamps of the
// last segment.
type reader struct {
	video    *mediaPlaylist // defines the segments; may also, or only, contain audio
	startDTS time.Duration  // the source timestamp at the start of the asset

	// Audio may have other segment boundaries than video: it can have its own playlist, or be muxed later.
	audio      *mediaPlaylist // nil if the boundaries are the same
	audioIndex int            // index in audio.tracks
	audioTrack int            // index in Builder.Tracks
}

// ReadSegment implements index.SegmentReader.
func (r *reader) ReadSegment(ctx context.Context, f index.File, n int, tracks []int, sink index.SampleSink) error {
	at := r.video.segments[n]
	base, err := r.epochBase(ctx, f, at.epoch)
	if err != nil {
		return err
	}
	var runs []index.SampleRun
	for k, i := range tracks {
		if r.audio != nil && i == r.audioTrack {
			if err := r.readAudio(ctx, f, n, runs, k+1, sink); err != nil {
				return err
			}
			continue
		}
		if runs == nil {
			if runs, err = r.video.readForPlayback(ctx, f, n, base+at.start); err != nil {
				return err
			}
		}
		t, s := &r.video.tracks[i], runs[i]
		s.DTS -= rtp.Ticks(base, t.ClockRate)
		if s.DTS < 0 && i > 0 { // an alternate may start before the asset
			s.Clip(0, math.MaxInt64)
		}
		t.PadWithSilence(&s, at.start, r.video.segmentEnd(n), index.MaxAudioLag)
		s.Emit(sink, k+1)
	}
	return nil
}

// epochBase returns the offset to subtract from source timestamps to put them on the asset's timeline. The offset is
// constant within an epoch, which is a run of segments between discontinuities.
func (r *reader) epochBase(ctx context.Context, f index.File, epoch int) (time.Duration, error) {
	if epoch == 0 {
		return r.startDTS, nil
	}
	n := r.video.epochs[min(epoch, len(r.video.epochs)-1)]
	runs, err := r.video.read(ctx, f, n, 0)
	if err != nil {
		return 0, err
	}
	return index.FirstPTS(r.video.tracks, runs) - r.video.segments[n].start, nil
}

// readAudio passes the audio that plays during video segment n to sink. It is used when audio and video have different
// segment boundaries. videoRuns holds the samples of the video segment, if they were already read.
func (r *reader) readAudio(
	ctx context.Context, f index.File, n int, videoRuns []index.SampleRun, number int, sink index.SampleSink,
) error {
	from, to := time.Duration(0), time.Duration(math.MaxInt64/2)
	if n > 0 {
		from = r.video.segments[n].start
	}
	if n+1 < len(r.video.segments) {
		to = r.video.segments[n+1].start
	}
	var all index.SampleRun
	t, size, files := &r.audio.tracks[r.audioIndex], int64(0), 0
	for i, x := range r.audio.segments {
		if !r.mayHaveAudio(i, n, from, to) {
			continue
		}
		base, err := r.epochBase(ctx, f, x.epoch)
		if err != nil {
			return err
		}
		runs := videoRuns
		if runs == nil || r.audio != r.video || i != n {
			if runs, err = r.audio.readForPlayback(ctx, f, i, base+x.start); err != nil {
				return err
			}
		}
		size, files = size+index.DataSize(runs[r.audioIndex:][:1]), files+1
		if size > index.WholeFile || files > index.MaxSegmentFiles || len(all.Samples) > index.MaxSegmentSamples {
			return index.Malformed("the audio playlist is far longer than the video playlist")
		}
		s := runs[r.audioIndex]
		s.DTS -= rtp.Ticks(base, t.ClockRate)
		all.Extend(s)
	}
	all.Clip(rtp.Ticks(from, t.ClockRate), rtp.Ticks(to, t.ClockRate))
	t.PadWithSilence(&all, r.video.segments[n].start, r.video.segmentEnd(n), index.AudioTolerance)
	all.Emit(sink, number)
	return nil
}

// mayHaveAudio reports whether source segment i can contain audio for the video segment that plays in [from, to).
func (r *reader) mayHaveAudio(i, segment int, from, to time.Duration) bool {
	if r.audio == r.video {
		return i == segment || i == segment+1
	}
	return r.audio.segments[i].start < to+index.AudioTolerance && r.audio.segmentEnd(i) > from-index.AudioTolerance
}

// firstDTS returns the earliest source DTS of all tracks.
func (m *mediaPlaylist) firstDTS(runs []index.SampleRun) time.Duration {
	at := time.Duration(math.MaxInt64)
	for i, x := range runs {
		if len(x.Samples) > 0 {
			at = min(at, rtp.Duration(x.DTS, m.tracks[i].ClockRate))
		}
	}
	return at
}

// segmentEnd returns the end of segment n on the asset's timeline.
func (m *mediaPlaylist) segmentEnd(n int) time.Duration {
	if n+1 < len(m.segments) {
		return m.segments[n+1].start
	}
	return m.end
}

// shift adds the given duration to the start time of every segment in the playlist.
func (m *mediaPlaylist) shift(by time.Duration) {
	for i := range m.segments {
		m.segments[i].start += by
	}
	m.end += by
}

// stretch delays the start of the last segment by the given duration, and the earlier segments in proportion. This
// corrects the error that rounded EXTINF durations accumulate.
func (m *mediaPlaylist) stretch(by time.Duration) {
	first, last := m.segments[0].start, m.segments[len(m.segments)-1].start
	if last == first {
		return // the durations are all 0
	}
	share := float64(by) / float64(last-first)
	for i := range m.segments {
		m.segments[i].start += time.Duration(share * float64(m.segments[i].start-first))
	}
	m.end += by
}
