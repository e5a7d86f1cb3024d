package wire

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Size limits of one message, in bytes.
const (
	MaxLine   = 8 << 10 // a header line or the start line
	MaxHeader = 32 << 10
	MaxBody   = 256 << 10
)

// maxSkippedLines is the number of invalid lines between two messages that a lenient Reader skips.
const maxSkippedLines = 100

// ErrMalformed is wrapped by all errors that report a protocol violation. The start of the next message is then
// unknown, so a server should respond with 400 and close the connection.
var ErrMalformed = errors.New("malformed RTSP")

// errVersion reports an RTSP version other than 1.0 (RFC 2326 §7.1.1, status 505).
var errVersion = fmt.Errorf("%w: version not supported", ErrMalformed)

// Code returns the status code and reason phrase for a Reader's error: 505 for another RTSP version, otherwise 400.
func Code(err error) (int, string) {
	if errors.Is(err, errVersion) {
		return 505, "RTSP Version Not Supported"
	}
	return 400, "Bad Request"
}

// A Reader reads RTSP messages and interleaved frames. It is not safe for concurrent use.
type Reader struct {
	br      *bufio.Reader
	raw     []byte // bytes of the current message
	frame   Frame  // reused for every frame
	lenient bool
	begun   bool // at least one message has been read
}

// NewReader returns a strict Reader. Bytes after the last message that it returned remain in br.
func NewReader(br *bufio.Reader) *Reader { return &Reader{br: br} }

// Next returns the next *Request, *Response or *Frame. If the input ends between messages, the error is io.EOF. If it
// ends inside one, it is io.ErrUnexpectedEOF.
func (r *Reader) Next() (any, error) {
	for range maxSkippedLines {
		if msg, err := r.next(); msg != nil || err != nil {
			return msg, err
		}
	}
	return nil, fmt.Errorf("%w: %d invalid lines in a row", ErrMalformed, maxSkippedLines)
}

// next reads one message. It returns nil, nil if a lenient Reader has skipped a line.
func (r *Reader) next() (any, error) {
	c, err := r.peekStart()
	if err != nil {
		return nil, err
	}
	if c == '$' {
		r.begun = true
		return r.readFrame()
	}
	r.raw = make([]byte, 0, r.br.Buffered()) // usually the whole message
	line, err := r.readLine()
	if err != nil {
		return nil, noEOF(err)
	}
	msg, header, body, err := r.parseStartLine(line)
	switch {
	case err != nil && r.lenient && r.begun: // excess bytes of the previous body
		return nil, nil
	case err != nil:
		return nil, err
	}
	r.begun = true
	if *header, err = r.readHeader(); err != nil {
		return nil, noEOF(err)
	}
	if r.lenient {
		if err := header.normalizeContentLength(); err != nil {
			return nil, err
		}
	}
	if *body, err = r.readBody(*header); err != nil {
		return nil, noEOF(err)
	}
	switch m := msg.(type) {
	case *Request:
		m.Raw = r.raw
	case *Response:
		m.Raw = r.raw
	}
	return msg, nil
}

// peekStart skips up to MaxHeader bytes of blank lines, and returns the first byte of the message without consuming it.
func (r *Reader) peekStart() (byte, error) {
	for range MaxHeader {
		b, err := r.br.Peek(1)
		if err != nil {
			return 0, err
		}
		if b[0] != '\r' && b[0] != '\n' {
			return b[0], nil
		}
		r.br.Discard(1) //nolint:errcheck // cannot fail after Peek
	}
	return 0, fmt.Errorf("%w: too many blank lines", ErrMalformed)
}

func (r *Reader) readFrame() (*Frame, error) {
	h, err := r.br.Peek(4)
	if err != nil {
		return nil, noEOF(err)
	}
	channel, n := h[1], int(h[2])<<8|int(h[3])
	r.br.Discard(4) //nolint:errcheck // cannot fail after Peek
	if cap(r.frame.Payload) < n {
		r.frame.Payload = make([]byte, n)
	}
	r.frame = Frame{Channel: channel, Payload: r.frame.Payload[:n]}
	if _, err := io.ReadFull(r.br, r.frame.Payload); err != nil {
		return nil, noEOF(err)
	}
	return &r.frame, nil
}

// readLine reads through the next LF, and returns the line without its ending.
func (r *Reader) readLine() ([]byte, error) {
	start := len(r.raw)
	for {
		part, err := r.br.ReadSlice('\n')
		r.raw = append(r.raw, part...)
		switch {
		case len(r.raw)-start > MaxLine:
			return nil, fmt.Errorf("%w: line over %d bytes", ErrMalformed, MaxLine)
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case err != nil:
			return nil, err
		}
		return bytes.TrimSuffix(r.raw[start:len(r.raw)-1], []byte("\r")), nil
	}
}

