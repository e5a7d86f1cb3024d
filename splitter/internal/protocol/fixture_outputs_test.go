package protocol

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/protocol/hls"
	"weir/splitter/internal/protocol/mjpeg"
	"weir/splitter/internal/protocol/progressive"
	"weir/splitter/internal/protocol/snapshot"
	"weir/splitter/internal/web"
)

const (
	frameInterval = 100 * time.Millisecond
	lag           = 10 * time.Second
)

// An outputEdge serves the HTTP outputs of one camera, /cam, in process. It must be used in a synctest bubble.
type outputEdge struct {
	t        *testing.T
	feed     *live.Feed
	feeds    *live.Registry
	router   *web.Router
	gate     *proxytest.FakeAdmitter
	decoder  *ffmpeg.Decoder // has no program
	warnings *observer.ObservedLogs
}

// startOutputs starts an edge whose camera has the given m= sections, and calls send for each frame interval.
func startOutputs(t *testing.T, media string, send func(c *proxytest.Camera, frame int)) *outputEdge {
	core, warnings := observer.New(zap.WarnLevel)
	e := &outputEdge{t: t, gate: &proxytest.FakeAdmitter{}, decoder: ffmpeg.NewDecoder(""), warnings: warnings}
	pull := func(ctx context.Context, f *live.Feed) error {
		flow, lastVideo := f.Attach(proxytest.ParseSDP(t, "v=0\ns=-\n"+media)), time.Time{}
		camera := proxytest.NewCamera(func(track int, pkt []byte, now time.Time) {
			if flow.Packet(track, pkt, now); track == 0 {
				lastVideo = now
			}
			f.ObserveMedia(now, lastVideo)
		})
		f.MarkUp(live.Origin{Name: "camera"})
		for frame := 0; proxy.Sleep(ctx, frameInterval); frame++ {
			send(camera, frame)
		}
		return nil
	}
	e.feeds = livetest.NewRegistry(t, live.RegistryConfig{Pull: pull, Log: zap.New(core), Linger: time.Hour},
		livetest.NoBatch)
	e.feeds.JoinGrace, e.feeds.States.Alerts = time.Hour, new(alert.Registry)
	e.router = web.NewRouter(web.Config{
		Feeds: e.feeds, Gate: e.gate, Next: proxy.Refuse, Log: zap.NewNop(), IsVOD: func(string) bool { return false },
	})
	progressive.Register(progressive.Config{Feeds: e.feeds, Router: e.router, WriteTimeout: lag})
	mjpeg.Register(mjpeg.Config{Router: e.router, Lag: lag})
	snapshot.Register(snapshot.Config{
		Feeds: e.feeds, Router: e.router, Decoder: e.decoder, Log: zap.New(core),
	})
	hls.Register(hls.Config{
		Feeds: e.feeds, Router: e.router, Gate: e.gate,
		Flags: hls.Flags{Part: time.Second / 2, Window: time.Minute, Memory: 1 << 24},
	})
	var err error
	e.feed, err = e.feeds.Open(t.Context(), live.StreamKey{Path: "/cam"})
	proxytest.Must(t, err)
	synctest.Wait()
	return e
}

// A slowClient is a ResponseWriter whose flushes take time, and obey the write deadline.
type slowClient struct {
	*httptest.ResponseRecorder
	delay    time.Duration
	deadline time.Time
}

func (c *slowClient) SetWriteDeadline(at time.Time) error {
	c.deadline = at
	return nil
}

func (c *slowClient) FlushError() error {
	if left := time.Until(c.deadline); !c.deadline.IsZero() && left < c.delay {
		<-time.After(left)
		return os.ErrDeadlineExceeded
	}
	<-time.After(c.delay)
	return nil
}

// get requests /cam with a suffix, as a client that leaves after a while and takes delay for each flush.
func (e *outputEdge) get(suffix string, stay, delay time.Duration) *httptest.ResponseRecorder {
	ctx, cancel := context.WithCancel(e.t.Context())
	defer cancel()
	defer time.AfterFunc(stay, cancel).Stop()
	w := &slowClient{ResponseRecorder: httptest.NewRecorder(), delay: delay}
	e.router.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/cam"+suffix, nil))
	return w.ResponseRecorder
}

// sendJPEG sends a frame of Motion JPEG.
func sendJPEG(t *testing.T, c *proxytest.Camera, frame int) {
	for _, pkt := range livetest.JPEGFrame(t, frame) {
		c.Out(0, pkt, time.Now())
	}
}

// sendG711 sends one frame interval of G.711 on track 1.
func sendG711(c *proxytest.Camera) {
	c.Send(1, time.Now(), false, bytes.Repeat([]byte{0xd5}, 800)...)
	c.TS[1] += 800
}
