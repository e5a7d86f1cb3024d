package asset

import (
	"context"
	"math"
	"time"

	"weir/proxy/rtp"
)

// A list is the media of a film whose segments are files, as playlists of HLS name them. The clock of these need not begin at
// 0, and may begin anew. What the film's own says of a shot is its place by the playlist, corrected by what the last one says.
type hlsReader struct {
	video    *mediaPlaylist // whose shots are the segments; they may have sound, too, or nothing else
	startDTS time.Duration  // what the clock says when the film begins

	// Sound need not be cut where the pictures are: it may have a playlist of its own, or come later in the same shots.
	audio      *mediaPlaylist // nil: it is cut alike
	audioIndex int            // which track it is in that
	audioTrack int            // and which one of the film
}

// gather implements media.
func (r *hlsReader) readSegment(ctx context.Context, f File, n int, tracks []int, sink SampleSink) error {
	at := r.video.segments[n]
	base, err := r.epochBase(ctx, f, at.epoch)
	if err != nil {
		return err
	}
	var runs []sampleRun
	for k, i := range tracks {
		if r.audio != nil && i == r.audioTrack {
			if err := r.readAudio(ctx, f, n, runs, k+1, sink); err != nil {
				return err
			}
			continue
		}
		if runs == nil {
			if runs, err = r.video.read(ctx, f, n, base+at.start); err != nil {
				return err
			}
		}
		t, s := &r.video.tracks[i], runs[i]
		s.dts -= rtp.Ticks(base, t.Rate)
		t.padWithSilence(&s, at.start, r.video.segmentEnd(n), maxAudioLag)
		s.writeTo(sink, k+1)
	}
	return nil
}

// base is what the clock of a life says when the film begins, or would say if it had run then.
func (r *hlsReader) epochBase(ctx context.Context, f File, epoch int) (time.Duration, error) {
	if epoch == 0 {
		return r.startDTS, nil
	}
	n := r.video.epochs[min(epoch, len(r.video.epochs)-1)]
	runs, err := r.video.read(ctx, f, n, 0)
	if err != nil {
		return 0, err
	}
	return r.video.firstPTS(runs) - r.video.segments[n].start, nil
}

// late is by how much a shot of sound may begin earlier or later than its playlist says.
const audioTolerance = time.Second / 2

// hear gives the sound that belongs to a segment, out of shots that are cut elsewhere. own is what the segment's shot has, if
// that was read.
func (r *hlsReader) readAudio(ctx context.Context, f File, n int, videoRuns []sampleRun, number int, sink SampleSink) error {
	from, to := time.Duration(math.MinInt64/2), time.Duration(math.MaxInt64/2)
	if n > 0 {
		from = r.video.segments[n].start
	}
	if n+1 < len(r.video.segments) {
		to = r.video.segments[n+1].start
	}
	var all sampleRun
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
			if runs, err = r.audio.read(ctx, f, i, base+x.start); err != nil {
				return err
			}
		}
		size, files = size+dataSize(runs[r.audioIndex:][:1]), files+1
		if size > WholeFile || files > maxSegmentFiles || len(all.samples) > maxSegmentSamples {
			return malformed("the playlist of its sound goes on for long behind that of the pictures")
		}
		s := runs[r.audioIndex]
		s.dts -= rtp.Ticks(base, t.Rate)
		all.extend(s)
	}
	all.clip(rtp.Ticks(from, t.Rate), rtp.Ticks(to, t.Rate))
	t.padWithSilence(&all, r.video.segments[n].start, r.video.segmentEnd(n), audioTolerance)
	all.writeTo(sink, number)
	return nil
}

// sounds reports whether a shot may have sound of a segment, which is heard from one time up to another.
func (r *hlsReader) mayHaveAudio(i, segment int, from, to time.Duration) bool {
	if r.audio == r.video {
		return i == segment || i == segment+1
	}
	return r.audio.segments[i].start < to+audioTolerance && r.audio.segmentEnd(i) > from-audioTolerance
}

// fill has silence where a piece of the film lacks more sound than may come with the next one: players would stand still.
func (t *track) padWithSilence(s *sampleRun, from, to, more time.Duration) {
	t.silence.pad(s, rtp.Ticks(from, t.Rate), rtp.Ticks(to, t.Rate), rtp.Ticks(more, t.Rate))
}

// begins is when the first picture of a shot is shown, or its sound is heard, by its clock.
func (m *mediaPlaylist) firstPTS(runs []sampleRun) time.Duration {
	for i, x := range runs {
		if len(x.samples) > 0 {
			return rtp.Duration(x.dts+int64(x.samples[0].ptsOffset), m.tracks[i].Rate)
		}
	}
	return 0
}

// decodes is when the first sample of a shot is decoded, by its clock.
func (m *mediaPlaylist) firstDTS(runs []sampleRun) time.Duration {
	at := time.Duration(math.MaxInt64)
	for i, x := range runs {
		if len(x.samples) > 0 {
			at = min(at, rtp.Duration(x.dts, m.tracks[i].Rate))
		}
	}
	return at
}

// ends is when a shot does.
func (m *mediaPlaylist) segmentEnd(n int) time.Duration {
	if n+1 < len(m.segments) {
		return m.segments[n+1].start
	}
	return m.end
}

// move has all shots later.
func (m *mediaPlaylist) shift(by time.Duration) {
	for i := range m.segments {
		m.segments[i].start += by
	}
	m.end += by
}

// stretch has the last shot begin so much later, and those before by their share: a playlist may round each length.
func (m *mediaPlaylist) stretch(by time.Duration) {
	first, last := m.segments[0].start, m.segments[len(m.segments)-1].start
	if last == first {
		return // the playlist says no lengths
	}
	share := float64(by) / float64(last-first)
	for i := range m.segments {
		m.segments[i].start += time.Duration(share * float64(m.segments[i].start-first))
	}
	m.end += by
}
