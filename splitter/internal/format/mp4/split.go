package mp4

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/timeline"
)

// A TrackRun holds the samples of one track from consecutive fragments.
type TrackRun struct {
	sampleRun
	end int64 // decode time at which the last sample ends, in ticks
}

// SplitTracks separates fragments by track. They must have been written by this package for h. The result refers to
// their sample data without copying it.
func (s *InitSegment) SplitTracks(fragments ...[]byte) []TrackRun {
	ss := make([]TrackRun, len(s.configs))
	for i := range ss {
		ss[i].track = 1 // the only track of its own file
	}
	for _, b := range fragments {
		for len(b) > 0 {
			size := readUint32(b)
			for t := b[moofSize:size]; len(t) > 0; t = t[readUint32(t):] {
				ss[readUint32(t[20:])-1].add(t, b)
			}
			b = b[size:]
			b = b[readUint32(b):]
		}
	}
	return ss
}

// CanSplit reports whether b consists of fragments that SplitTracks can take.
func (s *InitSegment) CanSplit(b []byte) bool {
	for len(b) > 0 {
		if len(b) < moofSize || readUint32(b) < moofSize || readUint32(b) > len(b)-8 {
			return false
		}
		moof := readUint32(b)
		mdat := readUint32(b[moof:])
		if mdat < 8 || mdat > len(b)-moof {
			return false
		}
		for t := b[moofSize:moof]; len(t) > 0; t = t[readUint32(t):] {
			if !s.isValidTraf(t, moof+mdat) {
				return false
			}
		}
		b = b[moof+mdat:]
	}
	return true
}

// isValidTraf reports whether t starts with a traf box as appendTraf writes it, whose samples end within size bytes.
func (s *InitSegment) isValidTraf(t []byte, size int) bool {
	const header = trafSize + trunSize
	if len(t) < header || readUint32(t) < header || readUint32(t) > len(t) {
		return false
	}
	track, end, entries := readUint32(t[20:]), int64(binary.BigEndian.Uint32(t[60:])), t[header:readUint32(t)]
	if track < 1 || track > len(s.configs) || int64(len(entries)) != trunEntrySize*int64(readUint32(t[56:])) {
		return false
	}
	for ; len(entries) > 0; entries = entries[trunEntrySize:] {
		end += int64(binary.BigEndian.Uint32(entries[4:]))
	}
	return end <= int64(size)
}

func readUint32(b []byte) int { return int(binary.BigEndian.Uint32(b)) }

// Extend appends the samples of a later run of the same track. It does not copy their data.
func (r *TrackRun) Extend(later TrackRun) { r.extend(&later.sampleRun) }

func (r *TrackRun) extend(later *sampleRun) {
	if len(later.samples) > 0 {
		r.continueAt(later.dts)
		r.track, r.samples, r.end = 1, append(r.samples, later.samples...), r.end+later.duration()
	}
}

// continueAt prepares for samples from the given decode time on. A gap or overlap is absorbed into the duration of the
// sample before it.
func (r *TrackRun) continueAt(dts int64) {
	if len(r.samples) == 0 {
		r.dts, r.end = dts, dts
		return
	}
	last := &r.samples[len(r.samples)-1]
	step := max(int(dts-r.end), 1-last.duration)
	last.duration += step
	r.end += int64(step)
}

// add appends the samples of a traf box that appendTraf wrote.
func (r *TrackRun) add(track, fragment []byte) {
	r.continueAt(int64(binary.BigEndian.Uint64(track[36:])))
	offset := readUint32(track[60:])
	for b := track[trafSize+trunSize:][:trunEntrySize*readUint32(track[56:])]; len(b) > 0; b = b[trunEntrySize:] {
		size := readUint32(b[4:])
		r.samples = append(r.samples, sample{
			data: fragment[offset:][:size], duration: readUint32(b), key: readUint32(b[8:]) == syncSampleFlags,
			ptsOffset: int(int32(readUint32(b[12:]))),
		})
		r.end += int64(readUint32(b))
		offset += size
	}
}

// Size returns the number of samples and their total size.
func (r *TrackRun) Size() (samples, bytes int) {
	for _, x := range r.samples {
		bytes += len(x.data)
	}
	return len(r.samples), bytes
}

// MemorySize returns the bytes that the samples take, if the run alone refers to their data.
func (r *TrackRun) MemorySize() int64 {
	samples, bytes := r.Size()
	if samples > 0 && r.samples[0].promise != nil {
		bytes += int(r.duration() * media.DerivedBitRate / 8 / media.DerivedSampleRate)
	}
	return int64(bytes + samples*sampleOverhead)
}

// Append appends the data of all samples to to.
func (r *TrackRun) Append(to []byte) []byte { return appendSamples(to, []sampleRun{r.sampleRun}) }

