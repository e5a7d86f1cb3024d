package rules

import (
	"crypto/rand"
	"strings"
)

// A Multipart is a body of several ranges (RFC 9110 §14.6).
type Multipart struct {
	ContentType string   // of the answer, with the boundary
	Length      int64    // of the whole body
	Heads       []string // what stands before each span's bytes
	Tail        string
}

// NewMultipart prepares the answer for spans of an object. An empty contentType is
// that of an object without one: the parts have none either.
func NewMultipart(spans []ByteRange, size int64, contentType string) *Multipart {
	// Random, so that nobody can make an object that holds it.
	boundary := rand.Text()
	m := &Multipart{
		ContentType: "multipart/byteranges; boundary=" + boundary,
		Tail:        "\r\n--" + boundary + "--\r\n",
	}
	m.Length = int64(len(m.Tail))
	for i, s := range spans {
		head := partHead(boundary, contentType, ContentRange(s, size))
		if i == 0 {
			head = strings.TrimPrefix(head, "\r\n") // else it is a preamble
		}
		m.Heads = append(m.Heads, head)
		m.Length += int64(len(head)) + s.To - s.From
	}
	return m
}

// partHead is what separates a part from the one before, and its fields (RFC 2046 §5.1).
func partHead(boundary, contentType, contentRange string) string {
	head := "\r\n--" + boundary + "\r\n"
	if contentType != "" {
		head += "Content-Type: " + contentType + "\r\n"
	}
	return head + "Content-Range: " + contentRange + "\r\n\r\n"
}
