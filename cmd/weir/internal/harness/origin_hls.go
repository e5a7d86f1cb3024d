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
func (s *LiveHLSOrigin) Published(segment int) time.Time {
	return s.start.Add(time.Duration(segment-s.Window+1) * s.Target)
}

// Newest returns the last segment in the playlist at the time now.
func (s *LiveHLSOrigin) Newest(now time.Time) int {
	return min(s.Window-1+int(now.Sub(s.start)/s.Target), len(s.Segments)-1)
}

// ServeHTTP serves /live/index.m3u8 and /live/N.ts with the headers that nginx sends for files.
func (s *LiveHLSOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if *Direct {
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	last := s.Newest(time.Now())
	if r.URL.Path == "/live/index.m3u8" {
		if s.CacheControl != "" {
			w.Header().Set("Cache-Control", s.CacheControl)
		}
		s.file(w, r, "application/vnd.apple.mpegurl", last, s.playlist(last))
		return
	}
	var i int
	if _, err := fmt.Sscanf(r.URL.Path, "/live/%d.ts", &i); err != nil || i < 0 || i > last {
		http.NotFound(w, r)
		return
	}
	s.file(w, r, "video/mp2t", i, s.Segments[i])
}

func (s *LiveHLSOrigin) file(w http.ResponseWriter, r *http.Request, kind string, made int, b []byte) {
	at := s.Published(made)
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Etag", fmt.Sprintf(`"%x-%x"`, at.UnixMilli(), len(b)))
	http.ServeContent(w, r, "", at, bytes.NewReader(b))
}

func (s *LiveHLSOrigin) playlist(last int) []byte {
	first := last - s.Window + 1
	var b bytes.Buffer
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:%.0f\n#EXT-X-MEDIA-SEQUENCE:%d\n",
		s.Target.Seconds(), first)
	for i := first; i <= last; i++ {
		fmt.Fprintf(&b, "#EXTINF:%.6f,\n%d.ts\n", s.Target.Seconds(), i)
	}
	return b.Bytes()
}
