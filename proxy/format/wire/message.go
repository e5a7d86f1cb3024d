// Package wire reads and writes RTSP/1.0 messages (RFC 2326 §4, §6, §7, §10.12), and parses the headers that the
// server, the client and the relay have in common. It preserves header order, case and unknown headers.
//
// The reader accepts what real players and cameras send: bare LF, folded lines, empty reason phrases and blank lines
// between messages. It is strict about framing: input on whose message boundaries two parsers could disagree is an
// error. The package has no session or connection state.
package wire

import (
	"net/url"
	"strconv"
	"strings"
)

// A Field is one header line. Its value is trimmed and unfolded.
type Field struct{ Name, Value string }

// A Header is a message's header fields in their original order.
type Header []Field

// Get returns the first value of the named field, or "". Names are case-insensitive (RFC 2326 §4.2, RFC 2068).
func (h Header) Get(name string) string {
	for _, f := range h {
		if strings.EqualFold(f.Name, name) {
			return f.Value
		}
	}
	return ""
}

// Count returns the number of fields with the given name.
func (h Header) Count(name string) (n int) {
	for _, f := range h {
		if strings.EqualFold(f.Name, name) {
			n++
		}
	}
	return n
}

// Values returns all values of the named field.
func (h Header) Values(name string) (all []string) {
	for _, f := range h {
		if strings.EqualFold(f.Name, name) {
			all = append(all, f.Value)
		}
	}
	return all
}

// Add appends a field.
func (h *Header) Add(name, value string) { *h = append(*h, Field{name, value}) }

// A Request is an RTSP request.
type Request struct {
	Method string
	URL    string // as received: an absolute URL, a path or "*"
	Proto  string // "RTSP/1.0"
	Header Header
	Body   []byte
	Raw    []byte // the whole message as received

	target   *url.URL // cached result of parsing targetOf
	targetOf string
}

// Target returns the parsed request URL, which the caller must not modify. For "*" it returns an empty URL.
func (r *Request) Target() (*url.URL, error) {
	switch {
	case r.URL == "*":
		return &url.URL{}, nil
	case r.target != nil && r.targetOf == r.URL:
		return r.target, nil
	}
	u, err := url.Parse(withoutZone(r.URL))
	if err == nil {
		r.target, r.targetOf = u, r.URL
	}
	return u, err
}

// withoutZone removes the IPv6 zone, which ffmpeg leaves unescaped, as in rtsp://[fe80::1%eth0]/cam. The zone names an
// interface of the client, and means nothing here.
func withoutZone(s string) string {
	before, after, _ := strings.Cut(s, "://[")
	address, rest, ok := strings.Cut(after, "]")
	if address, _, zoned := strings.Cut(address, "%"); ok && zoned {
		return before + "://[" + address + "]" + rest
	}
	return s
}

// A Response is an RTSP response.
type Response struct {
	Proto  string // "" means "RTSP/1.0"
	Code   int
	Phrase string // may be empty
	Header Header
	Body   []byte
	Raw    []byte // the whole message as received; nil if it was not read
}

// A Frame is an interleaved RTP or RTCP packet (RFC 2326 §10.12). It is valid until the next message is read.
type Frame struct {
	Channel byte
	Payload []byte // at most 65535 bytes
}

// Append appends the encoded request to b. It adds Content-Length if there is a body and the header is missing.
func (r *Request) Append(b []byte) []byte {
	b = append(b, r.Method...)
	b = append(b, ' ')
	b = append(b, r.URL...)
	b = append(b, " RTSP/1.0\r\n"...)
	return appendRest(b, r.Header, r.Body)
}

// Append appends the encoded response to b. It adds Content-Length if there is a body and the header is missing.
func (r *Response) Append(b []byte) []byte {
	b = append(b, "RTSP/1.0 "...)
	b = strconv.AppendInt(b, int64(r.Code), 10)
	b = append(b, ' ')
	b = append(b, r.Phrase...)
	b = append(b, "\r\n"...)
	return appendRest(b, r.Header, r.Body)
}

func appendRest(b []byte, h Header, body []byte) []byte {
	for _, f := range h {
		b = append(b, f.Name...)
		b = append(b, ": "...)
		b = append(b, f.Value...)
		b = append(b, "\r\n"...)
	}
	if len(body) > 0 && h.Count("Content-Length") == 0 {
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, int64(len(body)), 10)
		b = append(b, "\r\n"...)
	}
	b = append(b, "\r\n"...)
	return append(b, body...)
}
