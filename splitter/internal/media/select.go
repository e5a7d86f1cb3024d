package media

import (
	"cmp"
	"slices"
	"strings"
)

// Select returns the track of a kind for an output that carries only one, or nil. The content comes first: that of the
// default track, or else of the first main track. If the output supports no track with that content, it gets the next
// best. Among the tracks with the chosen content, the first of prefers that accepts any decides.
func Select(tracks []Track, kind Kind, supports func(*Track) bool, prefers ...func(*Track) bool) *Track {
	best := func(accepts func(*Track) bool, like *Track) (found *Track) {
		for i := range tracks {
			t := &tracks[i]
			isCandidate := t.Kind == kind && (like == nil || hasSameLabels(t, like))
			isBetter := found == nil || t.rank() < found.rank()
			if isCandidate && isBetter && accepts(t) {
				found = t
			}
		}
		return found
	}
	chosen := cmp.Or(best(supports, best(Any, nil)), best(supports, nil))
	for _, isPreferred := range prefers {
		if t := best(func(t *Track) bool { return isPreferred(t) && supports(t) }, chosen); t != nil {
			return t
		}
	}
	return chosen
}

// commonCodecs are the preferences of Select for the audio that most players decode.
var commonCodecs = []func(*Track) bool{
	Is(AAC, LATM, Opus, MultiOpus),
	(*Track).IsMP3,
	Is(MPEGAudio, AC3, EAC3, FLAC),
}

// SelectMain is Select for the video and then the audio of a file. It returns their indexes; either may be missing.
func SelectMain(tracks []Track) (main []int) {
	for _, kind := range []Kind{Video, Audio} {
		if t := Select(tracks, kind, Any, commonCodecs...); t != nil {
			main = append(main, slices.Index(tracks, *t))
		}
	}
	return main
}

func (t *Track) rank() int {
	switch {
	case t.IsDefault:
		return 0
	case t.Role == Main:
		return 1
	}
	return 2
}

// Is returns a predicate for Select that accepts the given codecs.
func Is(codecs ...Codec) func(*Track) bool {
	return func(t *Track) bool { return slices.Contains(codecs, t.Codec) }
}

// Any is the predicate for Select that accepts every track.
func Any(*Track) bool { return true }

// SelectLanguage returns the audio track that a user means by a key, a tag or an ISO 639 code, among those that an
// output supports. A tag matches other regions of its language if it has no exact match. It returns nil if there is
// none.
func SelectLanguage(tracks []Track, wanted string, supports func(*Track) bool) *Track {
	if i := slices.Index(Keys(tracks), wanted); i >= 0 {
		return Select(tracks[i:i+1], Audio, supports)
	}
	tag := LanguageTag(wanted)
	if tag == "" {
		return nil
	}
	isExact := func(t *Track) bool { return t.Language == tag && supports(t) }
	isRelated := func(t *Track) bool { return baseOf(t.Language) == baseOf(tag) && supports(t) }
	return cmp.Or(Select(tracks, Audio, isExact, commonCodecs...), Select(tracks, Audio, isRelated, commonCodecs...))
}

func baseOf(tag string) string {
	base, _, _ := strings.Cut(tag, "-")
	return base
}

// DefaultAudio stands for no choice where the ID of an audio track is expected.
const DefaultAudio = -1

// WithAudio returns the tracks without any audio other than the one with the given ID, which may be derived from one
// of them. It returns all of them for DefaultAudio.
func WithAudio(tracks []Track, id int) []Track {
	if id == DefaultAudio {
		return tracks
	}
	tracks = slices.Clone(tracks)
	for i := range tracks {
		switch t := &tracks[i]; id - t.ID {
		case derivedIDStep:
			*t = Derive(t, AAC)
		case 2 * derivedIDStep:
			*t = Derive(t, Opus)
		}
	}
	return slices.DeleteFunc(tracks, func(t Track) bool { return t.Kind == Audio && t.ID != id })
}
