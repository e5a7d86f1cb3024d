package origin

import (
	"bufio"
	"bytes"
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"weir/proxy/forward"
)

// The functions in this file write and parse the most common messages for half of what net/http takes, which is a
// tenth of the CPU of a small proxied response. They leave everything else to net/http. Fuzz tests compare the two.

// appendRequest appends a request without a body to b, like [http.Request.Write].
func appendRequest(b []byte, req *http.Request) ([]byte, error) {
	host, target, agent := cmp.Or(req.Host, req.URL.Host), req.URL.RequestURI(), req.Header["User-Agent"]
	if strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-.:[]") != "" || len(agent) != 1 || req.Close ||
		strings.ContainsFunc(target, func(r rune) bool { return r <= ' ' || r > '~' }) {
		out := bytes.NewBuffer(b)
		err := req.Write(out)
		return out.Bytes(), err
	}
	for _, s := range [...]string{req.Method, " ", target, " HTTP/1.1\r\nHost: ", host, "\r\n"} {
		b = append(b, s...)
	}
	omit := []string{"User-Agent", "Host", "Content-Length", "Transfer-Encoding", "Trailer"}
	if agent[0] != "" {
		omit = omit[1:]
	}
	return append(forward.AppendFields(b, req.Header, omit...), "\r\n"...), nil
}

// maxPlainHeader is the size of the largest header that readPlainResponse parses. The fields share their memory, so a
// cached object keeps even those that it does not store.
const maxPlainHeader = 1 << 10

// readPlainResponse parses the header of an HTTP/1.1 response with the status 200 or 206, a Content-Length and a
// persistent connection, if r has buffered all of it. Otherwise it reads nothing and returns nil. The caller sets the
// body.
func readPlainResponse(r *bufio.Reader, req *http.Request) *http.Response {
	b, _ := r.Peek(r.Buffered())
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 || end > maxPlainHeader ||
		!bytes.HasPrefix(b, []byte("HTTP/1.1 200 ")) && !bytes.HasPrefix(b, []byte("HTTP/1.1 206 ")) {
		return nil
	}
	line, fields, _ := strings.Cut(string(b[len("HTTP/1.1 "):end+2]), "\r\n")
	h := make(http.Header, strings.Count(fields, "\n")+1) // and Via
	if strings.Contains(line, "\n") || !forward.ParseFields(h, fields) || len(h["Content-Length"]) != 1 ||
		h["Transfer-Encoding"] != nil || h["Pragma"] != nil {
		return nil
	}
	length, err := strconv.ParseUint(h["Content-Length"][0], 10, 63)
	if c := h["Connection"]; err != nil || len(c) > 1 || len(c) == 1 && !strings.EqualFold(c[0], "keep-alive") {
		return nil
	}
	r.Discard(end + 4) //nolint:errcheck // the bytes are buffered
	res := &http.Response{
		Status: line, StatusCode: 200 + int(line[2]-'0'), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: h, ContentLength: int64(length), Request: req,
	}
	if length == 0 || req.Method == http.MethodHead {
		res.Body = http.NoBody
	}
	return res
}
