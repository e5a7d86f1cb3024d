package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

// A Format says which tracks one kind of output carries.
type Format struct {
	Name      string      // in messages
	PassesTS  bool        // it carries all of an MPEG-TS feed
	HasLadder bool        // it carries alternate video too
	Derived   media.Codec // to which audio is converted if the output cannot carry it; "" for only on request
	// Carried returns those of a feed's tracks that the output would carry if the feed had no others.
	Carried func(*live.Feed, []media.Track) []media.Track
}

// maxTracks is the most tracks of a flow, as of an SDP. A PMT may list more.
const maxTracks = 32

// Formats are the outputs that an edge offers.
type Formats []Format

// Omissions implements live.OmissionFunc.
func (all Formats) Omissions(f *live.Feed, tracks []media.Track) []string {
	unsupported, onRequest := make([][]string, len(tracks)), make([][]string, len(tracks))
	for _, o := range all {
		if o.PassesTS && f.IsTS() {
			continue
		}
		carried, converted := o.Carried(f, tracks), o.Converted(f, tracks)
		main := media.Select(tracks, media.Audio, media.Any)
		for i, t := range tracks {
			switch {
			case t.ID >= maxTracks:
				unsupported[i] = append(unsupported[i], o.Name)
			case Includes(f, carried, &t), o.HasLadder && t.Role == media.Alternate:
			case slices.Contains(converted, t) && t == *main:
			case slices.Contains(converted, t), o.CanChoose(f, tracks, &t):
				onRequest[i] = append(onRequest[i], o.Name)
			default:
				unsupported[i] = append(unsupported[i], o.Name)
			}
		}
	}
	texts := make([]string, len(tracks))
	for i, key := range media.Keys(tracks) {
		var reasons []string
		if names := onRequest[i]; names != nil {
			if media.SelectLanguage(tracks, tracks[i].Language, media.Any) == &tracks[i] {
				key = tracks[i].Language
			}
			reasons = append(reasons, strings.Join(names, ", ")+": only one audio track is carried; use ?lang="+key)
		}
		if names := unsupported[i]; names != nil {
			reasons = append(reasons, strings.Join(names, ", ")+": "+describeUnsupported(f, tracks, &tracks[i]))
		}
		texts[i] = strings.Join(reasons, ". ")
	}
	return texts
}

// describeUnsupported says why an output cannot carry t, which is one of tracks.
func describeUnsupported(f *live.Feed, tracks []media.Track, t *media.Track) string {
	switch {
	case t.ID >= maxTracks:
		return fmt.Sprintf("only the first %d tracks are carried", maxTracks)
	case t.Codec == media.WebVTT:
		return "subtitles are not carried"
	case t.Kind == media.Text && t.Codec == media.Teletext:
		return "teletext in this script is not supported"
	case t.Kind == media.Text:
		return "only text subtitles are supported, and no images"
	case t.Kind == media.Data:
		return "markers and metadata of this type are not carried"
	case t.Kind == media.Video && media.Select(tracks, media.Video, media.Is(t.Codec)) != t:
		return "only one video track is carried"
	case !f.IsTS() && t.ID >= len(f.SDP.Media):
		return "the codec is not supported, or the track has started late"
	}
	return "the codec is not supported"
}
