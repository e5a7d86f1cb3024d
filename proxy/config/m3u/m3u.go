// Package m3u reads and writes M3U channel lists, as IPTV providers publish them.
//
// The format has no specification. A channel is an #EXTINF line with attributes and a name, any number of other #
// lines, and a URL. The reader follows VLC and Kodi, and holds 256 KiB of a list in memory.
package m3u

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"weir/proxy/config/source"
	"weir/proxy/sys/textfile"
)

// Limits in bytes.
const (
	maxLine  = 256 << 10 // leaves room for a logo in a data: URL
	maxValue = 4 << 10   // a URL or a header
	maxText  = 256       // a name, group or ID; the rest is cut off
)

// An Entry is one channel of a list. Nothing in it has been checked for safety.
type Entry struct {
	source.Metadata
	Number  string            // the channel number, such as 7 or 7.1, or ""
	Line    int               // where the entry ends, counted from 1
	URL     string            // without |headers, and with a literal % escaped
	Header  map[string]string // by canonical name; nil if there are none
	Program int               // of a multi-program transport stream, or 0
	HasInfo bool              // an #EXTINF line precedes the URL
	Problem string            // why the entry cannot be used, or ""; it never quotes the list

	Catchup time.Duration // how far back ?utc= reaches; it is written, but never read
}

// ErrHLS is the error for an HLS playlist, which has the same syntax as a channel list.
var ErrHLS = errors.New("this is an HLS playlist, not a channel list; use -source")

// A Reader reads the entries of a list.
type Reader struct {
	// Charset decodes the lines that are not UTF-8. If it is nil, the Reader guesses Windows-1251 or Windows-1252.
	Charset *charmap.Charmap
	// Guides holds the URLs of the XMLTV guides that the header names, once Next has read it.
	Guides []string

	guess charsetGuess
	in    *bufio.Reader
	line  int
	next  Entry  // what the lines since the last URL have set
	group string // of the last #EXTGRP, which also applies to later entries
}

// NewReader returns a Reader for a list in UTF-8, UTF-16 or a code page, with any line endings.
func NewReader(r io.Reader) *Reader {
	return &Reader{in: bufio.NewReaderSize(textfile.NewReader(r), maxLine)}
}

// Next returns the next entry, or io.EOF after the last.
func (r *Reader) Next() (Entry, error) {
	for {
		line, isTooLong, err := r.readLine()
		if errors.Is(err, io.EOF) && r.next.HasInfo {
			return r.take("no URL"), nil
		} else if err != nil {
			return Entry{}, err
		}
		tag, value, _ := strings.Cut(line, ":")
		switch {
		case line == "":
		case line[0] != '#':
			return r.finish(line), nil
		case strings.HasPrefix(line, "#EXTM3U"):
			r.readGuides(line)
		case tag == "#EXT-X-TARGETDURATION", tag == "#EXT-X-STREAM-INF":
			return Entry{}, ErrHLS
		case !strings.EqualFold(tag, "#EXTINF"):
			r.readTag(strings.ToUpper(tag), strings.TrimSpace(value))
		case r.next.HasInfo:
			previous := r.take("no URL")
			previous.Line--
			r.next.readInfo(value, isTooLong)
			return previous, nil
		default:
			r.next.readInfo(value, isTooLong)
		}
	}
}

// readLine returns up to maxLine bytes of the next line, in UTF-8 and without surrounding space.
func (r *Reader) readLine() (line string, isTooLong bool, err error) {
	b, err := r.in.ReadSlice('\n')
	line = string(b)
	if !errors.Is(err, bufio.ErrBufferFull) { // a part of a line may end within a character
		line = r.decode(line)
	}
	for errors.Is(err, bufio.ErrBufferFull) {
		isTooLong = true
		_, err = r.in.ReadSlice('\n')
	}
	if err != nil && (len(b) == 0 || !errors.Is(err, io.EOF)) {
		return "", false, err
	}
	r.line++
	return strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")), isTooLong, nil
}

// decode converts a line to UTF-8.
func (r *Reader) decode(line string) string {
	if utf8.ValidString(line) {
		return line
	}
	charset := r.Charset
	if charset == nil {
		charset = r.guess.next(line, r.in)
	}
	line, _ = charset.NewDecoder().String(line) // code pages do not fail
	return line
}

