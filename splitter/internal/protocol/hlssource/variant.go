package hlssource

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
)

// These patterns match entries of a CODECS attribute, which also names the formats of subtitles (RFC 8216 §6.2.4).
var (
	supportedVideo   = regexp.MustCompile(`(?i)(^|,)\s*(avc[13]|hvc1|hev1)`)
	h265Video        = regexp.MustCompile(`(?i)(^|,)\s*(hvc1|hev1)`)
	unsupportedVideo = regexp.MustCompile(`(?i)(^|,)\s*(av01|vp0[89]|dv[ah]|dav1|vv[ci]1|mp[24]v|mjpg)`)
	supportedAudio   = regexp.MustCompile(`(?i)(^|,)\s*(mp4a|ac-3|opus)`)
	unsupportedAudio = regexp.MustCompile(`(?i)(^|,)\s*(ec-3|ac-4|dts|mh[am]|flac|alac|apac)`)
)

// How much of a variant can be played, from worst to best.
const (
	scoreNothing = iota
	scoreAudioOnly
	scoreVideoOnly
	scoreEAC3 // fewer outputs and players support it than other audio
	scoreAll
)

// codecScore rates a variant by its CODECS attribute.
func codecScore(codecs string) int {
	hasVideo, hasAudio := supportedVideo.MatchString(codecs), supportedAudio.MatchString(codecs)
	switch {
	case codecs == "", hasVideo && (hasAudio || !unsupportedAudio.MatchString(codecs)):
		return scoreAll
	case hasVideo && strings.Contains(strings.ToLower(codecs), "ec-3"):
		return scoreEAC3
	case hasVideo:
		return scoreVideoOnly
	case hasAudio && !unsupportedVideo.MatchString(codecs):
		return scoreAudioOnly
	}
	return scoreNothing
}

// rankVariants returns the variant streams of a multivariant playlist, best first: by codecs, then by bandwidth, and
// then in the playlist's order, in which backups follow their primary.
func rankVariants(h *playlist.HLS) []playlist.Variant {
	var byScore [scoreAll + 1][]playlist.Variant
	for _, v := range h.Variants {
		if score := codecScore(v.Codecs); !v.IFrames && !v.Rendition {
			byScore[score] = append(byScore[score], v)
		}
	}
	for _, all := range byScore {
		slices.SortStableFunc(all, func(a, b playlist.Variant) int { return cmp.Compare(b.Bandwidth, a.Bandwidth) })
	}
	slices.Reverse(byScore[:])
	return slices.Concat(byScore[:]...)
}

// variantAt returns the variant of a given rank, or the last one if there are fewer.
func variantAt(h *playlist.HLS, rank int) *playlist.Variant {
	all := rankVariants(h)
	if len(all) == 0 {
		return &playlist.Variant{}
	}
	return &all[min(rank, len(all)-1)]
}

// rankURI returns a playlistFollower.choose for the variant of a given rank.
func rankURI(rank int) func(*playlist.HLS) string {
	return func(h *playlist.HLS) string { return variantAt(h, rank).URI }
}

// forChild returns a follower for the media playlist that choose picks from the multivariant playlist parent, which was
// found at base. The new follower has not loaded its playlist yet.
func (l *playlistFollower) forChild(
	parent *playlist.HLS, base *url.URL, choose func(*playlist.HLS) string,
) (child *playlistFollower, err error) {
	child = newPlaylistFollower(l.client)
	child.gate, child.newest, child.substitute = l.gate, l.newest, l.substitute
	l.newest.Store(newMultivariant(parent, base))
	child.sourceURL, child.parent, child.choose = l.sourceURL, parent, choose
	child.currentURL, err = resolve(base, choose(parent))
	return child, err
}

// forExtra returns a follower for an extra in the multivariant playlist that lists l.
func (l *playlistFollower) forExtra(choose func(*playlist.HLS) string, segmentBytes int64) *playlistFollower {
	child := newPlaylistFollower(l.client)
	child.gate, child.newest, child.substitute = l.gate, l.newest, l.substitute
	child.isExtra, child.choose = true, choose
	child.limitMemory(segmentBytes)
	return child
}

// renditionURI returns a playlistFollower.choose for a rendition.
func renditionURI(m playlist.Media) func(*playlist.HLS) string {
	return func(h *playlist.HLS) string {
		i := slices.IndexFunc(h.Media, func(o playlist.Media) bool { return o.URI == m.URI })
		if i < 0 { // it has a new token
			i = slices.IndexFunc(h.Media, func(o playlist.Media) bool {
				return o.Type == m.Type && o.GroupID == m.GroupID && o.Name == m.Name && o.Language == m.Language
			})
		}
		if i < 0 {
			return m.URI
		}
		return h.Media[i].URI
	}
}

// variantURI returns a playlistFollower.choose for a variant of parent. Its URI may get a new token, and some servers
// measure its BANDWIDTH anew, so it is found by its rank, unless variants have come or gone.
func variantURI(parent *playlist.HLS, v playlist.Variant) func(*playlist.HLS) string {
	before := rankVariants(parent)
	rank := slices.IndexFunc(before, func(o playlist.Variant) bool { return o.URI == v.URI })
	return func(h *playlist.HLS) string {
		all := rankVariants(h)
		if len(all) == len(before) {
			return all[rank].URI
		}
		for _, o := range all {
			if o.Bandwidth == v.Bandwidth && o.Codecs == v.Codecs {
				return o.URI
			}
		}
		return v.URI
	}
}

// defaultVariants is how many variants are pulled without the option variants.
const defaultVariants = 8

// lowerVariants returns the variants whose video may form a ladder of at most limit with the first of ranked. It skips
// backups, which have the same bandwidth, and variants that differ only in their audio.
func lowerVariants(ranked []playlist.Variant, limit int) (lower []playlist.Variant) {
	taken := ranked[:1:1]
	for _, v := range ranked[1:] {
		isCovered := func(o playlist.Variant) bool { return o.Bandwidth <= v.Bandwidth || o.URI == v.URI }
		if len(taken) < limit && codecScore(v.Codecs) >= scoreVideoOnly && !slices.ContainsFunc(taken, isCovered) {
			taken = append(taken, v)
		}
	}
	return taken[1:]
}

// videoOf returns the track for a variant's video, which is declared before any of it is downloaded. Without CODECS, it
// is taken for H.264.
func videoOf(v *playlist.Variant) media.Track {
	t := media.Track{
		Kind: media.Video, Codec: media.H264, Config: "packetization-mode=1", ClockRate: tsrtp.ClockRate,
		Role: media.Alternate, BitRate: media.PlausibleBitRate(float64(v.Bandwidth) / 1000),
	}
	if h265Video.MatchString(v.Codecs) {
		t.Codec, t.Config = media.H265, ""
	}
	return t
}
