// Package playlist knows the lists by which players load streams over HTTP: HLS (RFC 8216 and its
// draft successor) and the MPDs of DASH (ISO/IEC 23009-1). It also says what the name of a file
// tells, before anybody has read the file.
//
// It reads what players read: mistakes that these let pass, it lets pass. It keeps only what Weir
// asks for, resolves no URI, and writes nothing.
package playlist

import (
	"bytes"
	"iter"
	"strconv"
	"strings"
	"time"

	"weir/proxy/textfile"
)

const (
	// MaxSize is how long a playlist or MPD may be that is read, in bytes. A day of segments of
	// 6 s is 1 MB.
	MaxSize = 4 << 20
	// MaxSequence bounds the numbers of segments, so that no sum overflows.
	MaxSequence = 1<<61 - 1
	// MaxDuration bounds what a playlist tells of lengths and intervals. More is a mistake.
	MaxDuration = time.Hour
	// MaxRate bounds declared bit rates, so that no sum overflows.
	MaxRate = 1e12
)

// HeadSize is how many bytes tell whether a text is a playlist of HLS, in UTF-8 or UTF-16.
const HeadSize = 2 * (1 + len(magic) + 1)

const (
	byteOrderMark = "\xef\xbb\xbf"
	magic         = "#EXTM3U"
)

// IsHLS reports whether a text begins as a playlist of HLS does. Lists of radio stations and
// television channels begin likewise.
func IsHLS(head []byte) bool {
	if isUTF16(head) {
		head = textfile.Clean(head[:min(len(head), HeadSize)])
	}
	rest, ok := bytes.CutPrefix(bytes.TrimPrefix(head, []byte(byteOrderMark)), []byte(magic))
	return ok && (len(rest) == 0 || bytes.IndexByte([]byte(" \t\r\n"), rest[0]) >= 0)
}

// wide reports whether a text is in UTF-16: lists begin with a byte-order mark, or with ASCII.
func isUTF16(text []byte) bool {
	return len(text) > 1 && ((text[0] == 0) != (text[1] == 0) || text[0] == 0xff && text[1] == 0xfe || text[0] == 0xfe && text[1] == 0xff)
}

// clean returns a list in UTF-8 whose lines end with a line feed.
func normalizeText(text []byte) []byte {
	if cr := bytes.IndexByte(text, '\r'); !isUTF16(text) && (cr < 0 || bytes.HasPrefix(text[cr:], []byte("\r\n"))) {
		return bytes.TrimPrefix(text, []byte(byteOrderMark))
	}
	return textfile.Clean(text)
}

// Sniff tells by its beginning what a text is: a Playlist, an MPD, or Unknown. It is not sure of a
// beginning that is too short; 1 KiB is enough.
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
	// Before the root there may be a declaration and remarks.
	return Unknown, len(text) > len("<MPD") && text[1] != '?' && !bytes.HasPrefix(text, []byte("<!--"))
}

// attributes are those of an attribute list (RFC 8216 §4.2), without quotes. A quote that never
// ends makes the rest its value.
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

// seconds reads a duration within reason; 0 for what is none.
func parseSeconds(s string) time.Duration {
	n, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
	if err != nil || !(n > 0) {
		return 0
	}
	return time.Duration(min(n, MaxDuration.Seconds()) * float64(time.Second))
}

// moment reads a date and time of ISO 8601; the zero time for what is none. Without a zone it is
// taken for UTC.
func parseDateTime(s string) time.Time {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05"} {
		if t, err := time.Parse(layout, strings.TrimSpace(s)); err == nil {
			return t
		}
	}
	return time.Time{}
}

// rate reads bits a second; 0 for what is none.
func parseBitrate(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > MaxRate {
		return 0
	}
	return n
}