// take returns the pending entry, and starts the next one.
func (r *Reader) take(problem string) Entry {
	e := r.next
	e.Line, e.Problem, e.Group = r.line, cmp.Or(e.Problem, problem), cmp.Or(e.Group, r.group)
	r.next = Entry{}
	return e
}

// finish completes the pending entry with its URL line, which may end in Kodi's |Name=value&Name=value.
func (r *Reader) finish(line string) Entry {
	address, headers, _ := strings.Cut(line, "|")
	if len(address) > maxValue {
		return r.take("line too long")
	}
	r.next.URL = escapeLiteralPercent(strings.TrimSpace(address))
	r.next.readHeaders(headers)
	return r.take("")
}

// percentSign matches an IPv6 host, whose zone follows a %, a query, which may contain any, and other percent signs.
var percentSign = regexp.MustCompile(`^[^/]*//[^/]*\]|\?.*|%(?:[[:xdigit:]]{2})?`)

// escapeLiteralPercent escapes each % that begins no percent-encoding, as players do.
func escapeLiteralPercent(address string) string {
	if !strings.Contains(address, "%") {
		return address
	}
	return percentSign.ReplaceAllStringFunc(address, func(match string) string {
		if match == "%" {
			return "%25"
		}
		return match
	})
}

var (
	guideAttributes = []string{"x-tvg-url", "url-tvg", "tvg-url"}
	guideAttribute  = regexp.MustCompile(`(?i)\s(?:` + strings.Join(guideAttributes, "|") + `)\s*=\s*("[^"]*"|\S+)`)
)

// maxGuides limits Reader.Guides. A list of all countries names about a hundred.
const maxGuides = 256

// readGuides parses the header. An attribute may hold several URLs, separated by commas.
func (r *Reader) readGuides(line string) {
	for _, match := range guideAttribute.FindAllStringSubmatch(line, len(guideAttributes)) {
		for guide := range strings.SplitSeq(match[1], ",") {
			guide = strings.Trim(guide, `"' `)
			isNew := guide != "" && !slices.Contains(r.Guides, guide)
			if isNew && isValue(guide) && len(r.Guides) < maxGuides {
				r.Guides = append(r.Guides, strings.Clone(guide))
			}
		}
	}
}

func (r *Reader) readTag(tag, value string) {
	name, setting, _ := strings.Cut(value, "=")
	switch e := &r.next; {
	case tag == "#EXTGRP":
		r.group = cleanText(value)
	case tag == "#EXTVLCOPT" && name == "program":
		n, _ := strconv.ParseUint(setting, 10, 16)
		e.Program = int(n)
	case tag == "#EXTVLCOPT":
		e.setHeader(name, setting)
	case tag == "#EXTHTTP":
		var headers map[string]string
		json.Unmarshal([]byte(value), &headers) //nolint:errcheck // the channel may play without them
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			e.setHeader(name, headers[name])
		}
	case tag == "#KODIPROP" && strings.HasSuffix(name, "stream_headers"):
		e.readHeaders(setting)
	case tag == "#KODIPROP" && (strings.Contains(name, "license") || strings.Contains(name, ".drm")):
		e.Problem = "DRM"
	}
}

// readInfo parses what follows "#EXTINF:". The name starts after the first comma outside quotes.
func (e *Entry) readInfo(text string, isTooLong bool) {
	if e.HasInfo = true; isTooLong {
		e.Problem = "line too long"
		return
	}
	for {
		text = strings.TrimLeft(text, " \t")
		i := strings.IndexAny(text, "=, \t")
		if i < 0 {
			return
		}
		afterEquals, isAttribute := strings.CutPrefix(strings.TrimLeft(text[i:], " \t"), "=")
		switch {
		case text[i] == ',' && lateAttribute.MatchString(text[i:]):
			text = text[i+1:]
		case text[i] == ',':
			e.Name = cmp.Or(cleanText(text[i+1:]), e.Name)
			return
		case isAttribute:
			key, value := strings.ToLower(text[:i]), ""
			value, text = cutValue(afterEquals)
			e.setAttribute(key, value)
		default: // the duration
			text = text[i:]
		}
	}
}

// lateAttribute matches a stray comma before an attribute.
var lateAttribute = regexp.MustCompile(`^,\s*(tvg-\w+|group-title)\s*=`)

// valueEnd matches the end of an unquoted value, which may contain spaces.
var valueEnd = regexp.MustCompile(`,|\s+[\w-]+\s*=`)

