package media

import (
	"slices"

	"weir/proxy/format/sdp"
)

// Match pairs the tracks of a new source with those that a stream has. For each section of next, it returns the index
// of its counterpart in have, or -1.
//
// ok reports whether viewers can continue. For that, the video, the main audio and any data tracks must be compatible
// in the sense of sdp.Compatible. Further audio tracks, alternate video and sparse tracks are optional: they may come
// and go, and are recognized by their language and role.
func Match(have, next []sdp.Media, strict bool) (index []int, ok bool) {
	m := matcher{have: have, next: next, strict: strict, index: slices.Repeat([]int{-1}, len(next))}
	ok = m.pairInOrder()
	ok = m.pairMainAudio() && ok
	for _, isAlike := range []func(a, b *Track) bool{hasSameLabels, hasUnknownLanguage} {
		for i := range have {
			if isOptional(&have[i]) && have[i].IsPlayable() && !slices.Contains(m.index, i) {
				m.pair(i, isAlike)
			}
		}
	}
	return m.index, ok
}

// Compatible reports whether the viewers of have can continue with next. See Match.
func Compatible(have, next *sdp.Session, strict bool) bool {
	_, ok := Match(have.Media, next.Media, strict)
	return ok
}

// IsSparse reports whether a media section has a sparse codec.
func IsSparse(m *sdp.Media) bool { return Codec(m.Encoding).IsSparse() }

// IsSidecar is Track.IsSidecar for a media section.
func IsSidecar(m *sdp.Media) bool { return m.Attribute("x-sidecar") == "1" }

// Exclude makes a flow ignore an audio section, without renumbering the others. As a sidecar it is hidden and optional,
// and a missing one is never added.
func Exclude(m *sdp.Media) {
	m.Missing = true
	m.SetAttribute("x-sidecar", "1")
}

// IsAlternate reports whether a media section has the role Alternate.
func IsAlternate(m *sdp.Media) bool { return Role(m.Attribute("x-role")) == Alternate }

// WithheldAttribute marks the first media section of a description for another edge, if alternate video is left out.
const WithheldAttribute = "x-alternates-withheld"

// IsHidden reports whether a media section is of no use to RTP viewers: a sparse track, a sidecar or alternate video.
func IsHidden(m *sdp.Media) bool { return IsSparse(m) || IsSidecar(m) || IsAlternate(m) }

func isAudio(m *sdp.Media) bool { return Kind(m.Type) == Audio && !m.BackChannel }

func isOptional(m *sdp.Media) bool { return isAudio(m) || IsHidden(m) }

func hasSameLabels(a, b *Track) bool { return a.Language == b.Language && a.Role == b.Role }

func hasUnknownLanguage(a, b *Track) bool {
	return a.Kind == Audio && a.Role == b.Role && (a.Language == "" || b.Language == "")
}

// A matcher holds the arguments and the result of Match.
type matcher struct {
	have, next []sdp.Media
	strict     bool
	index      []int
}

func (m *matcher) fits(i, j int) bool {
	return sdp.Compatible(&sdp.Session{Media: m.have[i : i+1]}, &sdp.Session{Media: m.next[j : j+1]}, m.strict)
}

// pairInOrder pairs the tracks that are not optional, and reports whether all of them fit.
func (m *matcher) pairInOrder() (ok bool) {
	required := func(all []sdp.Media) (indexes []int) {
		for i := range all {
			if !isOptional(&all[i]) {
				indexes = append(indexes, i)
			}
		}
		return indexes
	}
	have, next := required(m.have), required(m.next)
	for n := range min(len(have), len(next)) {
		m.index[next[n]] = have[n]
	}
	return slices.EqualFunc(have, next, m.fits)
}

// pairMainAudio finds a source for the main audio, in another language if necessary, and reports whether that fits.
func (m *matcher) pairMainAudio() (ok bool) {
	i, j := mainAudio(m.have), mainAudio(m.next)
	switch {
	case i < 0 || j < 0:
		return i == j
	case m.pair(i, hasSameLabels):
		return true
	case !m.fits(i, j) && m.pair(i, func(_, b *Track) bool { return b.Role == Main }):
		return true
	}
	m.index[j] = i
	return m.fits(i, j)
}

// mainAudio returns the index of the audio track that most viewers get, or -1.
func mainAudio(all []sdp.Media) int {
	if t := Select(Tracks(all), Audio, func(t *Track) bool { return !t.IsSidecar }); t != nil {
		return t.ID
	}
	return slices.IndexFunc(all, func(m sdp.Media) bool { return isAudio(&m) && !IsSidecar(&m) })
}

// pair pairs track i with the first free track of the new source that fits and is alike, if there is one.
func (m *matcher) pair(i int, isAlike func(a, b *Track) bool) (ok bool) {
	ours := TrackOf(&m.have[i], i)
	for _, theirs := range Tracks(m.next) {
		if j := theirs.ID; m.index[j] < 0 && isAlike(&ours, &theirs) && m.fits(i, j) {
			m.index[j] = i
			return true
		}
	}
	return false
}
