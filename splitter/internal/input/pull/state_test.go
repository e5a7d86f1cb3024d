package pull

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A scriptedCamera is the upstream and the source of /cam. It behaves as its mode says.
type scriptedCamera struct {
	proxytest.Upstream
	proxy.NoOrigins
	live.NoCatalog
	sdp  *sdp.Session
	mode atomic.Pointer[cameraMode]
}

type cameraMode struct {
	err      error // of opening, and of a running source
	isSilent bool
	target   string
}

func (c *scriptedCamera) SourceTarget(string) string { return c.mode.Load().target }

func (*scriptedCamera) Source(string) bool            { return true }
func (*scriptedCamera) Features() live.SourceFeatures { return live.SourceFeatures{} }

func (c *scriptedCamera) Description() *sdp.Session { return c.sdp }
func (*scriptedCamera) Close()                      {}

func (c *scriptedCamera) open(context.Context, *proxy.Link, live.OpenSourceOptions) (live.Source, error) {
	return c, c.mode.Load().err
}

func (c *scriptedCamera) Run(ctx context.Context, to live.Sink) error {
	camera := proxytest.NewCamera(to.Packet)
	for proxy.Sleep(ctx, 40*time.Millisecond) {
		if m := c.mode.Load(); m.err != nil {
			return io.EOF
		} else if !m.isSilent {
			camera.SendFrame(true, 1, time.Now())
		}
	}
	return ctx.Err()
}

// startScriptedCamera runs a registry that always pulls /cam.
func startScriptedCamera(t *testing.T, mode cameraMode) (*scriptedCamera, *live.Registry) {
	c := &scriptedCamera{sdp: parseSDP(t, sdpHead+sdpH264)}
	c.DialFunc = func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
		conn, _ := net.Pipe()
		u := &url.URL{Scheme: "rtsp", Path: c.mode.Load().target}
		return &proxy.Link{Conn: conn, URL: u, Origin: "cam", Fail: func(error) {}}, nil
	}
	c.mode.Store(&mode)
	u := New(Config{Open: c.open, Timeout: time.Second, ReconnectTimeout: 30 * time.Second})
	r := livetest.NewRegistry(t, live.RegistryConfig{Pull: u.Pull, Upstream: c, Origins: c, Catalog: c}, livetest.NoBatch)
	proxytest.Go(t, func(ctx context.Context) { r.KeepAlive(ctx, "/cam") })
	return c, r
}

func TestChangeOfAlwaysOnSourceTakesEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, r := startScriptedCamera(t, cameraMode{
			target: "rtsp://me:wrong@a", err: &live.SourceError{Reason: proxy.OriginRefused, Err: io.EOF},
		})
		change := func(target string, wait time.Duration) *live.Feed {
			c.mode.Store(&cameraMode{target: target})
			time.Sleep(wait)
			return r.Active(live.StreamKey{Path: "/cam"})
		}
		time.Sleep(time.Second / 2)
		first := change("rtsp://me:right@a", 2*time.Second)
		if first == nil {
			t.Fatal("the corrected password is not tried at once")
		}
		if change("rtsp://me:right@a#name=Door", time.Minute) != first {
			t.Error("a new name restarts the pull")
		}
		if second := change("rtsp://b", 5*time.Second); second == nil || second == first {
			t.Error("the new URL is not pulled")
		}
	})
}

// Each kind of failure gives its state, both at the first pull and after the stream has been live.
func TestStreamState(t *testing.T) {
	for want, mode := range map[string]cameraMode{
		"failed: unreachable":       {err: io.EOF},
		"failed: auth failed":       {err: &live.SourceError{Reason: proxy.OriginRefused, Err: io.EOF}},
		"failed: not found":         {err: &proxy.Refusal{Reason: proxy.NotFound}},
		"failed: refused":           {err: &live.SourceError{IsStreamOnly: true, Err: io.EOF}},
		"failed: no media":          {isSilent: true},
		"failed: unsupported codec": {err: live.BadSourcef("%w", fmt.Errorf("HLS: %w", live.ErrNoSupportedTrack))},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, r := startScriptedCamera(t, mode)
			for range 2 {
				c.mode.Store(&mode)
				time.Sleep(time.Minute)
				if got := r.States.Status("/cam"); got.Label() != want || time.Since(got.Since) < 55*time.Second {
					t.Errorf("%+v, want %s for a minute", got, want)
				}
				c.mode.Store(&cameraMode{})
				time.Sleep(2 * time.Minute)
				if got := r.States.Status("/cam").Label(); got != "live" {
					t.Errorf("%s after %s, want live", got, want)
				}
			}
		})
	}
}
