package icy

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"

	"weir/proxy/format/sdp"
)

// An audioFormat is what a decoder needs before the first frame. MPEG audio needs nothing, and may change its sample
// rate between frames.
type audioFormat struct {
	codec media.Codec
	aac   codec.ADTSConfig
	opus  string // a codec.OpusMapping, as a string so that formats are comparable
}

// payloadType returns the RTP payload type.
func (f audioFormat) payloadType() int {
	if f.codec == media.MPEGAudio {
		return 14 // RFC 3551
	}
	return 96
}

// track returns the description of the audio.
func (f audioFormat) track() media.Track {
	switch f.codec {
	case media.MPEGAudio:
		return media.AudioTrack(media.MPEGAudio, 0, 0)
	case media.Opus:
		t := media.OpusTrack(codec.OpusMapping(f.opus))
		t.Config = cmp.Or(t.Config, "sprop-stereo=1")
		return t
	}
	t, _ := media.AACTrack(f.aac.Config())
	t.ClockRate, t.Channels = f.aac.SampleRate(), f.aac.Channels()
	return t
}

// describe returns the SDP, with the name, description, genre and bitrate from the ICY headers.
func (f audioFormat) describe(h http.Header) (*sdp.Session, error) {
	var b strings.Builder
	line := func(before, what string) {
		if what != "" {
			b.WriteString(before + what + "\r\n")
		}
	}
	line("v=", "0")
	line("o=", "- 0 0 IN IP4 127.0.0.1")
	line("s=", icyHeader(h, "Name"))
	line("i=", icyHeader(h, "Description"))
	line("t=", "0 0")
	line("a=keywds:", icyHeader(h, "Genre"))
	line("a="+stationAttribute+":", encodeStation(h))
	t := f.track()
	b.WriteString(t.Section(f.payloadType()))
	line("b=AS:", bitRate(h))
	return sdp.Parse([]byte(b.String()))
}

// icyHeader returns the value of an Icy- or Ice- header as one line of UTF-8.
func icyHeader(h http.Header, field string) string {
	for _, before := range []string{"Icy-", "Ice-"} {
		if v := oneLine(h.Get(before + field)); v != "" {
			return v
		}
	}
	return ""
}

// bitRate returns the Icy-Br header in kbit/s, or "" if it is implausible. Some servers repeat the number, or append
// text.
func bitRate(h http.Header) string {
	v := icyHeader(h, "Br")
	if end := strings.IndexFunc(v, func(r rune) bool { return r < '0' || r > '9' }); end >= 0 {
		v = v[:end]
	}
	if n, _ := strconv.Atoi(v); n < 8 || n > 2000 {
		return ""
	}
	return v
}
