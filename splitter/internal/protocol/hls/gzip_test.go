package hls

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
)

// Each version of a playlist is compressed once, also while some players still get the previous one.
func TestPlaylistIsCompressedOnce(t *testing.T) {
	var c gzipCache
	const name = "/" + hls.LowLatencyPlaylist
	previous := &hls.Response{Pieces: [][]byte{[]byte("#EXTM3U\n")}}
	first := c.encode(previous, name, "gzip").Pieces[0]
	for i := range 10 {
		a := &hls.Response{Pieces: [][]byte{fmt.Appendf(nil, "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:%d\n", i)}}
		gzipped := c.encode(a, name, "gzip").Pieces[0]
		r, err := gzip.NewReader(bytes.NewReader(gzipped))
		proxytest.Must(t, err)
		if text, err := io.ReadAll(r); err != nil || !bytes.Equal(text, a.Pieces[0]) {
			t.Errorf("version %d decompresses to %q, %v", i, text, err)
		}
		if &c.encode(previous, name, "gzip").Pieces[0][0] != &first[0] {
			t.Errorf("the version before %d was compressed again", i)
		}
		previous, first = a, gzipped
	}
	if n := testing.AllocsPerRun(10, func() { c.encode(previous, name, "gzip, deflate") }); n > 0 {
		t.Errorf("%v allocations for a version that is already compressed", n)
	}
}

// The DASH manifest is compressed once, although its end differs for each request.
func TestManifestIsCompressedOnce(t *testing.T) {
	var c gzipCache
	text := bytes.Repeat([]byte(`<S d="180000"/>`), 100)
	for _, end := range []string{"12:00:00</MPD>", "12:00:01</MPD>"} {
		e := c.encode(&hls.Response{Pieces: [][]byte{text, []byte(end)}}, manifestName, "gzip")
		gzipped := bytes.Join(e.Pieces, nil)
		r, err := gzip.NewReader(bytes.NewReader(gzipped))
		proxytest.Must(t, err)
		r.Multistream(false) // browsers read only the first member
		if got, err := io.ReadAll(r); err != nil || string(got) != string(text)+end || len(gzipped) > 200 {
			t.Errorf("%d bytes decompress to %q, %v", len(gzipped), got, err)
		}
	}
	if c.playlist(manifestName).added != 1 {
		t.Errorf("compressed %d times, want once", c.playlist(manifestName).added)
	}
}
