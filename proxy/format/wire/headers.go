package wire

import (
	"iter"
	"strconv"
	"strings"
	"time"
)

// Params yields the parameters of a value such as "a=b;c;d=e". Names are lowercased, and values lose their quotes.
func Params(s string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for p := range strings.SplitSeq(s, ";") {
			k, v, _ := strings.Cut(p, "=")
			if !yield(strings.ToLower(strings.TrimSpace(k)), strings.Trim(v, " \t\"")) {
				return
			}
		}
	}
}

// ParseSession parses a Session header such as "id;timeout=60" (RFC 2326 §12.37). The timeout is 0 if there is none.
func ParseSession(value string) (id string, timeout time.Duration) {
	id, rest, _ := strings.Cut(value, ";")
	for k, v := range Params(rest) {
		if k != "timeout" {
			continue
		}
		if n, err := strconv.ParseUint(v, 10, 31); err == nil && n > 0 {
			timeout = time.Duration(n) * time.Second
		}
	}
	return strings.Trim(id, " \t"), timeout
}

// SplitRange splits a Range header such as "npt=2.5-7;time=…" into its unit, start and end (RFC 2326 §12.29), and
// discards the parameters. ok reports whether the value has both "=" and "-".
func SplitRange(value string) (unit, start, end string, ok bool) {
	value, _, _ = strings.Cut(value, ";")
	unit, interval, _ := strings.Cut(value, "=")
	start, end, ok = strings.Cut(interval, "-")
	return strings.TrimSpace(unit), strings.TrimSpace(start), strings.TrimSpace(end), ok
}

// RTPInfo is the entry of one track in an RTP-Info header (RFC 2326 §12.33).
type RTPInfo struct {
	URL                  string
	Seq                  uint16
	Timestamp            uint32
	HasSeq, HasTimestamp bool
}

// ParseRTPInfo parses an RTP-Info header. It ignores unknown parameters and invalid numbers.
func ParseRTPInfo(value string) (all []RTPInfo) {
	for value != "" {
		name, from, _ := NextRTPInfoParam(value)
		value = value[from:]
		_, _, end := NextRTPInfoParam(value)
		v := strings.Trim(value[:end], " \t\"")
		number, _, _ := strings.Cut(v, ";")
		number = strings.Trim(number, " \t\"")
		switch last := len(all) - 1; {
		case name == "url=":
			all = append(all, RTPInfo{URL: v})
		case last < 0:
		case name == "seq=":
			n, err := strconv.ParseUint(number, 10, 16)
			all[last].Seq, all[last].HasSeq = uint16(n), err == nil
		case name == "rtptime=":
			n, err := strconv.ParseUint(number, 10, 32)
			all[last].Timestamp, all[last].HasTimestamp = uint32(n), err == nil
		}
	}
	return all
}

// NextRTPInfoParam finds the first "url=", "seq=", "rtptime=" or "ssrc=" at the start of s or after a separator. URLs
// may contain commas and semicolons, so a URL ends only where one of these names follows. from is the offset of the
// parameter's value, and end is the offset of the separator before its name. Both are len(s) if there is no such
// parameter.
func NextRTPInfoParam(s string) (name string, from, end int) {
	for i := range len(s) {
		start := i
		if s[i] == ',' || s[i] == ';' {
			start++
		} else if i > 0 {
			continue
		}
		rest := strings.TrimLeft(s[start:], " \t")
		for _, name := range []string{"url=", "seq=", "rtptime=", "ssrc="} {
			if len(rest) >= len(name) && strings.EqualFold(rest[:len(name)], name) {
				return name, len(s) - len(rest) + len(name), i
			}
		}
	}
	return "", len(s), len(s)
}
