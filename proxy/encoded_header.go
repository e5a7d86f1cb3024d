package proxy

import (
	"bytes"
	"net/http"
	"net/textproto"
	"strings"
)

// An EncodedHeader is the Header of a [FastResponse]: an HTTP/1.1 status line, fields with canonical names, and the
// empty line. Like append, the methods that return a header overwrite the receiver.
type EncodedHeader []byte

const crlf = "\r\n"

// Status returns the status code, or 0 if there is no status line.
func (h EncodedHeader) Status() int {
	const start = len("HTTP/1.1 ")
	if len(h) < start+3 {
		return 0
	}
	return int(h[start]-'0')*100 + int(h[start+1]-'0')*10 + int(h[start+2]-'0')
}

// Get returns the value of the first field with a canonical name, or nil if there is none.
func (h EncodedHeader) Get(name string) []byte {
	for rest := h; ; {
		before, after, found := bytes.Cut(rest, []byte(name))
		if !found {
			return nil
		}
		if bytes.HasSuffix(before, []byte("\n")) && bytes.HasPrefix(after, []byte(":")) {
			value, _, _ := bytes.Cut(after[1:], []byte("\r"))
			return value[len(value)-len(bytes.TrimLeft(value, " ")):] // not nil, even if it is empty
		}
		rest = after
	}
}

// Has reports whether there is a field with a canonical name.
func (h EncodedHeader) Has(name string) bool { return h.Get(name) != nil }

// Decode returns a copy of the fields.
func (h EncodedHeader) Decode() http.Header {
	fields := http.Header{}
	for line := range strings.Lines(string(h.Fields())) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = append(fields[name], textproto.TrimString(value))
	}
	return fields
}

// Fields returns the lines between the status line and the empty line.
func (h EncodedHeader) Fields() []byte {
	_, rest, _ := bytes.Cut(h, []byte("\n"))
	return bytes.TrimSuffix(rest, []byte(crlf))
}

// Add appends a field.
func (h EncodedHeader) Add(name string, value []byte) EncodedHeader {
	h = append(append(h[:len(h)-len(crlf)], name...), ": "...)
	return append(append(h, value...), crlf+crlf...)
}

// DeleteFunc removes the fields for whose name isUnwanted returns true.
func (h EncodedHeader) DeleteFunc(isUnwanted func(name []byte) bool) EncodedHeader {
	end := bytes.IndexByte(h, '\n') + 1
	kept, run := h[:end], end // h[run:end] is kept, but not yet moved
	for line := range bytes.Lines(h.Fields()) {
		if isUnwanted(line[:max(0, bytes.IndexByte(line, ':'))]) {
			kept = append(kept, h[run:end]...)
			run = end + len(line)
		}
		end += len(line)
	}
	return append(kept, h[run:]...)
}

// Edit decodes the fields, calls edit, and encodes them again. Unlike the other methods, it allocates.
func (h EncodedHeader) Edit(edit func(http.Header)) EncodedHeader {
	fields := h.Decode()
	edit(fields)
	b := bytes.NewBuffer(h[:bytes.IndexByte(h, '\n')+1])
	_ = fields.Write(b) // a Buffer does not fail
	b.WriteString(crlf)
	return b.Bytes()
}
