package playlist

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"
	"time"
)

// A Marker is an ad marker of a media playlist: an EXT-X-DATERANGE with SCTE-35 (RFC 8216 §4.3.2.7.1), or one of the
// older vendor tags such as EXT-X-CUE-OUT.
type Marker struct {
	Segment int       // index of the segment after the tag, which may not be listed yet
	Date    time.Time // of the splice; zero if that is at the start of Segment
	ID      string    // of a date range
	Section string    // the bytes of a splice_info_section, unchecked; "" for EXT-X-CUE-OUT and EXT-X-CUE-IN

	IsOut    bool          // EXT-X-CUE-OUT
	Duration time.Duration // as EXT-X-CUE-OUT declares it, or 0
}

// MaxMarkers bounds HLS.Markers.
const MaxMarkers = 256

func (p *hlsParser) markerTag(tag, value string) {
	switch tag {
	case "#EXT-X-DATERANGE":
		p.dateRange(value)
	case "#EXT-X-CUE-OUT":
		p.addMarker(Marker{IsOut: true, Duration: parseSeconds(cmp.Or(p.attribute(value, "DURATION"), value))})
	case "#EXT-X-CUE-IN":
		p.addMarker(Marker{})
	case "#EXT-OATCLS-SCTE35":
		section := decodeSection(base64.StdEncoding.DecodeString, value)
		previous := p.lastMarker(func(m *Marker) bool { return m.Section != "" || !m.IsOut })
		isRepeat := previous != nil && previous.Section == section // on each segment of a break
		if section != "" && !isRepeat {
			p.addMarker(Marker{Section: section})
		}
	}
}

// decodeSection decodes text. If that fails, it returns the text, so that the caller finds a damaged section.
func decodeSection(decode func(string) ([]byte, error), text string) string {
	section, err := decode(text)
	if err != nil {
		return text
	}
	return string(section)
}

func (p *hlsParser) dateRange(list string) {
	id, start := p.attribute(list, "ID"), parseDateTime(p.attribute(list, "START-DATE"))
	add := func(name string, date time.Time) {
		digits := strings.TrimPrefix(strings.ToLower(p.attribute(list, name)), "0x")
		if digits != "" {
			p.addMarker(Marker{ID: id, Date: date, Section: decodeSection(hex.DecodeString, digits)})
		}
	}
	add("SCTE35-CMD", start)
	add("SCTE35-OUT", start)
	opening := p.lastMarker(func(m *Marker) bool { return m.ID == id && id != "" })
	if opening != nil && start.IsZero() {
		start = opening.Date
	}
	end, duration := parseDateTime(p.attribute(list, "END-DATE")), parseSeconds(p.attribute(list, "DURATION"))
	switch {
	case !end.IsZero(), start.IsZero():
	case duration > 0:
		end = start.Add(duration)
	case opening == nil: // some packagers give the end of a break a range of its own
		end = start
	}
	add("SCTE35-IN", end)
}

func (p *hlsParser) lastMarker(matches func(*Marker) bool) *Marker {
	for i := range slices.Backward(p.hls.Markers) {
		if m := &p.hls.Markers[i]; matches(m) {
			return m
		}
	}
	return nil
}

func (p *hlsParser) addMarker(m Marker) {
	h := p.hls
	m.Segment = len(h.Segments)
	h.Markers = append(h.Markers[max(0, len(h.Markers)+1-MaxMarkers):], m)
}