// cutValue splits text after the attribute value at its start. A value without a closing quote counts as unquoted.
func cutValue(text string) (value, rest string) {
	if quoted := strings.TrimLeft(text, " \t"); strings.HasPrefix(quoted, `"`) || strings.HasPrefix(quoted, "'") {
		if value, rest, ok := strings.Cut(quoted[1:], quoted[:1]); ok {
			return value, rest
		}
		text = quoted[1:]
	}
	if at := valueEnd.FindStringIndex(text); at != nil {
		return text[:at[0]], text[at[0]:]
	}
	return text, ""
}

var channelNumber = regexp.MustCompile(`^\d{1,9}([.-]\d{1,4})?$`)

func (e *Entry) setAttribute(key, value string) {
	switch key {
	case "tvg-id":
		e.TVGID = cleanText(value)
	case "tvg-chno", "channel-number":
		e.Number = strings.Clone(channelNumber.FindString(strings.TrimSpace(value)))
	case "tvg-name":
		e.Name = cleanText(value)
	case "group-title":
		e.Group = cleanText(value)
	case "tvg-logo", "logo":
		if isValue(value) {
			e.Logo = strings.TrimSpace(value)
		}
	default:
		e.setHeader(key, value)
	}
}

// readHeaders parses Name=value&Name=value, with percent-encoded values.
func (e *Entry) readHeaders(text string) {
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '&' || r == '|' }) {
		name, value, _ := strings.Cut(pair, "=")
		if decoded, err := url.PathUnescape(value); err == nil {
			value = decoded
		}
		e.setHeader(name, value)
	}
}

// allowedHeaders are the headers that a list may set, by the names that lists use. Others, such as Host, would let a
// list forge requests to servers on the edge's network.
var allowedHeaders = map[string]string{
	"user-agent": "User-Agent", "referer": "Referer", "referrer": "Referer", "origin": "Origin", "cookie": "Cookie",
	"authorization": "Authorization",
}

func (e *Entry) setHeader(name, value string) {
	name = allowedHeaders[strings.TrimPrefix(strings.ToLower(strings.TrimSpace(name)), "http-")]
	if value = strings.Trim(value, `" `); name == "" || value == "" || !isValue(value) {
		return
	}
	if e.Header == nil {
		e.Header = map[string]string{}
	}
	e.Header[name] = value
}

func isValue(s string) bool { return len(s) <= maxValue && !strings.ContainsFunc(s, unicode.IsControl) }

// cleanText returns up to maxText bytes of s, without control characters.
func cleanText(s string) string {
	s = strings.ToValidUTF8(s[:min(len(s), maxText)], "")
	return strings.TrimSpace(strings.Map(controlToSpace, s))
}

func controlToSpace(r rune) rune {
	if unicode.IsControl(r) {
		return ' '
	}
	return r
}

// AppendHeader appends the first line of a list, with the URLs of its XMLTV guides. Players differ in the attribute
// that they read.
func AppendHeader(b []byte, guides []string) []byte {
	b = append(b, "#EXTM3U"...)
	for _, name := range guideAttributes[:2] {
		b = appendAttribute(b, name, strings.Join(guides, ","))
	}
	return append(b, '\n')
}

// Append appends the entry's metadata, number and URL to a list.
func (e Entry) Append(b []byte) []byte {
	b = append(b, "#EXTINF:-1"...)
	for _, a := range [...][2]string{
		{"tvg-id", e.TVGID}, {"tvg-chno", e.Number}, {"tvg-name", e.Name}, {"tvg-logo", e.Logo},
		{"group-title", e.Group},
	} {
		b = appendAttribute(b, a[0], a[1])
	}
	if e.Catchup > 0 {
		separator := "?"
		if strings.Contains(e.URL, "?") {
			separator = "&"
		}
		// Kodi takes only whole days. With catchup="shift", it ignores a rewind or pause of less than a minute.
		b = fmt.Appendf(b, ` catchup="append" catchup-source="%sutc={utc}" catchup-days="%.0f"`,
			separator, math.Ceil(e.Catchup.Hours()/24))
	}
	return append(b, ","+strings.Map(controlToSpace, e.Name)+"\n"+e.URL+"\n"...)
}

// appendAttribute appends an attribute unless it is empty. M3U has no escapes, so quotes become apostrophes.
func appendAttribute(b []byte, name, value string) []byte {
	if value == "" {
		return b
	}
	return append(b, " "+name+`="`+strings.ReplaceAll(strings.Map(controlToSpace, value), `"`, "'")+`"`...)
}
