package media

import (
	"context"
	"slices"
	"sync/atomic"
)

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

// A Promise stands for the data of a derived frame, which is converted only on demand. It is safe for concurrent use.
type Promise struct {
	Promiser Promiser
	Index    int64 // the frame's PTS divided by its duration
	// IsSubstitute says that another process may have served its own conversion of the frame, with other bytes.
	IsSubstitute bool

	data atomic.Pointer[[]byte]
}

// A Promiser converts the frames of one derived track.
type Promiser interface {
	// Await demands the data of p, and waits until it and all earlier promises have theirs, or never will.
	Await(ctx context.Context, p *Promise) error
	// Err returns why Await would fail now, or nil.
	Err() error
}

// Fulfill sets the data.
func (p *Promise) Fulfill(data []byte) { p.data.Store(&data) }

// Data returns the data, or nil.
func (p *Promise) Data() []byte {
	if data := p.data.Load(); data != nil {
		return *data
	}
	return nil
}
