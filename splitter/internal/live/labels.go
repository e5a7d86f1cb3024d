package live

import (
	"slices"
	"strconv"
	"strings"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

// newFlow returns a flow whose tracks have the labels of the source's options. Since they are in its SDP, all outputs
// and downstream edges agree on them.
func (f *Feed) newFlow(desc *sdp.Session) *flow.Flow {
	created := f.reg.cfg.Pool.New(f.Label(desc))
	created.LabelTracks(f.Label)
	return created
}

// IsAudioOff reports whether the source's options leave out its audio.
func (f *Feed) IsAudioOff() bool { return slices.Contains(f.labels.Audio, "off") }

// Label returns desc with the source's options applied. It does not modify desc.
func (f *Feed) Label(desc *sdp.Session) *sdp.Session {
	o := &f.labels
	if o.Lang == "" && len(o.Audio)+len(o.Captions) == 0 {
		return desc
	}
	desc = new(*desc)
	desc.Media = slices.Clone(desc.Media)
	var audio []*sdp.Media
	for i := range desc.Media {
		switch m := &desc.Media[i]; {
		case m.Type == "audio" && f.IsAudioOff():
			media.Exclude(m)
		case m.Type == "audio" && !m.BackChannel:
			audio = append(audio, m)
		case m.Type == "video" && len(o.Captions) > 0:
			m.SetAttribute("x-captions", withCaptions(o.Captions, m.Attribute("x-captions")))
		}
	}
	for _, option := range o.Audio {
		number, code, _ := strings.Cut(option, ":")
		if n, _ := strconv.Atoi(number); n >= 1 && n <= len(audio) {
			audio[n-1].SetAttribute("lang", media.LanguageTag(code))
		}
	}
	if t := media.SelectLanguage(media.Tracks(desc.Media), o.Lang, media.Any); t != nil {
		for _, m := range audio {
			m.SetAttribute("x-default", "")
		}
		desc.Media[t.ID].SetAttribute("x-default", "1")
	}
	return desc
}

// withCaptions returns the value of media.Track.Captions that has the configured entries before the declared ones.
func withCaptions(configured []string, declared string) string {
	var entries []string
	for _, c := range media.ParseCaptions(strings.Join(configured, ",") + "," + declared) {
		entries = append(entries, strings.TrimSuffix(c.ID+":"+c.Language, ":"))
	}
	return strings.Join(entries, ",")
}
