package manifest

import (
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
)

// An MPD is a DASH manifest.
type MPD struct {
	Live               *Live         // nil for a static MPD
	Duration           time.Duration // of a static MPD, or of a live one that has ended
	MinBufferTime      time.Duration
	MaxSegmentDuration time.Duration
	Periods            []Period
}

// Live has the attributes of a dynamic MPD, whose timeline is Unix time.
type Live struct {
	PublishTime       time.Time
	UpdateInterval    time.Duration
	TimeShiftDepth    time.Duration
	PresentationDelay time.Duration
}

// AppendMPD appends the MPD to b. A dynamic MPD lacks its end, which AppendLiveEnd adds for each response.
func (m *MPD) AppendMPD(b []byte) []byte {
	b = append(b, xml.Header+
		`<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" profiles="urn:mpeg:dash:profile:isoff-live:2011"`...)
	if m.Live != nil && m.Duration == 0 {
		l := m.Live
		b = fmt.Appendf(b, ` type="dynamic" availabilityStartTime="1970-01-01T00:00:00Z" publishTime="%s"`+
			` minimumUpdatePeriod="PT%.3gS" timeShiftBufferDepth="PT%.3fS" suggestedPresentationDelay="PT%.7gS"`+
			` minBufferTime="PT%.3gS"`, appendDate(nil, l.PublishTime), l.UpdateInterval.Seconds(),
			l.TimeShiftDepth.Seconds(), l.PresentationDelay.Round(time.Second/10).Seconds(), m.MinBufferTime.Seconds())
	} else {
		b = fmt.Appendf(b, ` type="static" mediaPresentationDuration="PT%.3fS" minBufferTime="PT%.3fS"`,
			m.Duration.Seconds(), m.MinBufferTime.Seconds())
	}
	if m.Live != nil && m.Duration > 0 { // dash.js ends only if the type changes; the timeline stays
		b = fmt.Appendf(b, ` availabilityStartTime="1970-01-01T00:00:00Z" publishTime="%s"`,
			appendDate(nil, m.Live.PublishTime))
	}
	b = fmt.Appendf(b, ` maxSegmentDuration="PT%.3fS">`+"\n", m.MaxSegmentDuration.Seconds())
	for _, p := range m.Periods {
		b = m.appendPeriod(b, p)
	}
	if m.Live == nil || m.Duration > 0 {
		b = append(b, "</MPD>\n"...)
	}
	return b
}

// AppendLiveEnd appends the end of a dynamic MPD, with the current time for players whose clock is wrong.
func AppendLiveEnd(b []byte, now time.Time) []byte {
	b = append(b, `<UTCTiming schemeIdUri="urn:mpeg:dash:utc:direct:2014" value="`...)
	return append(appendDate(b, now), "\"/>\n</MPD>\n"...)
}

func (m *MPD) appendPeriod(b []byte, p Period) []byte {
	b = append(b, "<Period"...)
	if p.ID != "" {
		b = fmt.Appendf(b, ` id="%s" start="PT%.3fS"`, p.ID, p.Start.Seconds())
	}
	b = p.appendEvents(append(b, ">\n"...))
	for _, set := range p.adaptationSets() {
		b = m.appendAdaptationSet(b, set)
	}
	return append(b, "</Period>\n"...)
}

// appendEvents appends the period's splices (SCTE 214-1 §6.7.4), with times in milliseconds.
func (p *Period) appendEvents(b []byte) []byte {
	if len(p.Splices) == 0 {
		return b
	}
	b = append(b, `<EventStream schemeIdUri="urn:scte:scte35:2014:xml+bin" timescale="1000">`+"\n"...)
	for _, s := range p.Splices {
		b = fmt.Appendf(b, `<Event id="%d" presentationTime="%d"`, s.ID, max(0, s.Time.Add(-p.Start).UnixMilli()))
		if s.Duration > 0 {
			b = fmt.Appendf(b, ` duration="%d"`, s.Duration.Milliseconds())
		}
		b = append(b, `><Signal xmlns="http://www.scte.org/schemas/35/2016"><Binary>`...)
		b = append(base64.StdEncoding.AppendEncode(b, s.Section), "</Binary></Signal></Event>\n"...)
	}
	return append(b, "</EventStream>\n"...)
}

