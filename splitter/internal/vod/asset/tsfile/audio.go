package tsfile

import (
	"context"
	"slices"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// conformAAC rewrites the frames of x for the audio track t, whose sample entry has the declared configuration.
// Broadcasts change the layout and the sample rate at any frame, but a file without an index has one init segment.
// Frames with another layout get a program_config_element, and so does the first frame after them. Frames cannot name
// another sample rate, so those become silence.
func conformAAC(t *index.Track, x *mpegts.Stream, declared codec.ADTSConfig) {
	config := x.Audio.ADTS
	all, differed, end := make([]media.Frame, 0, len(x.Frames)), false, int64(0)
	silence := declared.WithPCE(declared.Silence())
	for _, f := range x.Frames {
		dts, ticks := x.Ticks(f.DTS), rtp.Ticks(f.Duration, x.ClockRate)
		if _, _, size := codec.ParseADTS(f.Data); size == len(f.Data) {
			f.Data = config.Split(nil, f.Data)[0]
		}
		if config.SampleRate() != declared.SampleRate() {
			t.Warnings.Add(sampleRateWarning)
			if max(end-dts, dts-end) > int64(x.ClockRate) {
				end = dts
			}
			for ; end+512 < dts+ticks && len(all) < index.MaxSegmentSamples; end += 1024 {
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

// AdoptAudio sets up the audio track from some later parts of the asset. A missing track is added, because audio may
// start late. AAC gets the sample rate that most parts have: only one rate can be heard, and a recording may start with
// the end of another program, or with an ad.
func (d *Demuxer) AdoptAudio(parts ...[]byte) {
	i, votes := len(d.Streams)-1, map[int]int{}
	best, isReselected := d.Streams[i], d.Tracks[i].IsReselected
	for _, part := range parts {
		found, _ := d.read(0, part) // a damaged part has no vote
		isOther := func(x mpegts.Stream) bool { return x.Audio == nil || best.Audio != nil && !isSameCodec(&x, &best) }
		main, isOtherChoice := mainStreams(slices.DeleteFunc(found, isOther))
		isReselected = isReselected || isOtherChoice
		for _, x := range main {
			votes[x.ClockRate]++
			if best.Audio == nil || votes[x.ClockRate] > votes[best.ClockRate] {
				best = x
			}
		}
	}
	if best.Frames == nil || !d.LacksAudio && best.ClockRate == d.Streams[i].ClockRate {
		return
	}
	t, err := tsTrack(&best)
	if err != nil {
		return
	}
	t.IsRevised, t.IsReselected, best.Frames = true, isReselected, nil
	if d.LacksAudio {
		t.StartsLate, d.LacksAudio, d.Tracks[0].Warnings = true, false, &index.WarningSet{}
		d.Tracks, d.Streams = append(d.Tracks, t), append(d.Streams, best)
		return
	}
	t.Warnings = d.Tracks[i].Warnings
	t.Warnings.Add(sampleRateWarning)
	d.Tracks[i], d.Streams[i] = t, best
}

// surveyAudio samples the whole file for AdoptAudio, if the reads so far have met no audio or a second sample rate.
func (r *reader) surveyAudio(ctx context.Context, f index.File) error {
	if !r.LacksAudio && !slices.Contains(r.Tracks[len(r.Tracks)-1].Warnings.All, sampleRateWarning) {
		return nil
	}
	parts, err := r.sampleParts(ctx, f)
	if err == nil {
		r.AdoptAudio(parts...)
	}
	return err
}

// sampleParts returns parts from all over the file, each with the PAT and the PMT.
func (r *reader) sampleParts(ctx context.Context, f index.File) (parts [][]byte, err error) {
	const probes = 7
	for i := range int64(probes) {
		at := r.size * (2*i + 1) / (2 * probes)
		b, err := r.readBytes(ctx, f, at, at+scanSize)
		if err != nil {
			return nil, err
		}
		parts = append(parts, slices.Concat(r.psi, tsrtp.Packets(b)))
	}
	return parts, nil
}
