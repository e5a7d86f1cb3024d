package manifest

import (
	"cmp"
	"regexp"
	"slices"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// tsHeader has the lowest version that allows fractional durations (RFC 8216 §7).
const tsHeader = "#EXTM3U\n#EXT-X-VERSION:3\n"

var tsCodec = regexp.MustCompile(`^((avc[13]|hvc1|hev1)\b.*|mp4a\.40\.([1-5]|29|3[2-4])|mp4a\.6[6-9B]|[ae]c-3|Opus)$`)

// TSCodecs splits RFC 6381 codec strings by whether MPEG-TS can carry them. It replaces those that exist only for MP4.
func TSCodecs(all []string) (carried, omitted []string) {
	for _, c := range all {
		switch {
		case c == "mp4a.69", c == "mp4a.6B":
			carried = append(carried, "mp4a.40.34")
		case tsCodec.MatchString(c):
			carried = append(carried, c)
		default:
			omitted = append(omitted, c)
		}
	}
	return carried, omitted
}

// withTSOverhead raises a bit rate by the packet headers, and by the stuffing after each frame.
func withTSOverhead(rate int64) int64 {
	const stuffingBitrate = 100_000
	if rate == 0 {
		return 0
	}
	return rate*188/184 + stuffingBitrate
}

// fitsTS reports whether MPEG-TS can carry the track, apart from any audio beside its video.
func (t *Track) fitsTS() bool { return tsCodec.MatchString(t.hlsCodecs()[0]) }

func (t *Track) hasCodec(some ...media.Codec) bool {
	return slices.Contains(some, media.CodecOf(t.Init.Codecs))
}

// TSAudio returns a copy of the track that goes into the variants of AppendTS, or nil. It has the default language and
// role, in AAC if there is a choice.
func TSAudio(tracks []Track) *Track { return menuOf(listed(tracks), media.Audio).bestForTS() }

func (m menu) bestForTS() *Track {
	if len(m) == 0 {
		return nil
	}
	carried := m.where((*Track).fitsTS)
	if alike := carried.where(m.best().isAlike); len(alike) > 0 {
		carried = alike
	}
	if len(carried) == 0 {
		return nil
	}
	return cmp.Or(m.inAAC(carried.best()), carried.best())
}

// inAAC returns the best AAC track with the language and role of t, or nil.
func (m menu) inAAC(t *Track) *Track {
	some := m.where(func(o *Track) bool { return o.isAlike(t) && o.hasCodec(media.AAC) })
	if len(some) == 0 {
		return nil
	}
	return some.best()
}

// forTS returns the audio to list, and the codecs of languages that are lost. Beside AAC, only AC-3 and E-AC-3 stay,
// for their surround sound. hls.js would choose Opus, which it plays silently in MPEG-TS.
func (m menu) forTS() (kept menu, omitted []string) {
	for _, t := range m {
		switch {
		case m.inAAC(t) != nil && !t.hasCodec(media.AAC, media.AC3, media.EAC3):
		case t.fitsTS():
			kept = append(kept, t)
		default:
			omitted = append(omitted, t.Init.Codecs)
		}
	}
	return kept, omitted
}

// A JoinFunc returns the URI of a media playlist whose segments have the video of a variant, and an audio rendition.
type JoinFunc func(variant int, audio *Track) string

// AppendTS is AppendHLS for MPEG-TS segments. Every variant contains the default audio, because simple devices ignore
// EXT-X-MEDIA. rename converts the URIs of all media playlists.
//
// It also returns the codecs that are left out. The text is nil if that leaves no variant.
func (p *Multivariant) AppendTS(b []byte, join JoinFunc, rename func(string) string) (text []byte, omitted []string) {
	renditions := listed(p.Renditions)
	main := menuOf(renditions, media.Audio).bestForTS()
	audio, omitted := menuOf(renditions, media.Audio).forTS()
	variants, lost := selectTSVariants(p.variantsWith(main, join))
	omitted = append(lost, omitted...)
	if variants == nil {
		return nil, omitted
	}
	for _, t := range slices.Concat(variants, renditions) {
		t.URI, t.isTS = rename(t.URI), true
	}
	var groups []group
	if len(audio) > 1 {
		for _, t := range audio {
			t.IsDefault = t == main
		}
		main.URI, main.Bandwidth, main.AverageBandwidth = "", 0, 0 // it is in the variants (RFC 8216 §4.3.4.2.1)
		groups = audioGroups(audio)
	}
	videos := menuOf(variants, media.Video)
	videos.equalizeFrameRates()
	b, shared := p.appendRenditions(append(b, tsHeader...), videos, groups, menuOf(renditions, media.Text))
	if groups == nil {
		groups = []group{{}}
	}
	for _, g := range groups {
		for _, v := range variants {
			b = g.appendVariant(b, v, shared)
		}
	}
	return b, omitted
}

// variantsWith returns copies of the variants. If audio is not nil, it replaces their own.
func (p *Multivariant) variantsWith(audio *Track, join JoinFunc) (all []*Track) {
	for i, v := range p.Variants {
		if audio == nil {
			all = append(all, &v.Track)
		} else if v.Kind == media.Video {
			t := *cmp.Or(v.Video, &v.Track)
			t.Init, t.URI = mp4.JoinInits(t.Init.Track(0), audio.Init), join(i, audio)
			t.Bandwidth += audio.Bandwidth
			t.AverageBandwidth += audio.AverageBandwidth
			all = append(all, &t)
		}
	}
	if all == nil && audio != nil {
		return []*Track{new(*audio)}
	}
	return all
}

// selectTSVariants returns the variants that MPEG-TS can carry, and the codecs that it cannot. Silent variants are a
// last resort, since a device would switch to one to save bandwidth.
func selectTSVariants(all []*Track) (selected []*Track, omitted []string) {
	var silent []*Track
	for _, v := range all {
		carried, other := TSCodecs(v.hlsCodecs())
		omitted = append(omitted, other...)
		switch {
		case !v.fitsTS():
		case v.Kind == media.Video && len(carried) == 1:
			silent = append(silent, v)
		default:
			selected = append(selected, v)
		}
	}
	if selected == nil {
		return silent, omitted
	}
	return selected, omitted
}
