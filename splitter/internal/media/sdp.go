package media

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"weir/proxy/format/sdp"
)

// Declared rates above these are mistakes, such as a time base given as the frame rate.
const (
	maxFrameRate = 300
	maxBitRate   = 1e9
	maxClockRate = 100_000_000 // higher ones overflow tick conversions
)

// Tracks returns the tracks of the media sections that viewers can play.
func Tracks(sections []sdp.Media) (tracks []Track) {
	for i := range sections {
		if sections[i].IsPlayable() {
			tracks = append(tracks, TrackOf(&sections[i], i))
		}
	}
	return tracks
}

// TrackOf returns the track of a media section. It corrects a clock rate that the codec rules out.
func TrackOf(m *sdp.Media, id int) Track {
	t := Track{
		ID: id, Kind: Kind(m.Type), Codec: Codec(strings.ToUpper(m.Encoding)), Config: m.Fmtp, ClockRate: m.ClockRate,
		Language: LanguageTag(m.Attribute("lang")), Role: Role(m.Attribute("x-role")), Label: m.Attribute("label"),
		IsDefault: m.Attribute("x-default") == "1", Captions: m.Attribute("x-captions"),
		IsSidecar: IsSidecar(m), IsMP2: m.Attribute("x-mp2") == "1",
	}
	t.Channels, _ = strconv.Atoi(m.Channels) // 0 means unknown
	frameRate, _ := strconv.ParseFloat(m.Attribute("framerate"), 64)
	dataRate, _ := strconv.ParseFloat(m.Attribute("x-datarate"), 64)
	t.FrameRate = PlausibleFrameRate(frameRate)
	t.BitRate = cmp.Or(PlausibleBitRate(dataRate), m.BitRate)
	isBadRate := t.ClockRate <= 0 || t.ClockRate > maxClockRate
	switch {
	case t.Codec == Opus, t.Codec == MultiOpus:
		t.ClockRate = 48000
	case t.Codec == MPEG2Video, t.Kind != Audio && isBadRate:
		t.ClockRate = 90000
	}
	return t
}

// PlausibleFrameRate returns a declared frame rate if it can be true, or else 0.
func PlausibleFrameRate(rate float64) float64 { return plausible(rate, maxFrameRate) }

// PlausibleBitRate converts a declared rate from kbit/s to bit/s if it can be true, or else returns 0.
func PlausibleBitRate(kbits float64) int { return int(plausible(kbits*1000, maxBitRate)) }

func plausible(rate, limit float64) float64 {
	if rate > 0 && rate <= limit {
		return rate
	}
	return 0
}

// Section returns the track's media section in SDP (RFC 8866).
//
// The bit rate is written as a=x-datarate, in kbit/s. Admission control reserves bandwidth by b=AS, and some encoders
// declare any number.
func (t *Track) Section(payloadType int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "m=%s 0 RTP/AVP %d\r\na=rtpmap:%[2]d %s\r\n", t.Kind, payloadType, t.RTPMap())
	attribute := func(prefix, value string) {
		if value != "" && value != "0" && !strings.ContainsAny(value, "\r\n\x00") {
			b.WriteString("a=" + prefix + value + "\r\n")
		}
	}
	attribute(fmt.Sprint("fmtp:", payloadType, " "), t.Config)
	attribute("lang:", t.Language)
	attribute("x-role:", string(t.Role))
	attribute("label:", t.Label)
	attribute("x-captions:", t.Captions)
	if t.IsDefault {
		attribute("x-default:", "1")
	}
	if t.IsMP2 {
		attribute("x-mp2:", "1")
	}
	if t.IsSidecar {
		attribute("x-sidecar:", "1")
	}
	attribute("framerate:", strconv.FormatFloat(t.FrameRate, 'f', -1, 64))
	attribute("x-datarate:", strconv.FormatFloat(float64(t.BitRate)/1000, 'f', -1, 64))
	return b.String()
}

// RTPMap returns the value of the track's a=rtpmap.
func (t *Track) RTPMap() string {
	name := string(t.Codec)
	if t.Codec == Opus || t.Codec == MultiOpus || t.Codec == EAC3 { // some players know only this spelling
		name = strings.ToLower(name)
	}
	if t.Channels == 0 {
		return fmt.Sprintf("%s/%d", name, t.ClockRate)
	}
	return fmt.Sprintf("%s/%d/%d", name, t.ClockRate, t.Channels)
}

// Describe returns the SDP of tracks. payloadType gives the RTP payload type of the track with the given index.
func Describe(tracks []Track, payloadType func(index int) int) (*sdp.Session, error) {
	text := "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n"
	for i := range tracks {
		text += tracks[i].Section(payloadType(i))
	}
	return sdp.Parse([]byte(text))
}
