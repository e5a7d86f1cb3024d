package protocol

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/protocol/snapshot"
	"weir/splitter/internal/web"
)

// onlySources are origins at which every path is a configured source.
type onlySources struct{ proxy.NoOrigins }

func (*onlySources) Source(string) bool { return true }

// A hastyClient disconnects when it has its response.
type hastyClient struct {
	*httptest.ResponseRecorder
	disconnect func()
}

func (c hastyClient) Write(b []byte) (int, error) {
	defer c.disconnect()
	return c.ResponseRecorder.Write(b)
}

func TestPolledSnapshotsShareOnePull(t *testing.T) { synctest.Test(t, testPolledSnapshots) }

func testPolledSnapshots(t *testing.T) {
	var pulls atomic.Int64
	pull := func(ctx context.Context, f *live.Feed) error {
		pulls.Add(1)
		flow := f.Attach(proxytest.ParseSDP(t, proxytest.SDPHead+sdpGoodH264))
		camera := proxytest.NewCamera(func(track int, pkt []byte, now time.Time) { flow.Packet(track, pkt, now) })
		f.MarkUp(live.Origin{Name: "camera"})
		for frame := 0; proxy.Sleep(ctx, frameInterval); frame++ {
			sendH264(10)(camera, frame)
		}
		return nil
	}
	feeds := livetest.NewRegistry(t, live.RegistryConfig{Pull: pull, Origins: &onlySources{}}, livetest.NoBatch)
	router := web.NewRouter(web.Config{
		Feeds: feeds, Gate: proxy.Open, Next: proxy.Refuse, Log: zap.NewNop(),
		IsVOD: func(string) bool { return false },
	})
	snapshot.Register(snapshot.Config{Feeds: feeds, Router: router})
	for range 20 {
		ctx, disconnect := context.WithCancel(t.Context())
		w := hastyClient{httptest.NewRecorder(), disconnect}
		router.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/cam/snapshot.mp4", nil))
		if last, _ := router.Thumbnails.Get("/cam"); w.Code != http.StatusOK || time.Since(last.At) > 0 {
			t.Fatalf("status %d, and a thumbnail of %v", w.Code, last.At)
		}
		<-time.After(time.Second)
	}
	<-time.After(2 * live.DefaultJoinGrace)
	if pulls.Load() != 1 || len(feeds.Streams()) > 0 {
		t.Errorf("%d pulls, and %d still running; want 1 and 0", pulls.Load(), len(feeds.Streams()))
	}
}

func TestFailedSnapshotPassesOnTheMessageOfFFmpeg(t *testing.T) {
	const message = "no decoder found for: hevc"
	program := filepath.Join(t.TempDir(), "ffmpeg")
	proxytest.Must(t, os.WriteFile(program, []byte("#!/bin/sh\necho "+message+" >&2; exit 1"), 0o755))
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpGoodH264, sendH264(10))
		*e.decoder = *ffmpeg.NewDecoder(program)
		for range 3 {
			w := httptest.NewRecorder()
			e.router.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/cam/snapshot.jpg", nil))
			if w.Code == http.StatusOK || strings.Contains(w.Body.String(), message) {
				t.Errorf("the viewer has got %d %s", w.Code, w.Body)
			}
		}
		alerts, logs := e.feeds.States.Alerts.List(), e.warnings.All()
		if len(alerts) != 1 || alerts[0].Path != "/cam" || !strings.Contains(alerts[0].Error, message) {
			t.Errorf("the alerts are %v", alerts)
		}
		if len(logs) != 1 || !strings.Contains(fmt.Sprint(logs[0].ContextMap()), message) {
			t.Errorf("the log has %v", logs)
		}
	})
}
