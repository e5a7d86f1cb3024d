package admission

import (
	"bytes"
	"compress/gzip"
	"net/http"
	"slices"
	"sync"

	"golang.org/x/net/http/httpguts"
)

// A compressor compresses one viewer's manifest, which may come in pieces. It is pooled because it takes a megabyte.
type compressor struct {
	gzip *gzip.Writer
	out  *bytes.Buffer
	text []byte // the piece with its tokens
}

var compressors = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
	return &compressor{gzip: w}
}}

func newCompressor() *compressor {
	c := compressors.Get().(*compressor)
	c.out = new(bytes.Buffer)
	c.gzip.Reset(c.out)
	return c
}

// add adds the token to a piece, and returns the next bytes of the gzip stream. They are valid until the next call.
// After the last piece c must not be used, so that it does not have to wait for a slow viewer.
func (c *compressor) add(t tokenRewriter, piece []byte, isLast bool) []byte {
	out := c.out
	out.Reset()
	c.text = t.appendTo(c.text[:0], piece)
	_, _ = c.gzip.Write(c.text) // a Buffer does not fail
	if isLast {
		_ = c.gzip.Close() // likewise
		compressors.Put(c)
	}
	return out.Bytes()
}

// varyByEncoding adds Accept-Encoding to Vary. It does not write to the slices of h, which a cached object may share.
func varyByEncoding(h http.Header) {
	if !httpguts.HeaderValuesContainsToken(h["Vary"], "Accept-Encoding") {
		h["Vary"] = append(slices.Clip(h["Vary"]), "Accept-Encoding")
	}
}
