// Package sdp parses, compares and rewrites session descriptions (RFC 8866, and RFC 2326 appendix C for RTSP). It works
// on lines, so that unknown ones pass through unchanged. It does no I/O.
package sdp

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits of an SDP from an origin.
const (
	maxLines  = 4096
	maxTracks = 32
)

// A Session is a parsed SDP.
type Session struct {
	lines []string // session-level lines, before the first m=
	Media []Media  // in SDP order, including back channels
}

// A Media is one m= section, which describes one track.
type Media struct {
	Type        string // "video", "audio", "application" or "text"
	Format             // the first format of the m= line
	Control     string // a=control, as the origin wrote it
	BitRate     int    // bits per second, from b=TIAS or else b=AS; 0 if absent
	BackChannel bool   // audio from the client to the origin (a=sendonly, ONVIF Streaming §5.3)
	Missing     bool   // set by the caller if the track is described but cannot be set up

	lines  []string // starting with the m= line
	others []Format // the other formats, such as retransmission (RFC 4588)
}

// A Format is one RTP payload type of a track.
type Format struct {
	PayloadType int
	Encoding    string // from a=rtpmap, such as "H264" or "MPEG4-GENERIC"
	ClockRate   int    // in Hz; 0 if unknown
	Channels    string // audio channel count; empty if absent
	Fmtp        string // the parameters of a=fmtp
}

// IsPlayable reports whether the track is offered to viewers.
func (m *Media) IsPlayable() bool { return !m.BackChannel && !m.Missing }

// Encrypted reports whether the track uses an SRTP profile (RFC 3711 §12, RFC 5124).
func (m *Media) Encrypted() bool {
	if len(m.lines) == 0 {
		return false
	}
	fields := strings.Fields(m.lines[0])
	return len(fields) > 2 && strings.Contains(strings.ToUpper(fields[2]), "SAVP")
}

// Parse parses an SDP leniently. It accepts bare CR or LF, keeps unknown lines, and drops invalid media sections.
func Parse(body []byte) (*Session, error) {
	s := &Session{}
	lines := bytes.FieldsFunc(body, func(c rune) bool { return c == '\r' || c == '\n' })
	if len(lines) > maxLines {
		return nil, fmt.Errorf("sdp: over %d lines", maxLines)
	}
	for _, l := range lines {
		line := strings.Trim(string(l), " \t\x00")
		switch {
		case len(line) < 2 || line[1] != '=':
			continue
		case line[0] == 'm':
			s.Media = append(s.Media, Media{lines: []string{line}})
		case len(s.Media) > 0:
			m := &s.Media[len(s.Media)-1]
			m.lines = append(m.lines, line)
		default:
			s.lines = append(s.lines, line)
		}
	}
	if len(s.Media) > maxTracks {
		return nil, fmt.Errorf("sdp: over %d media", maxTracks)
	}
	err := errors.New("sdp: no media")
	s.Media = slices.DeleteFunc(s.Media, func(m Media) bool { return m.isUnusable(&err) })
	if len(s.Media) == 0 {
		return nil, err
	}
	for i := range s.Media {
		s.Media[i].parseLines()
	}
	s.markBackChannels()
	return s, nil
}

// markBackChannels marks sendonly audio tracks as back channels, which carry audio from the client to the camera. It
// marks none if all tracks are sendonly, because some servers state the direction from their own point of view.
func (s *Session) markBackChannels() {
	receives := slices.ContainsFunc(s.Media, func(m Media) bool { return !m.isSendOnly() })
	for i := range s.Media {
		m := &s.Media[i]
		m.BackChannel = receives && m.Type == "audio" && m.isSendOnly()
	}
}

func (m *Media) isSendOnly() bool {
	_, ok := attribute(m.lines, "sendonly")
	return ok
}

// isUnusable reports whether the m= line is invalid or has an unknown media type. If so, it stores the reason in *why.
func (m *Media) isUnusable(why *error) (useless bool) {
	f := strings.Fields(m.lines[0][2:])
	if len(f) < 4 {
		*why = fmt.Errorf("sdp: incomplete m= line %.60q", m.lines[0])
		return true
	}
	if _, ok := payloadType(f[3]); !ok {
		*why = fmt.Errorf("sdp: invalid payload type in %.60q", m.lines[0])
		return true
	}
	switch f[0] {
	case "video", "audio", "application", "text":
		return false
	}
	*why = fmt.Errorf("sdp: unsupported media type in %.60q", m.lines[0])
	return true
}

// parseLines fills in the fields of m from its lines.
func (m *Media) parseLines() {
	f := strings.Fields(m.lines[0][2:])
	m.Type = f[0]
	pt, _ := payloadType(f[3])
	m.Format = m.format(pt)
	for _, v := range f[4:] {
		if pt, ok := payloadType(v); ok {
			m.others = append(m.others, m.format(pt))
		}
	}
	m.Control, _ = attribute(m.lines, "control")
	m.BitRate = bitRate(m.lines)
}

func payloadType(s string) (pt int, ok bool) {
	pt, err := strconv.Atoi(s)
	return pt, err == nil && pt >= 0 && pt <= 127
}

