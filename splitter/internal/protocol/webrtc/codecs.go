package webrtc

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media/codec"
)

// A codecSpec is a payload format that WebRTC carries.
type codecSpec struct {
	kind, encoding string
	clockRate      int
}

// codecs lists them in the order in which a publisher's are preferred: first those that most other outputs can carry.
var codecs = []codecSpec{
	{"video", "H264", 90000}, {"video", "H265", 90000}, {"video", "AV1", 90000}, {"video", "VP9", 90000},
	{"video", "VP8", 90000},
	{"audio", "opus", 48000}, {"audio", "PCMU", 8000}, {"audio", "PCMA", 8000}, {"audio", "G722", 8000},
}

func (c codecSpec) matches(f sdp.Format) bool {
	isMono := f.Channels == "" || f.Channels == "1"
	return strings.EqualFold(f.Encoding, c.encoding) && f.ClockRate == c.clockRate &&
		(isMono || f.Channels == "2" && c.encoding == "opus")
}

// codecOf returns the codec of a track. ok is false if WebRTC cannot carry it.
func codecOf(m sdp.Media) (c codecSpec, ok bool) {
	i := slices.IndexFunc(codecs, func(c codecSpec) bool { return c.kind == m.Type && c.matches(m.Format) })
	if i < 0 {
		return c, false
	}
	return codecs[i], true
}

// hasUnusualRate reports whether WebRTC carries the codec of a track, but not with its clock rate or channels.
func hasUnusualRate(m sdp.Media) bool {
	_, ok := codecOf(m)
	isNamed := func(c codecSpec) bool { return strings.EqualFold(m.Encoding, c.encoding) }
	return !ok && slices.ContainsFunc(codecs, isNamed)
}

// find returns the section's best format for a codec, or nil. fmtp describes the stream, and may be empty.
//
// H.264 is best in packetization mode 1. An offer that names no mode means 0 (RFC 6184 §8.1), but clients that write
// such offers, such as GStreamer, take fragments all the same. A publisher may use mode 0, which is a subset.
func (s *section) find(c codecSpec, fmtp string, isPublished bool) *sdp.Format {
	modes := []string{"1", ""}
	if isPublished {
		modes = append(modes, "0")
	}
	for _, mode := range modes {
		var first *sdp.Format
		for i := range s.formats {
			f := &s.formats[i]
			isUsable := s.kind == c.kind && c.matches(*f) && codec.FmtpValue(f.Fmtp, "packetization-mode") == mode
			if isUsable && profile(f.Fmtp) == profile(fmtp) {
				return f
			}
			if isUsable && first == nil {
				first = f
			}
		}
		if first != nil {
			return first // browsers decode profiles that they do not offer, such as H.264 High
		}
	}
	return nil
}

// profile returns the profile in the format parameters of any video codec, or "".
func profile(fmtp string) string {
	if id := codec.FmtpValue(fmtp, "profile-level-id"); len(id) == 6 {
		return strings.ToLower(id[:2])
	}
	return codec.FmtpValue(fmtp, "profile-id") + codec.FmtpValue(fmtp, "profile")
}

// acceptTrack chooses the section in which a viewer receives a track. Its error is meant for the peer.
func (o *offer) acceptTrack(m sdp.Media) (*section, error) {
	c, _ := codecOf(m)
	name := codec.Name(m.Encoding) + " " + m.Type
	err := fmt.Errorf("the offer has no %s", name)
	for _, s := range o.sections {
		switch f := s.find(c, m.Fmtp, false); {
		case !s.receives:
		case f != nil:
			s.chosen = f
			return s, nil
		case s.find(c, m.Fmtp, true) != nil:
			err = fmt.Errorf("the offer has %s only with packetization-mode=0, and needs 1", name)
		}
	}
	return nil, err
}

// acceptPublished chooses the section and the codec in which a publisher sends video or audio. It returns nil if the
// offer has none.
func (o *offer) acceptPublished(kind string) *section {
	for _, s := range o.sections {
		for _, c := range codecs {
			if f := s.find(c, "", true); f != nil && s.sends && s.kind == kind {
				s.chosen = f
				return s
			}
		}
	}
	return nil
}

// omittedTracks returns a warning for each track that a publisher offers, and acceptPublished has not chosen.
func (o *offer) omittedTracks() (warnings []string) {
	for _, s := range o.sections {
		isMedia := s.kind == "video" || s.kind == "audio"
		if isMedia && s.sends && s.chosen == nil {
			warnings = append(warnings, fmt.Sprintf("the %s in section %s is left out: %s", s.kind, s.mid, publishable))
		}
	}
	return warnings
}

const publishable = "a publisher can send one track of H.264, H.265, AV1, VP9 or VP8, and one of Opus, G.711 or G.722"

// rtpmap returns the value of a format's a=rtpmap, after the payload type.
func rtpmap(f *sdp.Format) string {
	return strings.TrimSuffix(strings.Join([]string{f.Encoding, strconv.Itoa(f.ClockRate), f.Channels}, "/"), "/")
}
