package originbody

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"weir/cache/internal/rules"
)

// For a proxied request, an unrequested 206 is streamed without buffering, and a truncated part gives an error instead
// of EOF.
func TestPrivatePartialIsStreamed(t *testing.T) {
	t.Parallel()
	original := &byteCountingReader{Reader: strings.NewReader("12345")}
	res := &http.Response{
		StatusCode: http.StatusPartialContent, Header: http.Header{"Content-Range": {"bytes 0-9/20"}},
		Body: io.NopCloser(original),
	}
	File{}.Complete(res)
	if original.n > 0 || res.StatusCode != http.StatusOK || res.ContentLength != 20 {
		t.Errorf("%d bytes were read ahead; %d, %d bytes long", original.n, res.StatusCode, res.ContentLength)
	}
	if body, err := io.ReadAll(res.Body); err != io.ErrUnexpectedEOF || string(body) != "12345" {
		t.Errorf("read %q, %v", body, err)
	}
}

// A byteCountingReader counts the bytes read from it.
type byteCountingReader struct {
	io.Reader
	n int
}

func (c *byteCountingReader) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.n += n
	return n, err
}

// Partial responses are joined only if they have the same Content-Encoding.
func TestPartialsNeedSameEncoding(t *testing.T) {
	f := func(first, second string, together bool, validator ...string) {
		t.Helper()
		of := File{Header: http.Header{"Content-Encoding": {first}, "Etag": validator}, Size: 20}
		part := http.Header{"Content-Encoding": {second}, "Content-Range": {"bytes 10-19/20"}}
		_, err := of.checkPartial(&http.Response{StatusCode: http.StatusPartialContent, Header: part},
			rules.ByteRange{From: 10, To: 20})
		if (err == nil) != together {
			t.Errorf("%q and %q, %v: %v", first, second, validator, err)
		}
	}
	f("", "", true)
	f("gzip", "gzip", true)
	f("", "identity", true)
	f("gzip", "", false)
	f("", "gzip", false)
	f("br", "gzip", false, `"a"`)
	f("gzip", "", true, `"a"`) // the response to If-Range may omit Content-Encoding
}
