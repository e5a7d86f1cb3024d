// Package sdp is pure functions on session descriptions (RFC 8866, and RFC 2326
// appendix C for RTSP): is it live or stored, what tracks has it, is another one
// the same, and what does an edge tell its viewers. It works on lines, so that
// what it does not know stays as it is.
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

// Bounds of what is accepted from an origin.
const (
	maxLines  = 4096
	maxTracks = 32
)

// A Session is a description taken apart.
type Session struct {
	lines []string // before the first m=
	Media []Media  // in the order of the description, back channels included
}

// A Media is one m= section: a track.
type Media struct {
	Type        string // "video", "audio", "application"
	Format             // the first one
	Control     string // as the origin wrote it
	BitRate     int    // bits per second by b=TIAS, else b=AS; 0 where not said
	BackChannel bool   // sound towards the origin (a=sendonly, ONVIF streaming §5.3)
	Missing     bool   // described, but not to be had: set by who has asked

	lines  []string // m= first
	others []Format // beside the first, as what repairs it (RFC 4588)
}

// A Format is one payload type of a track.
type Format struct {
	PayloadType int
	Encoding    string // as in rtpmap: "H264", "MPEG4-GENERIC"
	ClockRate   int    // ticks per second; 0 where the description does not say
	Channels    string // "" where the description does not say
	Fmtp        string // parameters
}

// Watchable reports whether viewers are told of the medium.
func (m *Media) IsPlayable() bool { return !m.BackChannel && !m.Missing }

// Encrypted reports whether the media is of a secure profile (RFC 3711 §12, RFC 5124).
func (m *Media) Encrypted() bool {
	if len(m.lines) == 0 {
		return false
	}
	fields := strings.Fields(m.lines[0])
	return len(fields) > 2 && strings.Contains(strings.ToUpper(fields[2]), "SAVP")
}

// Parse takes a description apart. It is lenient: line ends may be bare, unknown lines are kept, and
// media that make no sense are left out.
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

// direct finds the back channels: sound that only the viewer sends, beside media that come to them.
// Servers that send only, and say so of all they have, have none.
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

// check says whether the first line of a medium is of no use, and why.
func (m *Media) isUnusable(why *error) (useless bool) {
	f := strings.Fields(m.lines[0][2:])
	if len(f) < 4 {
		*why = fmt.Errorf("sdp: short media line %.60q", m.lines[0])
		return true
	}
	if _, ok := payloadType(f[3]); !ok {
		*why = fmt.Errorf("sdp: payload type in %.60q", m.lines[0])
		return true
	}
	switch f[0] {
	case "video", "audio", "application", "text":
		return false
	}
	*why = fmt.Errorf("sdp: no player knows the medium of %.60q", m.lines[0])
	return true
}

// fill reads the fields out of the lines.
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

// format reads what the lines say of a payload type.
func (m *Media) format(pt int) Format {
	f := Format{PayloadType: pt}
	f.Encoding, f.ClockRate = staticType(pt)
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

// rtpmap reads "H264/90000" or "MPEG4-GENERIC/48000/2".
func (f *Format) parseRTPMap(v string) {
	p := strings.Split(strings.TrimSpace(v), "/")
	f.Encoding = p[0]
	if len(p) > 1 {
		f.ClockRate, _ = strconv.Atoi(p[1]) // 0 stands for "not said"
	}
	if len(p) > 2 {
		f.Channels = p[2]
	}
}

// staticType is the part of RFC 3551 §6 that is still met.
func staticType(pt int) (encoding string, clock int) {
	switch pt {
	case 0:
		return "PCMU", 8000
	case 8:
		return "PCMA", 8000
	case 9:
		return "G722", 8000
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

// Attribute returns the value of the session's first a=name:value, "" if there is none.
func (s *Session) Attribute(name string) string {
	v, _ := attribute(s.lines, name)
	return v
}

// Name is what the session is called, "" if it is not said.
func (s *Session) Name() string { return strings.TrimSpace(sessionName(s.lines, s.addresses())) }

// Attribute is Session.Attribute for a medium's own.
func (m *Media) Attribute(name string) string {
	v, _ := attribute(m.lines, name)
	return v
}

// BitRate is the sum of what the tracks towards viewers say they need, or what
// the session says; in bits per second, 0 where nothing is said.
func (s *Session) BitRate() int {
	sum := 0
	for _, m := range s.Media {
		if !m.BackChannel {
			sum += m.BitRate
		}
	}
	return max(sum, bitRate(s.lines))
}

// Stored reports whether the description is of a stream with an end: a=range
// with one, for the session or for a track (RFC 2326 §C.1.5).
func (s *Session) IsVOD() bool {
	if hasFiniteRange(s.lines) {
		return true
	}
	for _, m := range s.Media {
		if hasFiniteRange(m.lines) {
			return true
		}
	}
	return false
}

func hasFiniteRange(lines []string) bool {
	v, ok := attribute(lines, "range")
	if !ok {
		return false
	}
	v, _, _ = strings.Cut(v, ";") // ;time=…
	_, span, ok := strings.Cut(v, "=")
	if !ok {
		return false
	}
	i := strings.LastIndexByte(span, '-')
	if i < 0 {
		return false
	}
	start, end := strings.TrimSpace(span[:i]), strings.TrimSpace(span[i+1:])
	return end != "" && end != "now" && !isEmptyRange(start, end)
}

// sameTime reports whether a range has no length: then it has no end to seek to either, and is what
// some cameras say of live pictures.
func isEmptyRange(start, end string) bool {
	a, err := strconv.ParseFloat(cmp.Or(start, "0"), 64)
	b, err2 := strconv.ParseFloat(end, 64)
	return start == end || err == nil && err2 == nil && b <= a
}

// BackChannel reports whether some medium goes from the viewer to the origin.
func (s *Session) BackChannel() bool {
	return slices.ContainsFunc(s.Media, func(m Media) bool { return m.BackChannel })
}

// Range is the value of a=range, the session's or else the first track's that has
// one; "" if nothing is said (RFC 2326 §C.1.5).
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
