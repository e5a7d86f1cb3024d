package asset

import (
	"context"
	"slices"
	"strings"

	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
	"weir/splitter/mpegts"
)

// readAll is like read, but returns every track.
func (d *tsDemuxer) readAll(near int64, pieces ...[]byte) ([]mpegts.Stream, error) {
	return mpegts.ReadAll(near, slices.Concat(d.initPSI, alignLast(pieces))...)
}

// addOtherStreams labels the main audio of a transport stream, and calls add for each other audio or teletext track,
// with a demuxer for the first track and that one. It returns a demuxer for the first track and all markers. head is
// the start of the stream. Audio that it lacks is looked for in tail.
func (a *Asset) addOtherStreams(d *tsDemuxer, add func(*tsDemuxer), head, tail []byte) (markers *tsDemuxer) {
	markers = &tsDemuxer{read: d.readAll, tracks: d.tracks[:1], streams: slices.Clip(d.streams[:1])}
	missing, unsupportedTracks := programOf(slices.Concat(d.initPSI, [][]byte{head})[0])
	var seen []int
	unmatched := []int{0, 1}[:len(d.streams)] // the asset's own tracks
	for part, ts := range [][]byte{head, tail} {
		if part > 0 && len(missing) == 0 || ts == nil {
			break
		}
		found, _ := d.readAll(0, ts) // packed audio has no others
		for _, x := range found {
			if slices.Contains(seen, x.ID) {
				continue
			}
			seen = append(seen, x.ID)
			if x.Kind == media.Data {
				x.Frames = nil
				markers.streams = append(markers.streams, x)
				continue
			}
			isListed := func(t media.Track) bool { return t.Kind == x.Kind && t.Language == x.Language }
			if i := slices.IndexFunc(missing, isListed); i >= 0 {
				missing = slices.Delete(missing, i, i+1)
			}
			i := slices.IndexFunc(unmatched, func(k int) bool { return isSameCodec(&d.streams[k], &x) })
			if i < 0 {
				a.addStream(d, x, part > 0, add)
				continue
			}
			a.tracks[unmatched[i]].setLabels(x.Track)
			unmatched = slices.Delete(unmatched, i, i+1)
		}
	}
	for _, t := range missing {
		if t.Kind == media.Audio && len(unmatched) == 0 && !d.lacksAudio {
			a.omitStream(t, noEarlyFrames)
		}
	}
	for _, t := range unsupportedTracks {
		if t.Codec == "DVB" || t.Codec == "PGS" {
			a.omitStream(t, imageSubtitles)
		} else if t.Kind != media.Data {
			a.omitStream(t, unsupported)
		}
	}
	return markers
}

// addStream passes a demuxer for the stream x to add, or leaves it out.
func (a *Asset) addStream(d *tsDemuxer, x mpegts.Stream, startsLate bool, add func(*tsDemuxer)) {
	var t track
	var err error
	switch x.Kind {
	case media.Video:
		a.omitStream(x.Track, secondVideo)
		return
	case media.Audio:
		t, err = tsTrack(&x)
	}
	if err != nil {
		a.omitStream(x.Track, damageOf(err))
		return
	}
	t.setLabels(x.Track)
	t.startsLate, x.Frames = startsLate, nil
	add(&tsDemuxer{
		read: d.readAll, tracks: []track{d.tracks[0], t}, streams: []mpegts.Stream{d.streams[0], x},
		hasUnusedTracks: true,
	})
}

func streamFormat(t media.Track) string {
	name := strings.TrimPrefix(codec.Name(string(t.Codec)), "X-")
	if t.Codec == media.WebVTT {
		name = "teletext"
	}
	return name + " " + media.KindNames[t.Kind]
}

func (a *Asset) omitStream(t media.Track, reason string) {
	a.tracks[0].omit(t, streamFormat(t), reason)
}

// programOf returns the tracks that the PMT in ts lists.
func programOf(ts []byte) (supported, unsupported []media.Track) {
	psi := mpegts.NewDemuxer(nil)
	psi.Demux(mpegts.PSIPackets(alignLast([][]byte{ts})[0])) //nolint:errcheck // at worst, Program is empty
	some, others := psi.Program()
	for i := range some {
		supported = append(supported, media.TrackOf(&some[i], 0))
	}
	for i := range others {
		unsupported = append(unsupported, media.TrackOf(&others[i], 0))
	}
	return supported, unsupported
}

// addAlternate adds the second track of d, which demultiplexes the same file as r.
func (r *tsSegmentReader) addAlternate(a *Asset, d *tsDemuxer) {
	other := *r
	other.tsDemuxer = d
	if t := d.tracks[1]; t.isAudio() {
		a.addAudio(t, &other, 1)
		return
	}
	read := func(ctx context.Context, f File, n int) ([]media.Cue, error) {
		return other.readCues(ctx, f, a.Segments[n])
	}
	a.addText(d.tracks[1].Track, streamFormat(d.streams[1].Track), read)
}

// readCues returns the teletext pages that are shown during a segment.
func (r *tsSegmentReader) readCues(ctx context.Context, f File, s Segment) (cues []media.Cue, err error) {
	from := max(0, s.Begins-cueLookback)
	all, err := r.readAround(ctx, f, from, s.End())
	if err != nil {
		return nil, err
	}
	for _, x := range all[1].Frames {
		if x.PTS >= from { // edges may differ in the earlier ones
			cues = append(cues, media.CueOf(&x))
		}
	}
	return untilNext(cues, s), nil
}
