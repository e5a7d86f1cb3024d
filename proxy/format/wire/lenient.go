package wire

import (
	"bufio"
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// NewLenientReader returns a Reader for messages from a server. Like players, it accepts any version in a status line,
// skips invalid header lines, and skips the excess of a body that is longer than its Content-Length. Do not use it for
// client requests: admission control must see the same message as the server behind it.
func NewLenientReader(br *bufio.Reader) *Reader { return &Reader{br: br, lenient: true} }

// Resume prepares a lenient Reader to take over a byte stream from another reader. begun reports whether a message has
// already been read from that stream. If none has, the Reader treats invalid lines as an error, because the peer
// probably does not speak RTSP.
func (r *Reader) Resume(begun bool) { r.begun = begun }

// parseStatusLenient parses a status line in which only the status code must be valid.
func parseStatusLenient(s string) (msg any, h *Header, body *[]byte, err error) {
	proto, rest, _ := strings.Cut(s, " ")
	rest = strings.TrimLeft(rest, " \t")
	digits := leadingDigits(rest)
	code, err := strconv.Atoi(digits)
	if err != nil || code < 100 || code > 999 {
		return nil, nil, nil, fmt.Errorf("%w: status line %.40q", ErrMalformed, s)
	}
	res := &Response{Proto: proto, Code: code, Phrase: stripControl(rest[len(digits):])}
	return res, &res.Header, &res.Body, nil
}

// addLenient adds a header line, or appends a folded line to the previous field. It ignores invalid lines.
func (h *Header) addLenient(line []byte) {
	name, value, ok := bytes.Cut(line, []byte(":"))
	switch key := trim(name); {
	case line[0] == ' ' || line[0] == '\t':
		if text := stripControl(string(line)); len(*h) > 0 && text != "" {
			last := &(*h)[len(*h)-1]
			last.Value = strings.TrimLeft(last.Value+" "+text, " ")
		}
	case ok && isToken(key):
		h.Add(key, stripControl(string(value)))
	}
}

// normalizeContentLength leaves at most one Content-Length, reduced to its digits. Two different values are an error,
// because the end of the message is then ambiguous.
func (h *Header) normalizeContentLength() error {
	found := ""
	for i := 0; i < len(*h); i++ {
		f := &(*h)[i]
		if !strings.EqualFold(f.Name, "Content-Length") {
			continue
		}
		digits := leadingDigits(f.Value)
		if found != "" && digits != "" && digits != found {
			return fmt.Errorf("%w: Content-Length %s and %s", ErrMalformed, found, digits)
		}
		if found != "" || digits == "" {
			*h = slices.Delete(*h, i, i+1)
			i--
			continue
		}
		f.Value, found = digits, digits
	}
	return nil
}

func leadingDigits(s string) string {
	return s[:len(s)-len(strings.TrimLeft(s, "0123456789"))]
}

// stripControl removes control bytes, which would corrupt a header that repeats s. It keeps all other bytes, because a
// URL need not be UTF-8.
func stripControl(s string) string {
	control := func(c byte) bool { return c < ' ' && c != '\t' || c == 0x7f }
	return strings.Trim(string(slices.DeleteFunc([]byte(s), control)), " \t")
}