var mimeTypes = map[media.Kind]string{media.Video: "video/mp4", media.Audio: "audio/mp4", media.Text: "application/mp4"}

func (m *MPD) appendAdaptationSet(b []byte, s *adaptationSet) []byte {
	first := s.members[0]
	b = append(b, "<AdaptationSet"...)
	if m.Live != nil || s.switchable != nil { // players match the sets of successive MPDs by ID
		b = fmt.Appendf(b, ` id="%d"`, s.id)
	}
	b = fmt.Appendf(b, ` contentType="%s" mimeType="%s"`, first.Kind, mimeTypes[first.Kind])
	if first.Language != "" {
		b = fmt.Appendf(b, ` lang="%s"`, first.Language)
	}
	if m.Live != nil || len(s.members) > 1 {
		b = append(b, ` segmentAlignment="true"`...)
	}
	sapType := 1
	for _, r := range s.members {
		if r.Kind == media.Video {
			sapType = CommonSAPType(sapType, r.SAPType)
		}
	}
	if sapType > 0 {
		b = fmt.Appendf(b, ` startWithSAP="%d"`, sapType)
	}
	hasOnePicture := len(s.members) == 1 && first.Kind == media.Video // several may differ in their aspect ratio
	if hasOnePicture && first.display().IsAnamorphic() {
		b = fmt.Appendf(b, ` par="%s"`, first.display().PAR())
	}
	b = s.appendDescriptors(append(b, ">\n"...))
	for _, r := range s.members {
		b = m.appendRepresentation(b, r)
	}
	return append(b, "</AdaptationSet>\n"...)
}

// switchingScheme lets players adapt between AdaptationSets (ISO/IEC 23009-1 §5.3.3.5).
const switchingScheme = "urn:mpeg:dash:adaptation-set-switching:2016"

// SwitchingParameter is the query parameter of ForQuery.
const SwitchingParameter = "switching"

var switchingProperty = regexp.MustCompile(`<SupplementalProperty schemeIdUri="` + switchingScheme + `".*\n`)

// ForQuery returns an MPD as requested. With switching=0, players do not adapt between unaligned renditions.
// That is for ExoPlayer, which merges switchable sets and then takes their segments for aligned.
func ForQuery(mpd []byte, query url.Values) []byte {
	if query.Get(SwitchingParameter) != "0" {
		return mpd
	}
	return switchingProperty.ReplaceAll(mpd, nil)
}

// appendDescriptors appends what describes the content of a set, in the order of the schema.
func (s *adaptationSet) appendDescriptors(b []byte) []byte {
	if s.switchable != nil {
		b = appendDescriptor(b, "SupplementalProperty", switchingScheme, strings.Join(s.switchable, ","))
	}
	if slices.ContainsFunc(s.members, func(r *Representation) bool { return r.HasID3 }) {
		b = appendDescriptor(b, "InbandEventStream", media.ID3Scheme, "")
	}
	if slices.ContainsFunc(s.members, func(r *Representation) bool { return r.HasSCTE35 }) {
		b = appendDescriptor(b, "InbandEventStream", media.SCTE35Scheme, "")
	}
	t := s.members[0]
	if s.label == "" {
		return appendCaptionDescriptors(b, media.ParseCaptions(t.Captions))
	}
	const roles = "urn:mpeg:dash:role:2011"
	b = appendStrings(b, "<Label>", escape(s.label), "</Label>\n")
	role := string(t.Role)
	switch {
	case t.Role == media.Description, t.Role == media.HardOfHearing:
		b = appendDescriptor(b, "Accessibility", roles, role)
	case t.Role != media.Main:
	case t.Kind == media.Text:
		role = "subtitle"
	case s.isMain:
		role = "main"
	default:
		role = "alternate"
	}
	return appendDescriptor(b, "Role", roles, escape(role))
}

