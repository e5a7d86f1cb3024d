package media

import "slices"

// A derived track is stereo, at these rates.
const (
	DerivedSampleRate = 48000
	DerivedBitRate    = 128000
)

// derivedIDStep is above the ID of any track of a source.
const derivedIDStep = 1 << 10

// Derive returns the track that results from converting t to AAC or Opus.
func Derive(t *Track, to Codec) Track {
	d, _ := AACTrack([]byte{0x11, 0x90})
	d.ID = t.ID + derivedIDStep
	if to == Opus {
		d = OpusTrack(nil)
		d.ID = t.ID + 2*derivedIDStep
	}
	d.Language, d.Role, d.Label, d.IsDefault = t.Language, t.Role, t.Label, t.IsDefault
	d.IsDerived, d.BitRate = true, DerivedBitRate
	return d
}

// OriginalID returns the ID of the track from which t is derived, or else its own.
func (t *Track) OriginalID() int { return t.ID % derivedIDStep }

// Unplayable returns the audio tracks from which to derive others, because plays accepts no track in their language
// and role. If such content comes in several codecs, the first one counts.
func Unplayable(tracks []Track, plays func(*Track) bool) (some []Track) {
	for _, t := range tracks {
		replaces := func(o Track) bool { return o.Kind == Audio && hasSameLabels(&t, &o) && plays(&o) }
		precedes := func(o Track) bool { return hasSameLabels(&t, &o) && o.Codec != t.Codec }
		if t.Kind == Audio && !slices.ContainsFunc(tracks, replaces) && !slices.ContainsFunc(some, precedes) {
			some = append(some, t)
		}
	}
	return some
}
