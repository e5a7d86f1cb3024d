package manifest

import (
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"math"
	"strings"
	"time"

	"weir/splitter/internal/format/media"
)

// An MPD is a DASH manifest.
type MPD struct {
	Live               *Live         // nil for a static MPD
	Duration           time.Duration // of a static MPD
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
	HasFixedRate      bool // players must not change their speed to keep that delay
}

// A Period is a stretch of time in which the renditions do not change. Without an ID, it must be the only one.
type Period struct {
	ID      string
	Start   time.Duration
	Sets    []AdaptationSet
	Splices []Splice
}

// An AdaptationSet has the renditions of one track, between which a player may switch. It has at least one.
type AdaptationSet struct {
	ID      int // in a dynamic MPD
	SAPType int // the highest type of stream access point that starts a segment; 0 if some start without one
	// Template is set if all representations have the same segment boundaries and URIs. Otherwise each has its own.
	Template        *SegmentTemplate
	Representations []Representation
	// Track labels subtitles, and audio if there are several tracks. IsDefault must be set for the main audio.
	Track     media.Track
	IsAligned bool // the representations' own templates have the same segment boundaries
	HasID3    bool // segments may have emsg boxes with ID3 tags
	HasSCTE35 bool // or with SCTE-35 sections
}

// Schemes of emsg boxes.
const (
	ID3Scheme    = "https://aomedia.org/emsg/ID3"
	SCTE35Scheme = "urn:scte:scte35:2013:bin" // SCTE 214-3
)

// A Representation is a rendition of one track.
type Representation struct {
	Rendition
	ID       string
	Template *SegmentTemplate
}

// A SegmentTemplate lists the segments of a representation. Its times are in ticks of Timescale.
type SegmentTemplate struct {
	Timescale   int
	TimeOffset  int64  // the time at which the period starts
	Init, Media string // URI templates. $Number$ counts from 0, and is only for a static MPD.
	Timeline    []Span
	// IsLowLatency writes availabilityTimeComplete="false", by which dash.js recognizes low latency. Without an
	// availabilityTimeOffset, it changes no segment's availability (ISO/IEC 23009-1 §5.3.9.2.2).
	IsLowLatency bool
}

// A Span is the start and the duration of a segment.
type Span struct{ Start, Duration int64 }

