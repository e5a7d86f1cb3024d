package asset

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/audioentry"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/mpegts"
)

// moveLayoutInBand returns the sample entry that players get for x. Chromium refuses a program_config_element in an
// esds box, so the entry then declares a standard layout, and normalize puts the element into each sample.
func (t *track) moveLayoutInBand(x *box.AudioSampleEntryBox) *box.AudioSampleEntryBox {
	config, _ := codec.ParseAACConfig(t.config.Config)
	a, ok := codec.ADTSOf(t.config.Config)
	if !ok || !a.HasPCE() || config.FrameLengthFlag || x.Type() != "mp4a" {
		return x
	}
	t.layout, t.isRevised, t.silence.frame = a, true, a.WithPCE(a.Silence())
	return audioentry.AAC(t.config.Config, a.SampleRate()).AudioSampleEntryBox
}

// conformAAC rewrites the frames of x for the audio track t, whose sample entry has the declared configuration.
// Broadcasts change the layout and the sample rate at any frame, but a file without an index has one init segment.
// Frames with another layout get a program_config_element, and so does the first frame after them. Frames cannot name
// another sample rate, so those become silence.
func (t *track) conformAAC(x *mpegts.Stream, declared codec.ADTSConfig) {
	config := x.Audio.ADTS
	all, differed, end := make([]media.Frame, 0, len(x.Frames)), false, int64(0)
	silence := declared.WithPCE(declared.Silence())
	for _, f := range x.Frames {
		dts, ticks := x.Ticks(f.DTS), rtp.Ticks(f.Duration, x.ClockRate)
		if _, _, size := codec.ParseADTS(f.Data); size == len(f.Data) {
			f.Data = config.Split(nil, f.Data)[0]
		}
		if config.SampleRate() != declared.SampleRate() {
			t.warnings.add(sampleRateWarning)
			if max(end-dts, dts-end) > int64(x.ClockRate) {
				end = dts
			}
			for ; end+512 < dts+ticks && len(all) < maxSegmentSamples; end += 1024 {
				at := x.Time(end)
				all = append(all, media.Frame{Data: silence, PTS: at, DTS: at, Duration: x.Time(1024), IsKey: true})
			}
			continue
		}
		if config.HasPCE() && declared.HasPCE() && config.Channels() == declared.Channels() {
			config = declared // the layout may have been inferred
		}
		differs := config != declared.Standard()
		if differs || differed {
			f.Data = config.WithPCE(f.Data)
		}
		all, differed, end = append(all, f), differs, dts+ticks
	}
	x.Frames = all
}

const sampleRateWarning = "the AAC audio is silent where its sample rate changes; re-encode the file"

// adoptAudio sets up the audio track from some later parts of the asset. A missing track is added, because audio may
// start late. AAC gets the sample rate that most parts have: only one rate can be heard, and a recording may start with
// the end of another program, or with an ad.
func (d *tsDemuxer) adoptAudio(parts ...[]byte) {
	i, votes := len(d.streams)-1, map[int]int{}
	best := d.streams[i]
	for _, part := range parts {
		found, _ := d.read(0, part) // a damaged part has no vote
		isOther := func(x mpegts.Stream) bool { return x.Audio == nil || best.Audio != nil && !isSameCodec(&x, &best) }
		for _, x := range mainStreams(slices.DeleteFunc(found, isOther)) {
			votes[x.ClockRate]++
			if best.Audio == nil || votes[x.ClockRate] > votes[best.ClockRate] {
				best = x
			}
		}
	}
	if best.Frames == nil || !d.lacksAudio && best.ClockRate == d.streams[i].ClockRate {
		return
	}
	t, err := tsTrack(&best)
	if err != nil {
		return
	}
	if t.isRevised, best.Frames = true, nil; d.lacksAudio {
		t.startsLate, d.lacksAudio, d.tracks[0].warnings = true, false, &warningSet{}
		d.tracks, d.streams = append(d.tracks, t), append(d.streams, best)
		return
	}
	t.warnings = d.tracks[i].warnings
	t.warnings.add(sampleRateWarning)
	d.tracks[i], d.streams[i] = t, best
}