// appendCaptionDescriptors declares closed captions (SCTE 214-1 §7.2).
func appendCaptionDescriptors(b []byte, all []media.Caption) []byte {
	var channels, services []string
	for _, c := range all {
		code := media.ISO639(c.Language)
		if number, isService := strings.CutPrefix(c.ID, "SERVICE"); isService {
			services = append(services, number+"=lang:"+code)
		} else {
			channels = append(channels, c.ID+"="+code)
		}
	}
	if channels != nil {
		b = appendDescriptor(b, "Accessibility", "urn:scte:dash:cc:cea-608:2015", strings.Join(channels, ";"))
	}
	if services != nil {
		b = appendDescriptor(b, "Accessibility", "urn:scte:dash:cc:cea-708:2015", strings.Join(services, ";"))
	}
	return b
}

func appendDescriptor(b []byte, element, scheme, value string) []byte {
	return appendStrings(b, "<", element, ` schemeIdUri="`, scheme, `" value="`, value, "\"/>\n")
}

func (m *MPD) appendRepresentation(b []byte, r *Representation) []byte {
	b = fmt.Appendf(b, `<Representation id="%s"`, r.Key)
	if r.Kind != media.Text {
		b = fmt.Appendf(b, ` bandwidth="%d" codecs="%s"`, max(r.Bandwidth, 1), r.Init.Codecs)
	}
	switch r.Kind {
	case media.Video:
		b = m.appendVideo(b, &r.Track)
	case media.Audio:
		b = fmt.Appendf(b, ` audioSamplingRate="%d">`+"\n", r.config().SampleRate)
		if n := r.config().Channels; n > 0 {
			const scheme = "urn:mpeg:dash:23003:3:audio_channel_configuration:2011"
			b = appendDescriptor(b, "AudioChannelConfiguration", scheme, fmt.Sprint(n))
		}
	default:
		b = append(b, ` bandwidth="2000" codecs="wvtt">`+"\n"...)
	}
	return append(m.appendTemplate(b, &r.Template), "</Representation>\n"...)
}

// appendVideo completes the start tag of a Representation, and declares HDR (ISO/IEC 23091-2).
func (m *MPD) appendVideo(b []byte, t *Track) []byte {
	b = fmt.Appendf(b, ` width="%d" height="%d" frameRate="%s"`, t.Init.Width, t.Init.Height, m.frameRate(t.FrameRate))
	if d := t.display(); d.IsAnamorphic() {
		b = fmt.Appendf(b, ` sar="%s"`, d.SAR())
	}
	b = append(b, ">\n"...)
	if f := bmff.VideoFormatOf(t.Init.Bytes); f.Range() != "" {
		const scheme = "urn:mpeg:mpegB:cicp:TransferCharacteristics"
		b = appendDescriptor(b, "SupplementalProperty", scheme, fmt.Sprint(f.Transfer))
	}
	return b
}

// frameRate formats a frame rate as a fraction. A live rate is a measurement, and is rounded if it is nearly whole.
func (m *MPD) frameRate(rate float64) string {
	whole := math.Round(rate)
	isWhole := math.Abs(rate-whole) < whole/2000 // keep 29.97 distinct from 30
	if m.Live != nil && isWhole {
		return fmt.Sprint(int(whole))
	}
	return fmt.Sprintf("%d/1000", max(1, int(rate*1000+0.5)))
}

func (m *MPD) appendTemplate(b []byte, t *SegmentTemplate) []byte {
	b = fmt.Appendf(b, `<SegmentTemplate timescale="%d" presentationTimeOffset="%d"`, t.Timescale, t.TimeOffset)
	if m.Live == nil {
		b = append(b, ` startNumber="0"`...)
	}
	b = fmt.Appendf(b, ` initialization="%s" media="%s"><SegmentTimeline>`+"\n", escape(t.Init), escape(t.Media))
	for _, s := range t.Timeline {
		b = fmt.Appendf(b, `<S t="%d" d="%d"/>`+"\n", s.Start, s.Duration)
	}
	return append(b, "</SegmentTimeline></SegmentTemplate>\n"...)
}

func escape(attribute string) string {
	var b strings.Builder
	xml.EscapeText(&b, []byte(attribute)) //nolint:errcheck // a strings.Builder never fails
	return b.String()
}
