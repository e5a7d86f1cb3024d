package hls

import (
	"slices"
	"strconv"
	"strings"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// Describe returns the tracks that new players can choose. Those of Head come first, and have their index there as
// their key. The others have that of the program.
func (s *Segment) Describe() []manifest.Track { return s.source.describe() }

func (g *segment) describe() (all []manifest.Track) {
	for i := range g.init.Configs() {
		t := g.describeInit(g.init.Track(i))
		t.Key, t.Bandwidth = strconv.Itoa(i), g.rates.muxed[i]
		all = append(all, t)
	}
	audio, subtitles := g.offered()
	for _, t := range slices.Concat(g.withDerived(audio, false), subtitles) {
		if t.IsMuxed {
			all[len(g.init.Configs())-1].Track = t.Track
		} else {
			all = append(all, g.describeFurther(t))
		}
	}
	return all
}

// describeInit describes the segment's init segment, or one track of it, with the bit rate of the whole.
func (g *segment) describeInit(init *mp4.InitSegment) manifest.Track {
	t := manifest.Track{Track: media.Track{Kind: media.Audio}, Init: init, Bandwidth: g.rates.total()}
	if init.HasVideo() {
		t.Kind, t.FrameRate = media.Video, bmff.VideoFormatOf(init.Bytes).FrameRate(g.rates.frameRate)
		if g.program != nil {
			t.Captions = g.program.Captions
		}
	}
	return t
}

func (g *segment) describeFurther(t mp4.ProgramTrack) manifest.Track {
	bandwidth := g.rates.further[t.Key]
	switch {
	case t.IsDerived: // its size is not known yet
		bandwidth = media.DerivedBitRate * 5 / 4
	case t.IsMuxed:
		bandwidth = g.rates.muxed[len(g.init.Configs())-1]
	}
	return manifest.Track{Track: t.Track, Key: t.Key, Init: t.Init, Bandwidth: bandwidth}
}

// multivariant returns the multivariant playlist of a ladder's muxers, or of a single one. Its media playlists have
// names that start as name does. It leaves out the renditions that have failed, unless all have.
//
// With video it never has EXT-X-INDEPENDENT-SEGMENTS, since the next GOP may outgrow the target duration.
func multivariant(all []*Muxer, name string) ([]byte, error) {
	name, isTS := hlsts.PlaylistSource(name, "")
	var p manifest.Multivariant
	var working, failed []variant
	for _, m := range all {
		s := m.current.Load()
		if s.segments == nil {
			return nil, ErrEnded
		}
		v, renditions := m.describe(s, name)
		p.Renditions = append(p.Renditions, renditions...)
		switch {
		case m.name == AudioMember:
		case s.open().isGap || s.lastComplete().isGap:
			failed = append(failed, variant{v, m, s})
		default:
			working = append(working, variant{v, m, s})
		}
	}
	if working == nil {
		working = failed
	}
	for _, v := range working {
		p.Variants = append(p.Variants, v.Variant)
	}
	if !isTS {
		return p.AppendHLS(nil), nil
	}
	join := func(i int, audio *manifest.Track) string {
		return working[i].muxer.joinedURI(working[i].snapshot, audio)
	}
	return hlsts.Index(&p, join, all[0].opt.Warn)
}

// A variant is an entry of a multivariant playlist, with what it describes.
type variant struct {
	manifest.Variant
	muxer    *Muxer
	snapshot *playlistSnapshot
}

// describe returns the muxer's entries in a multivariant playlist, with the newest codecs and captions.
func (m *Muxer) describe(s *playlistSnapshot, name string) (v manifest.Variant, renditions []manifest.Track) {
	g := *s.lastComplete()
	audio, subtitles := g.offered()
	name, wantsAAC := strings.CutPrefix(name, AACPrefix)
	audio = g.withDerived(audio, wantsAAC)
	g.init, g.program = s.open().init, s.program()
	v.Track = g.describeInit(g.init)
	if g.variant(audio) == videoOnly {
		v.Init, v.Bandwidth = g.init.Track(0), g.rates.muxed[0]
	}
	v.URI = m.playlistURI(name, g.variant(audio))
	if m.name == AudioMember && audio == nil {
		renditions = append(renditions, v.Track)
	}
	for _, t := range slices.Concat(audio, subtitles) {
		r := g.describeFurther(t)
		r.URI = m.playlistURI(name, rendition(t.Key))
		renditions = append(renditions, r)
	}
	return v, renditions
}