// Span returns the earliest PTS and the total duration, in ticks of the track.
func (r *TrackRun) Span() (at, length int64) {
	if len(r.samples) == 0 {
		return 0, 0
	}
	at = r.dts + int64(r.samples[0].ptsOffset)
	for when, i := r.dts, 0; i < min(len(r.samples), media.MaxReorderDepth+1); i++ {
		at = min(at, when+int64(r.samples[i].ptsOffset))
		when += int64(r.samples[i].duration)
	}
	return at, r.end - r.dts
}

// LastKey returns the data of the last keyframe, or nil, and its PTS in ticks of the track.
func (r *TrackRun) LastKey() (data []byte, pts int64) {
	dts := r.dts
	for _, x := range r.samples {
		if x.key {
			data, pts = x.data, dts+int64(x.ptsOffset)
		}
		dts += int64(x.duration)
	}
	return data, pts
}

// Skip drops the samples before the last keyframe that is at most ticks from the start, and returns their duration.
func (r *TrackRun) Skip(ticks int64) (skipped int64) {
	first, at := 0, int64(0)
	for i := 0; i < len(r.samples) && at <= ticks; i++ {
		if r.samples[i].key {
			first, skipped = i, at
		}
		at += int64(r.samples[i].duration)
	}
	r.samples, r.dts = r.samples[first:], r.dts+skipped
	return skipped
}

// Advance returns a copy of a run with samples, whose first sample starts earlier by ticks and ends as before.
func (r *TrackRun) Advance(ticks int64) *TrackRun {
	early := *r
	early.dts, early.samples = r.dts-ticks, slices.Clone(r.samples)
	early.samples[0].duration += int(ticks)
	return &early
}

// Stretch changes the duration of a run that has samples by dates.Stretch. Copies of the run stay as they are.
//
// Players time audio by counting samples, so its frames are dropped or repeated instead. They lie on a grid of the wall
// clock, which makes those of consecutive runs meet.
func (r *TrackRun) Stretch(c *TrackConfig, dates timeline.Span) {
	old, length := r.sampleRun, r.end-r.dts
	zeroTime := time.Duration(dates.Zero.UnixNano())
	zero := codec.Ticks(zeroTime, c.ClockRate)
	// The end is rounded as the start of the next segment is, because VLC skips one that overlaps by a tick.
	scale := func(at int64) int64 {
		moved := dates.StretchAt(float64(at-old.dts) / float64(length))
		return at + codec.Ticks(zeroTime+moved, c.ClockRate) - zero
	}
	if frame := int64(old.samples[len(old.samples)-1].duration); c.Kind == media.Audio && frame > 0 {
		r.dts = (zero+r.dts+frame/2)/frame*frame - zero
	}
	r.samples, r.end = nil, r.dts
	at := old.dts
	for _, x := range old.samples {
		pts := scale(at + int64(x.ptsOffset))
		at += int64(x.duration)
		room, copies := int(scale(at)-r.end), 1
		if c.Kind == media.Audio {
			copies = min((room+x.duration/2)/max(x.duration, 1), maxAudioCopies)
		} else {
			x.ptsOffset, x.duration = int(pts-r.end), max(room, 1)
		}
		for range copies {
			r.samples, r.end = append(r.samples, x), r.end+int64(x.duration)
		}
	}
}

// maxAudioCopies bounds the size of stretched audio.
const maxAudioCopies = 8

// ReplaceSilence gives each silent sample of derived audio the promise for its DTS, also in copies of the run.
func (r *TrackRun) ReplaceSilence(promise func(dts int64) *media.Promise) {
	dts := r.dts
	for i, x := range r.samples {
		if slices.Equal(x.data, SilentStereo) {
			r.samples[i].promise = promise(dts)
		}
		dts += int64(x.duration)
	}
}

// HasSubstitute reports whether a sample has a promise with media.Promise.IsSubstitute.
func (r *TrackRun) HasSubstitute() bool {
	return slices.ContainsFunc(r.samples, func(x sample) bool { return x.promise != nil && x.promise.IsSubstitute })
}

// Await waits until derived audio has been converted. Fragment has silence for any that has not.
func (r *TrackRun) Await(ctx context.Context) error {
	var done media.Promiser // in a ladder, there is one for each supplier
	for _, x := range slices.Backward(r.samples) {
		if p := x.promise; p != nil && p.Promiser != done {
			if err := p.Promiser.Await(ctx, p); err != nil {
				return err
			}
			done = p.Promiser
		}
	}
	return nil
}

// Fragment returns all samples as one fragment, with decode times moved by offset ticks. The first buffer is the
// header; the others are the sample data, which is not copied.
func (r *TrackRun) Fragment(number, offset int64) [][]byte {
	run := r.sampleRun
	run.dts += offset
	if slices.ContainsFunc(run.samples, func(x sample) bool { return x.promise != nil }) {
		run.samples = slices.Clone(run.samples)
		for i, x := range run.samples {
			if x.promise != nil && x.promise.Data() != nil {
				run.samples[i].data = x.promise.Data()
			}
		}
	}
	return marshalParts(number, []sampleRun{run})
}
