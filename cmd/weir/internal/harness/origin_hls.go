package harness

import (
	"bytes"
	"fmt"
	"net/http"
	"time"
)

// A slidingStream is a live HLS stream: of the segments that there are, one more
// is published each target duration, and the playlist has the newest few.
type LiveHLSOrigin struct {
	Segments     [][]byte
	Target       time.Duration
	Window       int       // segments in the playlist; so many are there at the begin
	start        time.Time // when the handler was made
	CacheControl string    // Cache-Control of the playlist, "" for none
}

// newSlidingStream begins a stream that lasts for a time. To the edge segments are bytes.
func NewLiveHLSOrigin(target, length time.Duration) *LiveHLSOrigin {
	s := &LiveHLSOrigin{Target: target, Window: 5, start: time.Now()}
	for i := range s.Window + int(length/target) + 1 {
		s.Segments = append(s.Segments, PatternBytes(fmt.Sprint("segment ", i), 0, 8<<10))
	}
	return s
}

// published is when the playlist got a segment.
func (s *LiveHLSOrigin) Published(segment int) time.Time {
	return s.start.Add(time.Duration(segment-s.Window+1) * s.Target)
}

// newest is the last segment in the playlist.
func (s *LiveHLSOrigin) Newest(now time.Time) int {
	return min(s.Window-1+int(now.Sub(s.start)/s.Target), len(s.Segments)-1)
}

// ServeHTTP answers /live/index.m3u8 and /live/N.ts as nginx does with files.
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
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:%.0f\n#EXT-X-MEDIA-SEQUENCE:%d\n", s.Target.Seconds(), first)
	for i := first; i <= last; i++ {
		fmt.Fprintf(&b, "#EXTINF:%.6f,\n%d.ts\n", s.Target.Seconds(), i)
	}
	return b.Bytes()
}
