package protocol

import (
	"image/jpeg"
	"io"
	"mime"
	"mime/multipart"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

const sdpJPEG = "m=video 0 RTP/AVP 26\n"

func startJPEG(t *testing.T) *outputEdge {
	return startOutputs(t, sdpJPEG, func(c *proxytest.Camera, frame int) { sendJPEG(t, c, frame) })
}

// countJPEGs decodes the parts of a multipart response.
func countJPEGs(t *testing.T, w *httptest.ResponseRecorder) (n int) {
	mediaType, params, _ := mime.ParseMediaType(w.Header().Get("Content-Type"))
	if mediaType != "multipart/x-mixed-replace" {
		t.Errorf("%d %s: %.100s", w.Code, mediaType, w.Body)
	}
	for parts := multipart.NewReader(w.Body, params["boundary"]); ; n++ {
		part, err := parts.NextPart()
		if err == nil {
			_, err = jpeg.Decode(part)
		}
		if err != nil {
			if err != io.EOF { //nolint:errorlint // a wrapped EOF means that the last boundary is missing
				t.Errorf("part %d: %v", n, err)
			}
			return n
		}
	}
}

func TestMJPEGViewers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startJPEG(t)
		var viewers sync.WaitGroup
		watch := func(delay time.Duration, want int) {
			viewers.Go(func() {
				w := e.get("/live.mjpeg", 5*time.Second, delay)
				w.Body.WriteString("--\r\n") // a canceled response lacks the last boundary, so as not to look complete
				if got := countJPEGs(t, w); got < want-2 || got > want+2 {
					t.Errorf("a viewer that takes %v per frame got %d, want about %d", delay, got, want)
				}
			})
		}
		watch(0, 50)
		watch(time.Second, 5)
		viewers.Go(func() { e.get("/live.mjpeg", time.Hour, time.Hour) })
		<-time.After(3 * time.Second)
		if s := e.feed.Status(); s.Watching != 3 || s.Viewers[0].Jumps == 0 || s.Viewers[0].SentBytes == 0 {
			t.Errorf("status %+v, want 3 viewers, one of which skips", s)
		}
		viewers.Wait()
		if slots := e.gate.Count(); slots.Admits != 3 || slots.Closes != 3 {
			t.Errorf("slots %+v, want 3 taken and released", slots)
		}
		metrics := prometheus.NewRegistry()
		metrics.MustRegister(e.feeds.Metrics.Slow)
		if got, _ := metrics.Gather(); got[0].GetMetric()[0].GetCounter().GetValue() != 1 {
			t.Errorf("%v, want the one viewer that is stuck", got[0])
		}
	})
}

func TestMJPEGSnapshotNeedsNoDecoder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startJPEG(t).get("/snapshot.jpg", time.Minute, 0)
		if _, err := jpeg.Decode(w.Body); err != nil {
			t.Errorf("status %d: %v", w.Code, err)
		}
	})
}

// An RTSP viewer that joins within a frame starts at its first packet.
func TestJPEGFlowStartsOnFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpJPEG, func(c *proxytest.Camera, n int) { // one packet at a time, from within a frame
			packets := livetest.JPEGFrame(t, 0)
			packets = livetest.JPEGFrame(t, (n+1)/len(packets))[:len(packets)]
			c.Out(0, packets[(n+1)%len(packets)], time.Now())
		})
		for range 8 {
			r := e.feed.Flow.NewReader()
			r.Start(e.feed.Flow.FindStart(flow.StartInstant, time.Now()))
			<-time.After(7 * frameInterval)
			if got := livetest.ReadAll(&r, 0); len(got) == 0 || !rtp.JPEG.IsKey(rtp.Payload(got[0].Bytes)) {
				t.Fatalf("%d packets, the first of which starts no frame", len(got))
			}
		}
	})
}
