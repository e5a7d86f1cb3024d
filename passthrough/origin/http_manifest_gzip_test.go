package origin

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"weir/proxy/traffic/manifest"
)

// gzipBalancer has an origin whose compressed playlists list the query as their segment, and end in padding bytes.
func gzipBalancer(t *testing.T, padding int) *Balancer {
	return balancerAt(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed)
		io.WriteString(z, hlsHead+r.URL.RawQuery+"\n"+strings.Repeat("#", padding))
		z.Close()
	}, "-origin", "http://a")
}

func TestViewersGetTheirOwnCompressedManifest(t *testing.T) {
	b := gzipBalancer(t, 0)
	for _, segment := range []string{"//a/ann.ts", "//a/ann.ts", "//a/bob.ts", "eve.ts", "eve.ts", "//a/ann.ts"} {
		_, body := exchangeWith(t, b, "GET /i.m3u8?"+segment, "Accept-Encoding", "gzip")
		text, ok := manifest.Decode([]byte(body), "gzip")
		if want := hlsHead + strings.TrimPrefix(segment, "//a/") + "\n"; !ok || string(text) != want {
			t.Errorf("got %q, want %q", text, want)
		}
	}
}

func TestGzipCacheIsBounded(t *testing.T) {
	const size = 2 << 20
	b := gzipBalancer(t, size)
	c := b.router.gzipped
	get := func(path, version int) {
		exchangeWith(t, b, fmt.Sprintf("GET /%d.m3u8?%d.ts", path, version), "Accept-Encoding", "gzip")
	}
	get(0, 0)
	get(0, 1)
	if c.entries.Len() != 1 || c.size < size || c.size > 2*size {
		t.Errorf("two versions of one path: %d entries of %d bytes", c.entries.Len(), c.size)
	}
	for path := range maxGzipCacheSize/size + 1 {
		get(path, 0)
	}
	if c.entries.Len()*size > maxGzipCacheSize || c.size > maxGzipCacheSize {
		t.Errorf("%d entries of %d bytes", c.entries.Len(), c.size)
	}
}
