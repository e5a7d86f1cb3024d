package diagnose

import (
	"cmp"
	"fmt"
	"slices"

	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/output/derive"
)

// CanChoose reports whether the output carries t if that is the only audio track.
func (o *Format) CanChoose(f *live.Feed, tracks []media.Track, t *media.Track) bool {
	return t.Kind == media.Audio && slices.Contains(o.Carried(f, media.WithAudio(tracks, t.ID)), *t)
}

// Includes reports whether the tracks of an output have t, or one that is derived from it and available.
func Includes(f *live.Feed, carried []media.Track, t *media.Track) bool {
	return slices.ContainsFunc(carried, func(c media.Track) bool {
		return c.OriginalID() == t.ID && (!c.IsDerived || derive.Err(f, &c) == nil)
	})
}

// plays is CanChoose without MP2, which browsers do not decode.
func (o *Format) plays(f *live.Feed, tracks []media.Track) func(*media.Track) bool {
	return func(t *media.Track) bool { return t.Codec == o.Derived || !t.IsMP2 && o.CanChoose(f, tracks, t) }
}

// Converted returns the tracks that a new viewer of the output can get as derived ones.
func (o *Format) Converted(f *live.Feed, tracks []media.Track) []media.Track {
	if o.Derived == "" {
		return nil
	}
	isUnavailable := func(t media.Track) bool { return derive.Err(f, new(media.Derive(&t, o.Derived))) != nil }
	return slices.DeleteFunc(derive.Originals(tracks, o.plays(f, tracks)), isUnavailable)
}

// ChooseAudio returns the ID of the audio track for a query, which may be a derived one, or media.DefaultAudio if the
// output carries that anyway. If the output has no such track, the result is the default with a warning.
func (o *Format) ChooseAudio(f *live.Feed, query string) (id int, warning string) {
	_, sections := f.Elementary()
	tracks, wanted := media.Tracks(sections), live.Language(query)
	t, _ := o.preferredAudio(f, tracks, query)
	isCarried := func(c *media.Track) bool { return t != nil && c.ID == t.OriginalID() || o.CanChoose(f, tracks, c) }
	inLanguage := media.SelectLanguage(tracks, wanted, isCarried)
	if inLanguage == nil && wanted != "" {
		warning = fmt.Sprintf("the stream has no audio %+.40q for %s; using the default", wanted, o.Name)
	}
	t = cmp.Or(t, inLanguage)
	if t == nil || slices.Contains(o.Carried(f, tracks), *t) {
		return media.DefaultAudio, warning
	}
	return t.ID, warning
}

// ConversionErr returns why the audio for a query is not converted although it should be, or nil.
func (o *Format) ConversionErr(f *live.Feed, query string) error {
	_, sections := f.Elementary()
	_, err := o.preferredAudio(f, media.Tracks(sections), query)
	return err
}

// RefuseAAC returns a refusal if a query asks for AAC, and the conversion to that is unavailable.
func (o *Format) RefuseAAC(f *live.Feed, query string) error {
	if err := o.ConversionErr(f, query); err != nil && live.AudioCodec(query) == live.AudioAAC {
		return ffmpeg.Refusal(err)
	}
	return nil
}

// preferredAudio returns the track for a query if that is derived or was asked for as AAC, and otherwise nil. If the
// conversion is unavailable, it reports and returns the reason instead.
func (o *Format) preferredAudio(f *live.Feed, tracks []media.Track, query string) (*media.Track, error) {
	to, plays, asked := o.Derived, o.plays(f, tracks), live.AudioCodec(query)
	wantsAAC := asked == live.AudioAAC && to != media.Opus
	if wantsAAC {
		to, plays = media.AAC, (*media.Track).IsAAC
	} else if to == "" || asked == live.AudioOriginal {
		return nil, nil
	}
	originals := derive.Originals(tracks, plays)
	isOffered := func(t *media.Track) bool { return slices.Contains(originals, *t) || plays(t) }
	t := media.SelectLanguage(tracks, live.Language(query), isOffered)
	t = cmp.Or(t, media.Select(tracks, media.Audio, isOffered))
	switch {
	case t != nil && slices.Contains(originals, *t):
		t = new(media.Derive(t, to))
		if err := derive.Err(f, t); err != nil {
			derive.Report(f, err)
			return nil, err
		}
	case !wantsAAC:
		return nil, nil
	}
	return t, nil
}
