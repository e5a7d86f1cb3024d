package harness

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"time"
)

// Parameters of deterministicOrigin.
const (
	ReplicaTarget  = 2 * time.Second       // target duration of the live stream
	ReplicaWindow  = 60                    // default playlist length, so large that no player falls behind
	ReplicaSegment = 96 << 10              // bytes
	replicaChunk   = 16 << 10              // bytes per write of a file
	replicaPause   = 25 * time.Millisecond // pause after each write
	replicaEpoch   = 1_700_000_000         // Unix time of live segment 0
)

// A deterministicOrigin is an HTTP origin whose content is the same in every process. It serves a live stream, with
// segments numbered by the wall clock, at /live/index.m3u8, and slowly sent files at /files/BYTES/NAME.
type deterministicOrigin struct {
	lag    time.Duration // delay of the live stream
	window int64         // segments in the playlist
}

// serve listens on addr, and returns only on failure.
func (o *deterministicOrigin) serve(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return http.Serve(l, o)
}

// ServeHTTP implements http.Handler.
func (o *deterministicOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var n int64
	var name string
	switch path := r.URL.Path; {
	case path == "/live/index.m3u8":
		w.Header().Set("Content-Type", "application/vnd.apple.mpegurl")
		w.Write(o.playlist(o.newest(time.Now()))) //nolint:errcheck // the client may have gone
	case matchPath(path, "/live/%d.ts", &n) && n <= o.newest(time.Now()):
		o.send(w, r, "video/mp2t", path, ReplicaSegment)
	case matchPath(path, "/files/%d/%s", &n, &name):
		o.send(&pacedWriter{ResponseWriter: w}, r, "application/octet-stream", path, n)
	default:
		http.NotFound(w, r)
	}
}

func matchPath(s, format string, to ...any) bool {
	n, err := fmt.Sscanf(s, format, to...)
	return err == nil && n == len(to)
}

func (o *deterministicOrigin) send(w http.ResponseWriter, r *http.Request, kind, path string, size int64) {
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Etag", fmt.Sprintf("%q", fmt.Sprint(path, size)))
	http.ServeContent(w, r, "", time.Time{}, NewPattern(path, size))
}

// newest returns the number of the playlist's last segment.
func (o *deterministicOrigin) newest(now time.Time) int64 {
	return int64(now.Add(-o.lag).Sub(time.Unix(replicaEpoch, 0)) / ReplicaTarget)
}

func (o *deterministicOrigin) playlist(last int64) []byte {
	var b bytes.Buffer
	first := last - o.window + 1
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:%.0f\n#EXT-X-MEDIA-SEQUENCE:%d\n",
		ReplicaTarget.Seconds(), first)
	for i := first; i <= last; i++ {
		fmt.Fprintf(&b, "#EXTINF:%.3f,\n%d.ts\n", ReplicaTarget.Seconds(), i)
	}
	return b.Bytes()
}

// A pacedWriter sends a response in chunks, with a pause after each.
type pacedWriter struct{ http.ResponseWriter }

// Write implements io.Writer.
func (p *pacedWriter) Write(b []byte) (n int, err error) {
	for len(b) > 0 && err == nil {
		var m int
		m, err = p.ResponseWriter.Write(b[:min(len(b), replicaChunk)])
		n, b = n+m, b[m:]
		p.ResponseWriter.(http.Flusher).Flush()
		<-time.After(replicaPause)
	}
	return n, err
}