// AppendMPD appends the MPD to b. A dynamic MPD lacks its end, which AppendLiveEnd adds for each response.
func (m *MPD) AppendMPD(b []byte) []byte {
	b = append(b, xml.Header+
		`<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" profiles="urn:mpeg:dash:profile:isoff-live:2011"`...)
	if l := m.Live; l != nil {
		b = fmt.Appendf(b, ` type="dynamic" availabilityStartTime="1970-01-01T00:00:00Z" publishTime="%s"`+
			` minimumUpdatePeriod="PT%.3gS" timeShiftBufferDepth="PT%.3fS" suggestedPresentationDelay="PT%.7gS"`+
			` minBufferTime="PT%.3gS"`, appendDate(nil, l.PublishTime), l.UpdateInterval.Seconds(),
			l.TimeShiftDepth.Seconds(), l.PresentationDelay.Round(time.Second/10).Seconds(), m.MinBufferTime.Seconds())
	} else {
		b = fmt.Appendf(b, ` type="static" mediaPresentationDuration="PT%.3fS" minBufferTime="PT%.3fS"`,
			m.Duration.Seconds(), m.MinBufferTime.Seconds())
	}
	b = fmt.Appendf(b, ` maxSegmentDuration="PT%.3fS">`+"\n", m.MaxSegmentDuration.Seconds())
	if m.Live != nil && m.Live.HasFixedRate {
		b = append(b, `<ServiceDescription id="0"><PlaybackRate min="1" max="1"/></ServiceDescription>`+"\n"...)
	}
	for _, p := range m.Periods {
		b = m.appendPeriod(b, p)
	}
	if m.Live == nil {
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
	for id, set := range p.Sets {
		b = m.appendAdaptationSet(b, id, set)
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

func (m *MPD) appendAdaptationSet(b []byte, id int, set AdaptationSet) []byte {
	kind, mimeType, video := "audio", "audio/mp4", set.Representations[0].Video
	if video != nil {
		kind, mimeType = "video", "video/mp4"
	} else if set.Track.Kind == media.Text {
		kind, mimeType = "text", "application/mp4"
	}
	b = append(b, "<AdaptationSet"...)
	if m.Live != nil { // players match the sets of successive MPDs by ID
		b = fmt.Appendf(b, ` id="%d"`, set.ID)
	}
	b = fmt.Appendf(b, ` contentType="%s" mimeType="%s"`, kind, mimeType)
	if set.Track.Language != "" {
		b = fmt.Appendf(b, ` lang="%s"`, set.Track.Language)
	}
	if set.Template != nil || set.IsAligned {
		b = append(b, ` segmentAlignment="true"`...)
	}
	if set.SAPType > 0 {
		b = fmt.Appendf(b, ` startWithSAP="%d"`, set.SAPType)
	}
	hasOnePicture := set.Template != nil && video != nil // several files may differ in their aspect ratio
	if hasOnePicture && video.Display.IsAnamorphic() {
		b = fmt.Appendf(b, ` par="%s"`, video.Display.PAR())
	}
	b = m.appendTemplate(set.appendDescriptors(append(b, ">\n"...), id), set.Template)
	for _, r := range set.Representations {
		b = m.appendRepresentation(b, r)
	}
	return append(b, "</AdaptationSet>\n"...)
}

// appendDescriptors appends what describes the content of a set, in the order of the schema.
func (set *AdaptationSet) appendDescriptors(b []byte, id int) []byte {
	if set.HasID3 {
		b = appendDescriptor(b, "InbandEventStream", ID3Scheme, "")
	}
	if set.HasSCTE35 {
		b = appendDescriptor(b, "InbandEventStream", SCTE35Scheme, "")
	}
	if video := set.Representations[0].Video; video != nil {
		return appendCaptionDescriptors(b, video.Captions)
	}
	t := &set.Track
	if t.Kind == "" {
		return b
	}
	const roles = "urn:mpeg:dash:role:2011"
	b = appendStrings(b, "<Label>", escape(Name(t, id)), "</Label>\n")
	role := string(t.Role)
	switch {
	case t.Role == media.Description, t.Role == media.HardOfHearing:
		b = appendDescriptor(b, "Accessibility", roles, role)
	case t.Role != media.Main:
	case t.Kind == media.Text:
		role = "subtitle"
	case t.IsDefault:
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

func (m *MPD) appendRepresentation(b []byte, r Representation) []byte {
	b = fmt.Appendf(b, `<Representation id="%s" bandwidth="%d" codecs="%s"`, r.ID, r.Bandwidth, r.Codecs)
	v := r.Video
	if v != nil {
		b = fmt.Appendf(b, ` width="%d" height="%d" frameRate="%s"`, v.Width, v.Height, m.frameRate(v.FrameRate))
	} else if r.SampleRate > 0 {
		b = fmt.Appendf(b, ` audioSamplingRate="%d"`, r.SampleRate)
	}
	if v != nil && v.Display.IsAnamorphic() {
		b = fmt.Appendf(b, ` sar="%s"`, v.Display.SAR())
	}
	b = append(b, '>')
	if r.Template != nil { // otherwise the element takes one line
		b = append(b, '\n')
	}
	if v != nil && v.Range != "" {
		b = fmt.Appendf(b, `<SupplementalProperty schemeIdUri="urn:mpeg:mpegB:cicp:TransferCharacteristics"`+
			` value="%d"/>`+"\n", v.Transfer)
	}
	if r.Channels > 0 {
		b = fmt.Appendf(b, `<AudioChannelConfiguration`+
			` schemeIdUri="urn:mpeg:dash:23003:3:audio_channel_configuration:2011" value="%d"/>`, r.Channels)
	}
	return append(m.appendTemplate(b, r.Template), "</Representation>\n"...)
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

// appendTemplate appends t, unless it is nil.
func (m *MPD) appendTemplate(b []byte, t *SegmentTemplate) []byte {
	if t == nil {
		return b
	}
	b = fmt.Appendf(b, `<SegmentTemplate timescale="%d" presentationTimeOffset="%d"`, t.Timescale, t.TimeOffset)
	if m.Live == nil {
		b = append(b, ` startNumber="0"`...)
	}
	if t.IsLowLatency {
		b = append(b, ` availabilityTimeComplete="false"`...)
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
