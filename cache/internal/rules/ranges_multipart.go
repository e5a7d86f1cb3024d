package rules

import (
	"crypto/rand"
	"strings"
)

// A MultipartByteRanges holds the framing of a multipart/byteranges response (RFC 9110 §14.6).
type MultipartByteRanges struct {
	ContentType string   // of the response, including the boundary
	Length      int64    // of the whole body
	Heads       []string // the boundary and headers before each range
	Tail        string
}

// NewMultipart returns the framing for the given ranges of an object. If contentType is empty, the parts have no
// Content-Type.
func NewMultipart(spans []ByteRange, size int64, contentType string) *MultipartByteRanges {
	// The boundary is random, so that no object can be crafted to contain it.
	boundary := rand.Text()
	m := &MultipartByteRanges{
		ContentType: "multipart/byteranges; boundary=" + boundary,
		Tail:        "\r\n--" + boundary + "--\r\n",
	}
	m.Length = int64(len(m.Tail))
	start := "\r\n--" + boundary + "\r\n" // of each part (RFC 2046 §5.1)
	if contentType != "" {
		start += "Content-Type: " + contentType + "\r\n"
	}
	for i, s := range spans {
		head := start + "Content-Range: " + ContentRange(s, size) + "\r\n\r\n"
		if i == 0 {
			head = strings.TrimPrefix(head, "\r\n") // a leading CRLF would be a preamble
		}
		m.Heads = append(m.Heads, head)
		m.Length += int64(len(head)) + s.To - s.From
	}
	return m
}