func (r *Reader) parseStartLine(line []byte) (msg any, h *Header, body *[]byte, err error) {
	s := string(line)
	if r.lenient && strings.HasPrefix(s, "RTSP/") {
		return parseStatusLenient(s)
	}
	if strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c == 0x7f }) {
		return nil, nil, nil, fmt.Errorf("%w: control character in start line", ErrMalformed)
	}
	if strings.HasPrefix(s, "RTSP/") {
		return parseStatusLine(s)
	}
	method, rest, ok := strings.Cut(s, " ")
	i := strings.LastIndexByte(rest, ' ')
	if !ok || i <= 0 || !isToken(method) {
		return nil, nil, nil, fmt.Errorf("%w: invalid start line", ErrMalformed)
	}
	req := &Request{Method: method, URL: rest[:i], Proto: rest[i+1:]}
	if err := checkVersion(req.Proto); err != nil {
		return nil, nil, nil, err
	}
	if strings.Contains(req.URL, " ") {
		return nil, nil, nil, fmt.Errorf("%w: space in URL", ErrMalformed)
	}
	return req, &req.Header, &req.Body, nil
}

func parseStatusLine(s string) (msg any, h *Header, body *[]byte, err error) {
	proto, rest, _ := strings.Cut(s, " ")
	digits, phrase, _ := strings.Cut(rest, " ")
	code, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || code < 100 || code > 999 {
		return nil, nil, nil, fmt.Errorf("%w: status line %.40q", ErrMalformed, s)
	}
	if err := checkVersion(proto); err != nil {
		return nil, nil, nil, err
	}
	res := &Response{Proto: proto, Code: int(code), Phrase: phrase}
	return res, &res.Header, &res.Body, nil
}

func checkVersion(proto string) error {
	switch {
	case proto == "RTSP/1.0":
		return nil
	case strings.HasPrefix(proto, "RTSP/"):
		return errVersion
	default:
		return fmt.Errorf("%w: protocol %.20q", ErrMalformed, proto)
	}
}

// readHeader reads the header lines and the empty line after them. A line that starts with whitespace continues the
// previous one (RFC 2326 §4.2, RFC 2068 §4.2).
func (r *Reader) readHeader() (Header, error) {
	h := make(Header, 0, 8) // enough for most messages
	start := len(r.raw)
	for {
		line, err := r.readLine()
		switch {
		case err != nil:
			return nil, err
		case len(line) == 0:
			return h, nil
		case len(r.raw)-start > MaxHeader:
			return nil, fmt.Errorf("%w: header over %d bytes", ErrMalformed, MaxHeader)
		case r.lenient:
			h.addLenient(line)
			continue
		case bytes.IndexByte(line, 0) >= 0 || bytes.IndexByte(line, '\r') >= 0:
			return nil, fmt.Errorf("%w: control character in header", ErrMalformed)
		}
		if line[0] == ' ' || line[0] == '\t' {
			// Some parsers end the header at a line of whitespace, or ignore a folded Content-Length.
			if len(h) == 0 || trim(line) == "" || strings.EqualFold(h[len(h)-1].Name, "Content-Length") {
				return nil, fmt.Errorf("%w: invalid folded line", ErrMalformed)
			}
			h[len(h)-1].Value = strings.TrimLeft(h[len(h)-1].Value+" "+trim(line), " ")
			continue
		}
		name, value, ok := strings.Cut(string(line), ":")
		if !ok || !isToken(name) {
			return nil, fmt.Errorf("%w: invalid header line", ErrMalformed)
		}
		h.Add(name, strings.Trim(value, " \t"))
	}
}

// readBody reads Content-Length bytes; without that header there is no body. It rejects a repeated Content-Length and
// any Transfer-Encoding, which would allow request smuggling.
func (r *Reader) readBody(h Header) ([]byte, error) {
	if h.Count("Transfer-Encoding") > 0 {
		return nil, fmt.Errorf("%w: Transfer-Encoding", ErrMalformed)
	}
	switch h.Count("Content-Length") {
	case 0:
		return nil, nil
	case 1:
	default:
		return nil, fmt.Errorf("%w: several Content-Lengths", ErrMalformed)
	}
	s := h.Get("Content-Length")
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil || s[0] == '+' {
		return nil, fmt.Errorf("%w: Content-Length %.20q", ErrMalformed, s)
	}
	return r.readBytes(n)
}

func (r *Reader) readBytes(n uint64) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	if n > MaxBody {
		return nil, fmt.Errorf("%w: body of %d bytes", ErrMalformed, n)
	}
	start := len(r.raw)
	r.raw = append(r.raw, make([]byte, n)...)
	if _, err := io.ReadFull(r.br, r.raw[start:]); err != nil {
		return nil, err
	}
	return r.raw[start:], nil
}

func trim(b []byte) string { return strings.Trim(string(b), " \t") }

// isToken reports whether s is a token (RFC 2326 §15.1), which RTSP defines as HTTP does.
func isToken(s string) bool { return httpguts.ValidHeaderFieldName(s) }

func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
