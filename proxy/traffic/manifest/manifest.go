// Package manifest reads the HLS playlists and DASH MPDs that the edge proxies. It decides which responses have one,
// decodes them, and says when a live one has stalled or would move a player backward. Its [Index] says which stream a
// path belongs to. Package playlist parses the text.
package manifest

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/klauspost/compress/gzip"

	"weir/proxy/format/playlist"
	"weir/proxy/protocol/forward"
)

const (
	// MaxSize limits a manifest that is read, both as it is sent and decoded. A longer one is passed on unread.
	MaxSize = playlist.MaxSize
	// SniffSize is the number of bytes that identify any manifest.
	SniffSize = 1024
)

func mediaType(h http.Header) string {
	name, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	return strings.ToLower(strings.TrimSpace(name))
}

// IsDeclared reports whether the name or the Content-Type of a file says that it is a manifest.
func IsDeclared(path string, h http.Header) bool {
	if playlist.Of(path).IsManifest() {
		return true
	}
	return playlist.MayBeManifest(path) && playlist.OfType(mediaType(h)).IsManifest()
}

// IsPossible reports whether a file may be a manifest. Unless it IsDeclared, its first bytes have to decide.
func IsPossible(path string, h http.Header) bool {
	if !playlist.MayBeManifest(path) {
		return false
	}
	switch kind := mediaType(h); {
	case IsDeclared(path, h), kind == "":
		return true
	case strings.HasPrefix(kind, "text/"):
		return kind != "text/event-stream"
	default:
		return strings.HasSuffix(kind, "/octet-stream") || strings.HasSuffix(kind, "xml")
	}
}

// IsWhole reports whether res has a whole file. ffmpeg and VLC request playlists with "Range: bytes=0-".
func IsWhole(res *http.Response) bool {
	if res.StatusCode != http.StatusPartialContent {
		return res.StatusCode == http.StatusOK
	}
	r, ok := forward.BodyRange(res)
	return ok && r.First == 0 && r.Last+1 == r.Size
}

// IsGzip reports whether a Content-Encoding is gzip.
func IsGzip(coding string) bool {
	return strings.EqualFold(coding, "gzip") || strings.EqualFold(coding, "x-gzip")
}

// AcceptsGzip reports whether an Accept-Encoding header allows gzip (RFC 9110 §12.5.3).
func AcceptsGzip(header string) (accepts bool) {
	for member := range strings.SplitSeq(header, ",") {
		coding, weight, hasWeight := strings.Cut(member, ";")
		_, q, _ := strings.Cut(weight, "=")
		allowed := !hasWeight || strings.Trim(q, "0. \t") != ""
		switch coding = strings.TrimSpace(coding); {
		case strings.EqualFold(coding, "gzip"):
			return allowed
		case coding == "*":
			accepts = allowed
		}
	}
	return accepts
}

// CanDecode reports whether Decode supports a Content-Encoding.
func CanDecode(coding string) bool {
	return coding == "" || strings.EqualFold(coding, "identity") || IsGzip(coding)
}

// Decode returns the text of a body with the given Content-Encoding. ok is false if the coding is unsupported, the
// data is damaged or incomplete, or the text exceeds MaxSize; text then has what could be decoded.
func Decode(body []byte, coding string) (text []byte, ok bool) {
	return DecodeUpTo(body, coding, MaxSize)
}

// DecodeUpTo is Decode for a caller that can spare only limit bytes.
func DecodeUpTo(body []byte, coding string, limit int) (text []byte, ok bool) {
	if !IsGzip(coding) {
		return body, CanDecode(coding) && len(body) <= limit
	}
	text, err := gunzip(body, int64(limit)+1, DecodedSize(body, coding))
	return text, err == nil && len(text) <= limit
}

// DecodedSize returns the size of the text in a whole body. For gzip it believes the trailer (RFC 1952 §2.3.1), so the
// text may be longer.
func DecodedSize(body []byte, coding string) int64 {
	const sizeLength = 4
	if !IsGzip(coding) || len(body) < sizeLength {
		return int64(len(body))
	}
	return int64(binary.LittleEndian.Uint32(body[len(body)-sizeLength:]))
}

// gunzip decodes up to limit bytes. It saves the copies of a growing buffer if the text has the expected size.
func gunzip(body []byte, limit, expected int64) ([]byte, error) {
	const maxRatio = 64 // a damaged trailer may claim any size
	z, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	text := bytes.NewBuffer(make([]byte, 0, min(expected, limit, maxRatio*int64(len(body)))+bytes.MinRead))
	_, err = text.ReadFrom(io.LimitReader(z, limit))
	return text.Bytes(), err
}

const (
	gzipMagic = "\x1f\x8b"
	// firstBytes can begin a manifest or its gzip header. U+FFFD matches any part of a byte order mark.
	firstBytes = "#< \t\r\n\x00\x1f\ufeff\ufffd"
)

// Sniff classifies a body, which may be compressed, by its first bytes. isSure is false if more of them are needed.
func Sniff(head []byte) (kind playlist.Kind, isSure bool) {
	text := head
	if bytes.HasPrefix(head, []byte(gzipMagic)) {
		text, _ = gunzip(head, SniffSize, SniffSize) // the input is truncated
	}
	kind, isSure = playlist.Sniff(text)
	mayBeCut := !kind.IsManifest() && len(text) < playlist.HeadSize && bytes.IndexAny(text, firstBytes) == 0
	return kind, isSure && !mayBeCut || len(head) >= SniffSize
}

// A Peeker returns the first n bytes of a body, or fewer at its end, and leaves them unread. The caller thus decides on
// timeouts and memory.
type Peeker func(n int) ([]byte, error)

// Recognize returns the kind of the body. It waits for no more bytes than it needs, since the body may be a stream.
func Recognize(peek Peeker) (playlist.Kind, error) {
	for n := 1; ; n = max(4*n, playlist.HeadSize) {
		head, err := peek(n)
		if kind, isSure := Sniff(head); isSure || len(head) < n || err != nil {
			return kind, err
		}
	}
}

// uriQuery matches the query of a URI in a playlist or an MPD.
var uriQuery = regexp.MustCompile(`\?[^\s"'<>#?]+=[^\s"'<>#]*`)

// Queries returns the queries of up to n URIs in a manifest, or of all if n is negative.
func Queries(text []byte, n int) (queries []string) {
	for _, match := range uriQuery.FindAll(text, n) {
		queries = append(queries, strings.ReplaceAll(string(match[1:]), "&amp;", "&"))
	}
	return queries
}

// EditQueries returns text with edit applied to each of its Queries.
func EditQueries(text []byte, edit func(query string) string) []byte {
	return uriQuery.ReplaceAllFunc(text, func(match []byte) []byte {
		query := string(match[1:])
		if strings.Contains(query, "&amp;") {
			query = strings.ReplaceAll(edit(strings.ReplaceAll(query, "&amp;", "&")), "&", "&amp;")
		} else {
			query = edit(query)
		}
		return []byte(strings.TrimSuffix("?"+query, "?"))
	})
}
