package icy

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"weir/splitter/internal/format/codec"

	"weir/proxy/sdp"
	"weir/splitter/frames"
)

// An audioFormat is what a decoder needs before the first frame. MPEG audio needs nothing, and may change its sample
// rate between frames.
type audioFormat struct {
	codec audioCodec
	aac   codec.ADTSConfig
	opus  string // a codec.OpusMapping, as a string so that formats are comparable
}

type audioCodec byte

const (
	mpeg audioCodec = iota // MPEG audio, layers I to III
	aac
	opus
)

// payloadType returns the RTP payload type.
func (f audioFormat) payloadType() int {
	if f.codec == mpeg {
		return 14 // RFC 3551
	}
	return 96
}

// clockRate returns the RTP clock rate.
func (f audioFormat) clockRate() int {
	switch f.codec {
	case mpeg:
		return 90000
	case opus:
		return 48000
	}
	return f.aac.SampleRate()
}

// frameCodec returns the codec for the packetizer.
func (f audioFormat) frameCodec() frames.AudioCodec {
	return [...]frames.AudioCodec{mpeg: frames.MPEG, aac: frames.AAC, opus: frames.Opus}[f.codec]
}

// rtpmap returns the values of a=rtpmap and a=fmtp.
func (f audioFormat) rtpmap() (name, parameters string) {
	switch f.codec {
	case mpeg:
		return "MPA/90000", ""
	case opus:
		name, parameters = codec.OpusMapping(f.opus).SDP()
		return name, cmp.Or(parameters, "sprop-stereo=1")
	}
	return codec.AACRTPMap(f.aac.SampleRate(), f.aac.Channels()), codec.AACFmtp(f.aac.Config())
}

// describe returns the SDP, with the name, description, genre and bitrate from the ICY headers.
func (f audioFormat) describe(h http.Header) (*sdp.Session, error) {
	name, parameters := f.rtpmap()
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
	kind := strconv.Itoa(f.payloadType())
	line("m=", "audio 0 RTP/AVP "+kind)
	line("b=AS:", bitRate(h))
	line("a=rtpmap:"+kind+" ", name)
	line("a=fmtp:"+kind+" ", parameters)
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
