package live_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/uplink"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A narrowUpstream has channels of 4 Mbit/s behind a link of 10 Mbit/s.
type narrowUpstream struct {
	proxy.Upstream
	proxy.NoOrigins
	link  *uplink.Scheduler
	pulls atomic.Int64
}

func (u *narrowUpstream) pull(ctx context.Context, t *testing.T, f *live.Feed) error {
	if err := f.AdmitPull(ctx); err != nil {
		return err
	}
	u.pulls.Add(1)
	defer u.pulls.Add(-1)
	camera := proxytest.NewCamera(f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio)).Packet)
	f.MarkUp(live.Origin{UsesUplink: true})
	for n, due := 0, time.Now(); ctx.Err() == nil; n++ {
		camera.SendFrame(n%25 == 0, 20, time.Now())
		if n%5 == 0 {
			f.ObserveMedia(time.Now(), time.Now())
		}
		due = due.Add(40 * time.Millisecond)
		proxy.Sleep(ctx, max(time.Until(due), time.Duration(u.pulls.Load())*16*time.Millisecond))
	}
	return nil
}

// One viewer stays, and another changes channels. Then a third one comes.
func TestPullsShareANarrowLink(t *testing.T) {
	f := func(bandwidth proxy.BitRate, wantReason proxy.Reason, wantAlerts int) {
		synctest.Test(t, func(t *testing.T) {
			u, viewer := &narrowUpstream{link: uplink.New()}, &livetest.IdleViewer{}
			u.link.SetBandwidth(bandwidth)
			pull := func(ctx context.Context, f *live.Feed) error { return u.pull(ctx, t, f) }
			r := livetest.NewRegistry(t, live.RegistryConfig{
				Upstream: u, Origins: u, Uplink: u.link, Pull: pull, Linger: time.Hour,
			}, nil)
			watch := func(path string) (*live.Feed, error) {
				defer time.Sleep(5 * time.Second)
				f, err := r.Open(t.Context(), live.StreamKey{Path: path})
				if err != nil {
					return nil, err
				}
				return f, f.Subscribe(viewer)
			}
			for _, path := range []string{"/stays", "/1", "/2", "/3", "/last", "/stays"} {
				f, err := watch(path)
				proxytest.Must(t, err)
				if u.pulls.Load() > 2 {
					t.Errorf("%v: %d pulls with %s", bandwidth, u.pulls.Load(), path)
				}
				if len(path) == len("/1") {
					f.Unsubscribe(viewer)
				}
			}
			for range 6 {
				if _, err := watch("/third"); proxytest.ReasonOf(err) != wantReason {
					t.Errorf("%v: the third stream gets %v", bandwidth, err)
				}
			}
			if alerts := u.link.Delays(); len(alerts) != wantAlerts {
				t.Errorf("%v: alerts %v", bandwidth, alerts)
			}
		})
	}
	f(0, "", 3)
	f(10e6, proxy.NoBandwidth, 0)
}
