package hls

import (
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
)

// AACPrefix, followed by the name of a media playlist, is the name of a multivariant playlist that also has AAC for the
// audio that browsers play as it is.
const AACPrefix = Prefix + "aac_"

// withDerived adds the derived tracks that new players can get to the audio of offered.
func (g *segment) withDerived(audio []mp4.ProgramTrack, wantsAAC bool) []mp4.ProgramTrack {
	if g.program == nil {
		return audio
	}
	var derived []mp4.ProgramTrack
	for _, t := range g.program.Tracks {
		if t.IsDerived && t.IsOffered(wantsAAC) {
			derived = append(derived, t)
		}
	}
	if derived != nil && audio == nil {
		audio = slices.DeleteFunc(slices.Clone(g.program.Tracks), func(t mp4.ProgramTrack) bool { return !t.IsMuxed })
	}
	return append(audio, derived...)
}

// derivedAudio returns the samples of a segment or part, or none unless its rendition is derived audio.
func (s *playlistSnapshot) derivedAudio(f fileID) mp4.TrackRun {
	for i := range s.segments {
		g := &s.segments[i]
		t, track := g.track(f.rendition)
		if t == nil || !t.IsDerived {
			continue
		}
		if part := g.partIndex(f.number); f.kind == "part" && part >= 0 {
			return g.audioOf(&g.parts[part], track)
		}
		if f.kind == "seg" && f.number == g.number && g != s.open() {
			return g.programRuns()[track]
		}
	}
	return mp4.TrackRun{}
}

// FileTTL returns how long caches may keep a media file that has the given audio. They must not keep two contents
// under one name, and so none that a successor has converted again.
func (m *Muxer) FileTTL(audio ...mp4.TrackRun) time.Duration {
	for i := range audio {
		if audio[i].HasSubstitute() {
			return 0
		}
	}
	return 2 * m.blockTimeout()
}

// A derivedFunc may change the samples that the parts of a segment have of a derived track. original has the samples of
// source in that segment and its neighbors. No run is empty.
type derivedFunc = func(parts []mp4.TrackRun, source *mp4.InitSegment, original []mp4.TrackRun)

// EachDerived calls f for each segment and derived track whose original is in the window. m must be a result of Read
// that is not in use yet.
func (m *Muxer) EachDerived(f derivedFunc) {
	for _, member := range m.withLadder() {
		all := member.segments
		for i := range all {
			all[i].eachDerived(all[max(i-1, 0):min(i+2, len(all))], f)
		}
	}
}

func (g *segment) eachDerived(around []segment, f derivedFunc) {
	if g.program == nil {
		return
	}
	for track, t := range g.program.Tracks {
		if !t.IsDerived {
			continue
		}
		source, _ := g.originalOf(t.Key)
		parts := g.partRuns(track)
		if source == nil || parts == nil {
			continue
		}
		var original []mp4.TrackRun
		for i := range around {
			init, runs := around[i].originalOf(t.Key)
			if init != nil && slices.Equal(init.Bytes, source.Bytes) {
				original = append(original, runs...)
			}
		}
		before := memorySize(parts)
		f(parts, source, original)
		g.extraSize += memorySize(parts) - before
	}
	*g.derived = segmentFormatCache{} // it has copies of the samples
}

// originalOf returns the audio from which a track is derived, or nil if the segment lacks it.
func (g *segment) originalOf(key string) (*mp4.InitSegment, []mp4.TrackRun) {
	t, _ := g.track(rendition(key))
	if t == nil || g.isGap {
		return nil, nil
	}
	isOriginal := func(o mp4.ProgramTrack) bool { return o.ID == t.OriginalID() }
	if i := slices.IndexFunc(g.program.Tracks, isOriginal); i >= 0 {
		return g.program.Tracks[i].Init, g.partRuns(i)
	}
	last := len(g.init.Configs()) - 1
	if t.IsOnRequest && g.init.Configs()[last].Kind == t.Kind { // a program does not list the only original
		return g.init.Track(last), appendRun(nil, g.tracks()[last])
	}
	return nil, nil
}

func (g *segment) partRuns(track int) (runs []mp4.TrackRun) {
	for i := range g.parts {
		runs = appendRun(runs, g.audioOf(&g.parts[i], track))
	}
	return runs
}

func memorySize(runs []mp4.TrackRun) (size int64) {
	for i := range runs {
		size += runs[i].MemorySize()
	}
	return size
}

// appendRun appends a run unless it is empty.
func appendRun(runs []mp4.TrackRun, r mp4.TrackRun) []mp4.TrackRun {
	if samples, _ := r.Size(); samples == 0 {
		return runs
	}
	return append(runs, r)
}
