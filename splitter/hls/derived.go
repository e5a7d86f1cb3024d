package hls

import (
	"context"
	"slices"

	"weir/splitter/mp4"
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

// awaitDerived waits until the samples of a segment or part have their data, if the rendition is derived audio.
func (s *playlistSnapshot) awaitDerived(ctx context.Context, r rendition, kind string, number int64) error {
	for i := range s.segments {
		g := &s.segments[i]
		t, track := g.track(r)
		if t == nil || !t.IsDerived {
			continue
		}
		if part := g.partIndex(number); kind == "part" && part >= 0 {
			return new(g.audioOf(&g.parts[part], track)).Await(ctx)
		}
		if kind == "seg" && number == g.number && g != s.open() {
			return g.programRuns()[track].Await(ctx)
		}
	}
	return nil
}
