package h2

import (
	"bytes"
	"encoding/binary"
	"net/http"
	"net/textproto"
	"strconv"

	"golang.org/x/net/http/httpguts"
)

// Responses are encoded as literal fields without indexing (RFC 7541 §6.2.2). That needs no state, so a handler
// encodes its header before it has the turn. Request IDs, dates and ETags would gain nothing from a dynamic table.

// appendBlockStart begins a header block. It sets the size of the dynamic table to 0, which any client allows.
func appendBlockStart(b []byte) []byte { return append(b, 0x20) }

// appendStatus begins the header block of a response. code has three digits.
func appendStatus(b []byte, code int) []byte {
	const statusIndex = 8 // of the name in the static table
	return strconv.AppendInt(append(appendBlockStart(b), statusIndex, 3), int64(code), 10)
}

// appendFields appends the valid fields of h.
func appendFields(b []byte, h http.Header) []byte {
	for name, values := range h {
		if !httpguts.ValidHeaderFieldName(name) {
			continue
		}
		for _, value := range values {
			if httpguts.ValidHeaderFieldValue(value) {
				b = appendField(b, name, textproto.TrimString(value))
			}
		}
	}
	return b
}

// appendHTTP1Header appends the block for an HTTP/1.1 header, and reports whether that has "Connection: close".
func appendHTTP1Header(b, header []byte) (block []byte, closes bool) {
	statusLine, lines, _ := bytes.Cut(header, []byte("\n"))
	code, _ := strconv.Atoi(string(statusLine[len("HTTP/1.1 "):][:3]))
	b = appendStatus(b, code)
	for line := range bytes.Lines(lines) {
		colon := bytes.IndexByte(line, ':')
		if colon <= 0 {
			break
		}
		name, value := line[:colon], textproto.TrimBytes(line[colon+1:])
		closes = closes || (string(name) == "Connection" && string(value) == "close")
		b = appendField(b, name, value)
	}
	return b, closes
}

// appendField appends a field with its name in lower case, unless HTTP/2 forbids it.
func appendField[T string | []byte](b []byte, name, value T) []byte {
	field := appendString(append(b, 0), name)
	lower := field[len(field)-len(name):]
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] = c + 'a' - 'A'
		}
	}
	if isConnectionField(string(lower)) {
		return b
	}
	return appendString(field, value)
}

// appendString appends a string literal without Huffman coding (RFC 7541 §5.2).
func appendString[T string | []byte](b []byte, s T) []byte {
	const maxPrefix = 127
	b = append(b, byte(min(len(s), maxPrefix)))
	if len(s) >= maxPrefix {
		b = binary.AppendUvarint(b, uint64(len(s)-maxPrefix))
	}
	return append(b, s...)
}