// format returns the Format of payload type pt, from its a=rtpmap and a=fmtp lines.
func (m *Media) format(pt int) Format {
	f := Format{PayloadType: pt}
	f.Encoding, f.ClockRate = staticType(pt)
	if pt == 10 { // the only static type in stereo
		f.Channels = "2"
	}
	number := strconv.Itoa(pt) + " "
	for _, l := range m.lines {
		if v, ok := strings.CutPrefix(l, "a=rtpmap:"+number); ok {
			f.parseRTPMap(v)
		}
		if v, ok := strings.CutPrefix(l, "a=fmtp:"+number); ok {
			f.Fmtp = strings.TrimSpace(v)
		}
	}
	return f
}

// parseRTPMap parses an a=rtpmap value such as "H264/90000" or "MPEG4-GENERIC/48000/2".
func (f *Format) parseRTPMap(v string) {
	p := strings.Split(strings.TrimSpace(v), "/")
	f.Encoding, f.Channels = p[0], ""
	if len(p) > 1 {
		f.ClockRate, _ = strconv.Atoi(p[1]) // 0 means unknown
	}
	if len(p) > 2 {
		f.Channels = p[2]
	}
}

// staticType returns the encoding name and clock rate of a static RTP payload type (RFC 3551 §6). It knows only the
// types that are still in use.
func staticType(pt int) (encoding string, clock int) {
	switch pt {
	case 0:
		return "PCMU", 8000
	case 8:
		return "PCMA", 8000
	case 9:
		return "G722", 8000
	case 10, 11:
		return "L16", 44100
	case 14:
		return "MPA", 90000
	case 26:
		return "JPEG", 90000
	case 32:
		return "MPV", 90000
	case 33:
		return "MP2T", 90000
	}
	return "", 0
}

func bitRate(lines []string) int {
	rate := 0
	for _, l := range lines {
		if v, ok := strings.CutPrefix(l, "b=TIAS:"); ok {
			if n, err := strconv.Atoi(v); err == nil && n > 0 {
				return n
			}
		}
		if v, ok := strings.CutPrefix(l, "b=AS:"); ok {
			if n, err := strconv.Atoi(v); err == nil && n > 0 && n < 1<<30/1000 {
				rate = n * 1000
			}
		}
	}
	return rate
}

// attribute returns the value of the first a=name[:value].
func attribute(lines []string, name string) (string, bool) {
	for _, l := range lines {
		if v, ok := strings.CutPrefix(l, "a="+name); ok {
			if v == "" {
				return "", true
			}
			if v[0] == ':' {
				return strings.TrimSpace(v[1:]), true
			}
		}
	}
	return "", false
}

// SetAttribute replaces the section's a=name lines with one that has the given value, or removes them if that is empty.
// Copies of m are not affected.
func (m *Media) SetAttribute(name, value string) {
	prefix := "a=" + name + ":"
	m.lines = slices.DeleteFunc(slices.Clone(m.lines), func(l string) bool { return strings.HasPrefix(l, prefix) })
	if value != "" {
		m.lines = append(m.lines, prefix+value)
	}
}

// Attribute returns the value of the first session-level a=name:value line, or "".
func (s *Session) Attribute(name string) string {
	v, _ := attribute(s.lines, name)
	return v
}

// Name returns the session name. It is empty if the s= line is missing or reveals the origin's address.
func (s *Session) Name() string { return strings.TrimSpace(sessionName(s.lines, s.addresses())) }

// Attribute returns the value of the track's first a=name:value line, or "".
func (m *Media) Attribute(name string) string {
	v, _ := attribute(m.lines, name)
	return v
}

// BitRate returns the declared bit rate in bits per second: the sum over all tracks but back channels, or the
// session-level value if that is higher. It returns 0 if none is declared.
func (s *Session) BitRate() int {
	sum := 0
	for _, m := range s.Media {
		if !m.BackChannel {
			sum += m.BitRate
		}
	}
	return max(sum, bitRate(s.lines))
}

// IsVOD reports whether the SDP describes a recording, that is, whether the session or a track has an a=range with an
// end (RFC 2326 §C.1.5).
func (s *Session) IsVOD() bool {
	return hasFiniteRange(s.lines) ||
		slices.ContainsFunc(s.Media, func(m Media) bool { return hasFiniteRange(m.lines) })
}

func hasFiniteRange(lines []string) bool {
	v, _ := attribute(lines, "range")
	v, _, _ = strings.Cut(v, ";") // drop ";time=…"
	_, span, _ := strings.Cut(v, "=")
	i := strings.LastIndexByte(span, '-')
	if i < 0 {
		return false
	}
	start, end := strings.TrimSpace(span[:i]), strings.TrimSpace(span[i+1:])
	return end != "" && end != "now" && !isEmptyRange(start, end)
}

// isEmptyRange reports whether a range has no duration. Some cameras describe live video that way.
func isEmptyRange(start, end string) bool {
	a, err := strconv.ParseFloat(cmp.Or(start, "0"), 64)
	b, err2 := strconv.ParseFloat(end, 64)
	return start == end || err == nil && err2 == nil && b <= a
}

// BackChannel reports whether any track goes from the client to the origin.
func (s *Session) BackChannel() bool {
	return slices.ContainsFunc(s.Media, func(m Media) bool { return m.BackChannel })
}

// Range returns the a=range attribute of the session, or else of the first track that has one, or "" (RFC 2326 §C.1.5).
func (s *Session) Range() string {
	if v, ok := attribute(s.lines, "range"); ok {
		return v
	}
	for _, m := range s.Media {
		if v, ok := attribute(m.lines, "range"); ok {
			return v
		}
	}
	return ""
}
