package harness

import (
	"bytes"
	"fmt"
	"net/http"
	"time"
)

// A LiveHLSOrigin serves a sliding-window HLS playlist that gains one segment per target duration.
type LiveHLSOrigin struct {
	Segments     [][]byte
	Target       time.Duration
	Window       int // segments in the playlist, also at the start
	start        time.Time
	CacheControl string // of the playlist; empty for none
}

// NewLiveHLSOrigin starts a stream that lasts for length. Its segments are arbitrary bytes.
func NewLiveHLSOrigin(target, length time.Duration) *LiveHLSOrigin {
	s := &LiveHLSOrigin{Target: target, Window: 5, start: time.Now()}
	for i := range s.Window + int(length/target) + 1 {
		s.Segments = append(s.Segments, PatternBytes(fmt.Sprint("segment ", i), 0, 8<<10))
	}
	return s
}

// Published returns when a segment enters the playlist.
func (o *LiveHLSOrigin) Published(segment int) time.Time {
	return o.start.Add(time.Duration(segment-o.Window+1) * o.Target)
}

// Newest returns the last segment in the playlist at the time now.
func (o *LiveHLSOrigin) Newest(now time.Time) int {
	return min(o.Window-1+int(now.Sub(o.start)/o.Target), len(o.Segments)-1)
}

// ServeHTTP serves /live/index.m3u8 and /live/N.ts with the headers that nginx sends for files.
func (o *LiveHLSOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if *Direct {
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	last := o.Newest(time.Now())
	if r.URL.Path == "/live/index.m3u8" {
		if o.CacheControl != "" {
			w.Header().Set("Cache-Control", o.CacheControl)
		}
		o.file(w, r, "application/vnd.apple.mpegurl", last, o.playlist(last))
		return
	}
	var i int
	if _, err := fmt.Sscanf(r.URL.Path, "/live/%d.ts", &i); err != nil || i < 0 || i > last {
		http.NotFound(w, r)
		return
	}
	o.file(w, r, "video/mp2t", i, o.Segments[i])
}

func (o *LiveHLSOrigin) file(w http.ResponseWriter, r *http.Request, kind string, made int, b []byte) {
	at := o.Published(made)
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Etag", fmt.Sprintf(`"%x-%x"`, at.UnixMilli(), len(b)))
	http.ServeContent(w, r, "", at, bytes.NewReader(b))
}

func (o *LiveHLSOrigin) playlist(last int) []byte {
	first := last - o.Window + 1
	var b bytes.Buffer
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:%.0f\n#EXT-X-MEDIA-SEQUENCE:%d\n",
		o.Target.Seconds(), first)
	for i := first; i <= last; i++ {
		fmt.Fprintf(&b, "#EXTINF:%.6f,\n%d.ts\n", o.Target.Seconds(), i)
	}
	return b.Bytes()
}
