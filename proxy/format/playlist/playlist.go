// Package playlist parses HLS playlists (RFC 8216 and its successor draft) and DASH MPDs (ISO/IEC 23009-1), and
// classifies files by name and media type.
//
// The parsers tolerate the same errors as players do. They keep only what Weir needs, and do not resolve URIs.
package playlist

import (
	"bytes"
	"iter"
	"strconv"
	"strings"
	"time"

	"weir/proxy/sys/textfile"
)

const (
	// MaxSize is the largest playlist or MPD that is parsed, in bytes. A day of 6 s segments takes 1 MB.
	MaxSize = 4 << 20
	// MaxSequence bounds media sequence numbers, so that sums cannot overflow.
	MaxSequence = 1<<61 - 1
	// MaxDuration caps the durations and intervals in a playlist or MPD.
	MaxDuration = time.Hour
	// MaxRate bounds declared bit rates, so that sums cannot overflow.
	MaxRate = 1e12
)

// HeadSize is the number of bytes that IsHLS needs, for UTF-8 or UTF-16.
const HeadSize = 2 * (1 + len(magic) + 1)

const (
	byteOrderMark = "\xef\xbb\xbf"
	magic         = "#EXTM3U"
)

// IsHLS reports whether head, the first bytes of a file, starts with #EXTM3U. It is therefore also true for plain M3U
// lists of radio stations and IPTV channels.
func IsHLS(head []byte) bool {
	if isUTF16(head) {
		head = textfile.Clean(head[:min(len(head), HeadSize)])
	}
	rest, ok := bytes.CutPrefix(bytes.TrimPrefix(head, []byte(byteOrderMark)), []byte(magic))
	return ok && (len(rest) == 0 || bytes.IndexByte([]byte(" \t\r\n"), rest[0]) >= 0)
}

// isUTF16 reports whether text starts with a UTF-16 byte order mark.
func isUTF16(text []byte) bool {
	return bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff"))
}

// normalizeText converts a playlist to UTF-8 without a byte order mark, with lines that end in LF or CRLF.
func normalizeText(text []byte) []byte {
	if cr := bytes.IndexByte(text, '\r'); !isUTF16(text) && (cr < 0 || bytes.HasPrefix(text[cr:], []byte("\r\n"))) {
		return bytes.TrimPrefix(text, []byte(byteOrderMark))
	}
	return textfile.Clean(text)
}

// Sniff classifies a text by its first bytes as Playlist, MPD or Unknown. sure is false if more bytes are needed; 1 KiB
// is enough.
func Sniff(head []byte) (k Kind, sure bool) {
	if IsHLS(head) {
		return Playlist, true
	}
	text := bytes.TrimSpace(bytes.TrimPrefix(head, []byte(byteOrderMark)))
	if len(text) > 0 && text[0] != '<' {
		return Unknown, true
	}
	if bytes.Contains(text, []byte("<MPD")) {
		return MPD, true
	}
	// An XML declaration and comments may precede the root element.
	return Unknown, len(text) > len("<MPD") && text[1] != '?' && !bytes.HasPrefix(text, []byte("<!--"))
}

// attributes yields the names and unquoted values of an attribute list (RFC 8216 §4.2). An unterminated quoted value
// extends to the end of the list.
func attributes(list string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for list != "" {
			name, value, _ := strings.Cut(list, "=")
			if quoted, ok := strings.CutPrefix(strings.TrimLeft(value, " "), `"`); ok {
				value, list, _ = strings.Cut(quoted, `"`)
				_, list, _ = strings.Cut(list, ",")
			} else {
				value, list, _ = strings.Cut(value, ",")
			}
			if !yield(strings.TrimSpace(name), strings.TrimSpace(value)) {
				return
			}
		}
	}
}

// parseSeconds parses a decimal number of seconds, capped at MaxDuration. It returns 0 if s is malformed.
func parseSeconds(s string) time.Duration {
	n, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
	if err != nil || !(n > 0) {
		return 0
	}
	return time.Duration(min(n, MaxDuration.Seconds()) * float64(time.Second))
}

// parseDateTime parses an ISO 8601 date and time, in UTC if it has no zone. It returns the zero time if s is malformed.
func parseDateTime(s string) time.Time {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05"} {
		if t, err := time.Parse(layout, strings.TrimSpace(s)); err == nil {
			return t
		}
	}
	return time.Time{}
}

// parseBitrate parses a number of bits per second. It returns 0 if s is malformed or out of range.
func parseBitrate(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > MaxRate {
		return 0
	}
	return n
}
