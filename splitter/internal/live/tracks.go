package live

import (
	"slices"

	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/flow"
)

// An OmissionFunc says for each of a feed's tracks which outputs leave it out and why, or "".
type OmissionFunc func(*Feed, []media.Track) []string

// ExplainOmissions makes the descriptions of tracks include the results of f. It must be called before Run.
func (r *Registry) ExplainOmissions(f OmissionFunc) { r.omissions = f }

// IsTS reports whether the feed carries MPEG-TS.
func (f *Feed) IsTS() bool { return f.tsTrack() >= 0 }

// currentFlow returns the flow of Elementary, but does not keep the demuxer running.
func (f *Feed) currentFlow() *flow.Flow {
	f.demux.mu.Lock()
	defer f.demux.mu.Unlock()
	if f.demux.flow != nil {
		return f.demux.flow
	}
	return f.Flow
}

// describeTracks describes the tracks that a probe has found. A running demuxer knows better, since it has seen more of
// the stream. Markers are left out until there has been one, because many channels declare them and send none.
func (f *Feed) describeTracks(p *videoFormatProbe) (all []stream.Track) {
	src, sections, used := f.currentFlow(), f.Label(&sdp.Session{Media: p.media}).Media, p.used
	if !f.IsTS() || src != f.Flow {
		sections, used, p.silent = f.ElementaryTracks(), src.UsedTracks(), f.demux.silentTracks()
	} else { // sparse tracks beside the MPEG-TS
		sections = slices.Concat(sections, src.Session().Media[len(f.SDP.Media):])
	}
	tracks := media.Tracks(sections)
	omissions := make([]string, len(tracks))
	if f.reg.omissions != nil {
		omissions = f.reg.omissions(f, tracks)
	}
	video := slices.IndexFunc(tracks, func(t media.Track) bool { return t.Kind == media.Video })
	for i, key := range media.Keys(tracks) {
		t := &tracks[i]
		isMarker := t.Kind == media.Data && t.Codec.IsSparse()
		if isMarker && used&(1<<t.ID) == 0 {
			continue
		}
		d := stream.Track{
			Type: string(t.Kind), Codec: codec.Name(string(t.Codec)), Key: key, Language: t.Language,
			Role: string(t.Role), Label: t.Label, Captions: t.Captions, Omitted: omissions[i],
		}
		switch {
		case i == video:
			d.Width, d.Height, d.FrameRate = p.width, p.height, frameRate(p.times, t.ClockRate)
		case t.Kind == media.Audio && t.ClockRate != 90000: // MPEG audio has the video clock (RFC 2250 §3)
			d.SampleRate = t.ClockRate
		}
		all = append(all, d)
	}
	for _, t := range media.Tracks(p.silent) {
		all = append(all, stream.Track{
			Type: string(t.Kind), Codec: codec.Name(string(t.Codec)), Language: t.Language, Role: string(t.Role),
			Omitted: "the source declares the track, but has sent no frame of it",
		})
	}
	return all
}
