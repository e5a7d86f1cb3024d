package flow

import (
	"slices"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/timeline"
)

// A flow's list of tracks only grows. It begins with the visible tracks, which RTP viewers get: most of those of the
// first source. Those for which media.IsHidden is true follow, and then tracks of later sources. These are hidden.

// maxTracks is the most tracks of a flow, as of an SDP. Further ones are ignored.
const maxTracks = 32

// Visible returns the description of the tracks that RTP viewers get. It never changes.
func (f *Flow) Visible() *sdp.Session { return f.visible }

// Session returns the description of all tracks that the flow has had so far.
func (f *Flow) Session() *sdp.Session { return f.session.Load() }

// describe sets up the visible tracks of the first source's description.
func (f *Flow) describe(s *sdp.Session) {
	f.visible = s
	isHidden := func(m sdp.Media) bool { return media.IsHidden(&m) }
	if slices.ContainsFunc(s.Media, isHidden) {
		f.visible = new(*s)
		f.visible.Media = slices.DeleteFunc(slices.Clone(s.Media), isHidden)
	}
	f.session.Store(f.visible)
	for i := range f.visible.Media {
		f.addTrack(&f.visible.Media[i])
	}
	slices.SortStableFunc(f.clock.tracks, func(a, b *rtpTrackState) int { return a.priority - b.priority })
}

// addTrack appends the state of a track.
func (f *Flow) addTrack(m *sdp.Media) {
	t, codec := newRTPTrackState(m.ClockRate), rtp.CodecOf(m.Encoding)
	t.data, t.isSparse = m.Type != "video" && m.Type != "audio", media.IsSparse(m) || media.IsSidecar(m)
	f.media, f.tracks, f.sourceTracks = append(f.media, *m), append(f.tracks, t), append(f.sourceTracks, len(f.tracks))
	if !m.IsPlayable() {
		t.omitted = allPayloadTypes
		return
	}
	if t.isSparse {
		return
	}
	switch {
	case t.data:
		t.priority = 2
	case m.Type == "audio":
		t.priority = 1
	case media.IsHidden(m):
		t.codec = codec
	case f.video.track < 0:
		f.video.track, f.video.codec = len(f.tracks)-1, codec
	default:
		f.video.hasOthers, t.codec = true, codec
	}
	f.clock.tracks = append(f.clock.tracks, t)
	if !t.data && codec != rtp.MP2T {
		t.line = f.clock.normalizer.Add(timeline.TrackConfig{
			Rate: t.Rate, Video: m.Type == "video", IsOnDemand: m.Type == "video" && media.IsAlternate(m), Date: t.date,
		})
	}
}

// SetTracks matches the tracks of the current source to those of the flow, and adds its optional tracks that are
// new. Unlike Begin, it does not interrupt the stream. Packet and SenderReport then take the indexes of s.
func (f *Flow) SetTracks(s *sdp.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setTracks(s)
}

// LabelTracks makes the description of each source pass through label, which may change attributes but not the list of
// tracks. It must be called before the first packet.
func (f *Flow) LabelTracks(label func(*sdp.Session) *sdp.Session) { f.label = label }

func (f *Flow) setTracks(s *sdp.Session) {
	if f.label != nil {
		s = f.label(s)
	}
	index, _ := media.Match(f.media, s.Media, false) // the caller has decided that the source fits
	for j := range s.Media {
		m := &s.Media[j]
		canAdd := m.IsPlayable() && len(f.tracks) < maxTracks && (m.Type == "audio" || media.IsHidden(m))
		if index[j] < 0 && canAdd {
			index[j] = len(f.tracks)
			f.addTrack(m)
		}
		if i := index[j]; i >= 0 {
			t := f.tracks[i]
			t.types = sdp.MapPayloadTypes(&f.media[i], m)
			if f.media[i].IsPlayable() {
				t.omitted = omittedTypes(m, t.types)
			}
		}
	}
	f.sourceTracks = index
	sections := f.withLanguagesOf(s)
	hasSameLanguage := func(a, b sdp.Media) bool { return a.Attribute("lang") == b.Attribute("lang") }
	if !slices.EqualFunc(sections, f.Session().Media, hasSameLanguage) {
		all := *f.visible
		all.Media = sections
		f.session.Store(&all)
		f.restoreGOP() // the other flow may number the new tracks differently
		for _, w := range f.forwarders {
			w.to.SetTracks(&all)
		}
	}
}

// withLanguagesOf returns the flow's tracks, with the language that the source now has on each, unless that belongs to
// another track. f.media keeps the first languages, by which tracks are matched.
func (f *Flow) withLanguagesOf(source *sdp.Session) []sdp.Media {
	all, tracks := slices.Clone(f.media), media.Tracks(f.media)
	for _, t := range media.Tracks(source.Media) {
		isNew := t.Language != "" && media.SelectLanguage(tracks, t.Language, media.Any) == nil
		if i := f.trackOf(t.ID); i >= 0 && t.Kind == media.Audio && isNew {
			all[i].SetAttribute("lang", t.Language)
		}
	}
	return all
}

// trackOf returns the flow's index for a track of the source, or -1.
func (f *Flow) trackOf(sourceTrack int) int {
	if sourceTrack >= len(f.sourceTracks) {
		return -1
	}
	return f.sourceTracks[sourceTrack]
}

// ShowTracks makes a reader that starts at p return the packets of the flow's first n tracks, instead of the visible
// ones.
func (p *StartPoint) ShowTracks(n int) { p.shown = n }

// isFiltering reports whether the ring may have packets that the reader must skip.
func (r *Reader) isFiltering() bool {
	return r.shown > 0 && int(r.flow.lastUsedTrack.Load()) >= r.shown
}

// noteUse records that a track is about to store a packet.
func (f *Flow) noteUse(track int) {
	if track > int(f.lastUsedTrack.Load()) {
		f.lastUsedTrack.Store(int32(track))
	}
}
