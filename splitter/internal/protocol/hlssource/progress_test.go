package hlssource

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live/livetest"
)

// A slowTransport delays each response, and each packet of a segment.
type slowTransport struct {
	http.RoundTripper
	latency, perPacket time.Duration
}

func (s slowTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	proxy.Sleep(req.Context(), s.latency)
	res, err := s.RoundTripper.RoundTrip(req)
	if err == nil && req.URL.Path != "/list" {
		res.Body = slowBody{res.Body, req.Context(), s.perPacket}
	}
	return res, err
}

type slowBody struct {
	io.ReadCloser
	ctx   context.Context
	delay time.Duration
}

func (b slowBody) Read(p []byte) (int, error) {
	if !proxy.Sleep(b.ctx, b.delay) {
		return 0, b.ctx.Err()
	}
	return b.ReadCloser.Read(p[:min(len(p), 188)])
}

// Segments of 2 s and 100 packets come from a slow server for a minute.
func TestSlowSegments(t *testing.T) {
	f := func(latency, perSegment time.Duration, hasLimit bool, least, most int) {
		synctest.Test(t, func(t *testing.T) {
			s := &playlistServer{start: time.Now(), hasLimit: hasLimit}
			s.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
				s.serveSegment(w, r)
				w.Write(bytes.Repeat(append([]byte{0x47, 0x1f, 0xff, 0x10}, make([]byte, 184)...), 80))
			})
			s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
				io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n")
				for n := range s.newest() {
					fmt.Fprintf(w, "#EXTINF:2,\n/%d\n", n)
				}
			})
			ctx, end := context.WithTimeout(t.Context(), time.Minute)
			defer end()
			source, sink := s.open(t, ctx, end).(*tsSource), &tsSink{limit: 1 << 20}
			source.client.HTTP.Transport = slowTransport{handlerTransport{s}, latency, perSegment / 100}
			source.Run(ctx, sink) //nolint:errcheck // the segments show it
			played := 0
			for played < 30 && slices.Contains(sink.got, livetest.TSNumbers(tsSegment(played))[1]) {
				played++
			}
			if played < least || played > most {
				t.Errorf("%v away, %v per segment: %d segments in a row", latency, perSegment, played)
			}
		})
	}
	f(0, 7*time.Second, false, 8, 9)
	f(0, time.Hour, false, 1, 1)
	f(600*time.Millisecond, 5*time.Second, false, 24, 30)
	f(600*time.Millisecond, 5*time.Second, true, 9, 11)
}
