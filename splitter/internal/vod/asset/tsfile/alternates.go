package tsfile

import (
	"context"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/teletext"
	"weir/splitter/internal/vod/asset/index"
)

// readAll is like read, but returns every track.
func (d *Demuxer) readAll(near int64, pieces ...[]byte) ([]mpegts.Stream, error) {
	return mpegts.ReadAll(near, slices.Concat(d.initPSI, alignLast(pieces))...)
}

// AddOtherStreams labels the main audio of a transport stream, and calls add for each other audio or teletext track,
// with a demuxer for the first track and that one. It returns a demuxer for the first track and all markers. parts
// has the start of the stream, and optionally its end and samples, for the tracks that the start lacks.
func AddOtherStreams(a *index.Builder, d *Demuxer, add func(*Demuxer), parts [][]byte) (markers *Demuxer) {
	markers = &Demuxer{read: d.readAll, Tracks: d.Tracks[:1], Streams: slices.Clip(d.Streams[:1])}
	missing, unsupportedTracks := programOf(slices.Concat(d.initPSI, parts)[0])
	var seen []int
	unmatched := []int{0, 1}[:len(d.Streams)] // the asset's own tracks
	for part, ts := range parts {
		if part > 0 && len(missing) == 0 && len(parts) <= 2 {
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
				markers.Streams = append(markers.Streams, x)
				continue
			}
			isListed := func(t media.Track) bool { return t.Kind == x.Kind && t.Language == x.Language }
			if i := slices.IndexFunc(missing, isListed); i >= 0 && x.Codec != media.DTS {
				missing = slices.Delete(missing, i, i+1)
			}
			i := slices.IndexFunc(unmatched, func(k int) bool { return isSameCodec(&d.Streams[k], &x) })
			if i < 0 || x.Codec == media.DTS {
				addStream(a, d, x, part > 0, add)
				continue
			}
			a.Tracks[unmatched[i]].SetLabels(x.Track)
			unmatched = slices.Delete(unmatched, i, i+1)
		}
	}
	for _, t := range missing {
		if t.Kind == media.Audio && len(unmatched) == 0 && !d.LacksAudio {
			omitStream(a, t, index.NoEarlyFrames)
		}
	}
	for _, t := range unsupportedTracks {
		if t.Codec == "DVB" || t.Codec == "PGS" {
			omitStream(a, t, index.ImageSubtitles)
		} else if t.Kind == media.Text && t.Codec == media.Teletext {
			omitStream(a, t, "is left out, because its script is not supported")
		} else if t.Kind != media.Data {
			omitStream(a, t, index.Unsupported)
		}
	}
	if len(markers.Streams) > 2 && slices.ContainsFunc(unsupportedTracks, mayBeUnannounced) {
		a.ReviseVersion() // earlier releases left unannounced SCTE-35 out of the emsg boxes
	}
	return markers
}

// addStream passes a demuxer for the stream x to add, or leaves it out.
func addStream(a *index.Builder, d *Demuxer, x mpegts.Stream, startsLate bool, add func(*Demuxer)) {
	var t index.Track
	var err error
	switch x.Kind {
	case media.Video:
		omitStream(a, x.Track, index.SecondVideo)
		return
	case media.Audio:
		t, err = tsTrack(&x)
	}
	if err != nil {
		omitStream(a, x.Track, index.DamageOf(err))
		return
	}
	t.SetLabels(x.Track)
	t.StartsLate, x.Frames = startsLate, nil
	add(&Demuxer{
		read: d.readAll, Tracks: []index.Track{d.Tracks[0], t}, Streams: []mpegts.Stream{d.Streams[0], x},
		hasUnusedTracks: true,
	})
}

func omitStream(a *index.Builder, t media.Track, reason string) {
	a.Tracks[0].Omit(t, index.StreamFormat(t), reason)
}

// mayBeUnannounced reports whether an unsupported stream may turn out to have subtitles or SCTE-35.
func mayBeUnannounced(t media.Track) bool {
	return t.Kind == media.Data && (t.Codec == media.Teletext || t.Codec == "STREAM TYPE 0X06")
}

// hasOnlyDTS reports whether the PMT in ts lists DTS, and no other audio or video.
func hasOnlyDTS(ts []byte) bool {
	all := slices.DeleteFunc(slices.Concat(programOf(ts)), func(t media.Track) bool { return t.Kind == media.Data })
	return len(all) > 0 && !slices.ContainsFunc(all, func(t media.Track) bool { return t.Codec != media.DTS })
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
func (r *reader) addAlternate(a *index.Builder, d *Demuxer) {
	other := *r
	other.Demuxer = d
	if t := d.Tracks[1]; t.IsAudio() {
		a.AddAudio(t, &other, 1)
		return
	}
	read := func(ctx context.Context, f index.File, n int) ([]media.Cue, error) {
		return other.readCues(ctx, f, a.Segments[n])
	}
	info := index.TrackInfo{Track: d.Tracks[1].Track, Format: index.StreamFormat(d.Streams[1].Track)}
	if teletext.NeedsGuess(info.Language) {
		info.Warning = teletext.GuessWarning
	}
	a.AddText(info, read)
}

// readCues returns the teletext pages that are shown during a segment.
func (r *reader) readCues(ctx context.Context, f index.File, s index.Segment) (cues []media.Cue, err error) {
	from := max(0, s.Begins-index.CueLookback)
	all, err := r.readAround(ctx, f, from, s.End())
	if err != nil {
		return nil, err
	}
	for _, x := range all[1].Frames {
		if x.PTS >= from { // edges may differ in the earlier ones
			cues = append(cues, media.CueOf(&x))
		}
	}
	return index.UntilNext(cues, s), nil
}

// SetEvents makes read the source of the events, if d has streams of markers after its first.
func SetEvents(a *index.Builder, d *Demuxer, read index.EventReader) {
	for _, x := range d.Streams[1:] {
		a.EventCodecs, a.Events = append(a.EventCodecs, x.Codec), read
	}
}

// EventsOf returns the frames of the streams that isWanted accepts by their DTS, with shift added to their times.
func EventsOf(all []mpegts.Stream, shift time.Duration, isWanted func(time.Duration) bool) []mp4.Event {
	var events []mp4.Event
	for _, s := range all {
		for _, x := range s.Frames {
			if isWanted(x.DTS) {
				events = append(events, mp4.Event{Codec: s.Codec, PTS: roundDown(&s, x.PTS) + shift, Data: x.Data})
			}
		}
	}
	return events
}

// addEvents adds the markers of d, which demultiplexes the same file as r.
func (r *reader) addEvents(a *index.Builder, d *Demuxer) {
	other := *r
	other.Demuxer = d
	SetEvents(a, d, func(ctx context.Context, f index.File, n int) ([]mp4.Event, error) {
		s := a.Segments[n]
		all, err := other.readAround(ctx, f, s.Begins, s.End())
		if err != nil {
			return nil, err
		}
		return EventsOf(all[1:], 0, func(at time.Duration) bool {
			return (at >= s.Begins || n == 0) && (at < s.End() || n == r.count-1)
		}), nil
	})
}