// surveyAudio samples the whole file for adoptAudio, if the reads so far have met no audio or a second sample rate.
func (r *tsSegmentReader) surveyAudio(ctx context.Context, f File) error {
	const probes = 7
	if !r.lacksAudio && !slices.Contains(r.tracks[len(r.tracks)-1].warnings.all, sampleRateWarning) {
		return nil
	}
	var parts [][]byte
	for i := range int64(probes) {
		at := r.size * (2*i + 1) / (2 * probes)
		b, err := r.readBytes(ctx, f, at, at+scanSize)
		if err != nil {
			return err
		}
		parts = append(parts, slices.Concat(r.psi, tsrtp.Packets(b)))
	}
	r.adoptAudio(parts...)
	return nil
}

// surveyAudio passes the middle segment of the longest epoch to adoptAudio, if it may differ from the first segment.
func (m *mediaPlaylist) surveyAudio(ctx context.Context, root File) error {
	d, isTS := m.demuxers[0].(*tsDemuxer)
	if !isTS || len(m.demuxers) > 1 {
		return nil
	}
	from, to, longest := 0, 0, time.Duration(0)
	for i, end := range slices.Concat(m.epochs[1:], []int{len(m.segments)}) {
		if duration := m.segmentEnd(end-1) - m.segments[m.epochs[i]].start; duration > longest {
			from, to, longest = m.epochs[i], end, duration
		}
	}
	if !d.lacksAudio && (from == 0 || d.streams[len(d.streams)-1].Codec != media.AAC) {
		return nil
	}
	p, err := m.fetch(ctx, root, m.segments[(from+to)/2].Range)
	if err == nil {
		d.adoptAudio(p.data)
		m.tracks = d.tracks
	} else if errors.As(err, new(FormatError)) {
		return nil // the other segments can still play
	}
	return err
}

// readForPlayback is like read. In addition, if the AAC before a discontinuity ends in another layout, the first frame
// after it switches the decoder back.
func (m *mediaPlaylist) readForPlayback(
	ctx context.Context, root File, n int, near time.Duration,
) ([]sampleRun, error) {
	runs, err := m.read(ctx, root, n, near)
	d, isTS := m.demuxers[0].(*tsDemuxer)
	if err != nil || !isTS || n == 0 || m.segments[n].epoch == m.segments[n-1].epoch {
		return runs, err
	}
	i := len(runs) - 1
	audio := d.streams[i].Audio
	if audio == nil || !audio.FitsADTS || len(runs[i].samples) == 0 {
		return runs, nil
	}
	before, err := m.read(ctx, root, n-1, 0)
	if errors.As(err, new(FormatError)) {
		return runs, nil
	} else if err != nil {
		return nil, err
	}
	if s := before[i].samples; len(s) > 0 && codec.StartsWithPCE(s[len(s)-1].data) {
		runs[i].samples[0].data = audio.ADTS.WithPCE(runs[i].samples[0].data)
	}
	return runs, nil
}

// A warningSet collects messages about media that an asset leaves out. It is safe for concurrent use.
type warningSet struct {
	mu  sync.Mutex
	all []string
}

// maxWarnings bounds a warningSet.
const maxWarnings = 8

func (s *warningSet) add(message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) < maxWarnings && !slices.Contains(s.all, message) {
		s.all = append(s.all, message)
	}
}

// Warnings describes the media of the file that the asset leaves out. Reading a segment may add to them.
func (a *Asset) Warnings() (all []string) {
	for _, t := range a.tracks {
		all = t.warnings.appendTo(all)
		for _, x := range t.omitted {
			all = append(all, x.Omission)
		}
	}
	for i := range a.Alternates {
		all = a.Alternates[i].audio.warnings.appendTo(all)
	}
	return all
}

func (s *warningSet) appendTo(all []string) []string {
	if s == nil {
		return all
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(all, s.all...)
}
