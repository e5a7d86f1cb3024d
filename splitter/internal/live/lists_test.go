package live_test

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A listOrigins has one channel list, which allows one pull and has every path.
type listOrigins struct {
	proxy.NoOrigins
	live.NoCatalog
}

func (listOrigins) Source(string) bool        { return true }
func (listOrigins) ListOf(string) source.List { return source.List{Path: "/", MaxPulls: 1} }

func TestListLimitsPulls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pulls atomic.Int32
		pull := func(ctx context.Context, f *live.Feed) error {
			if pulls.Add(1) > 1 {
				t.Errorf("%s is a second pull", f.Path)
			}
			defer pulls.Add(-1)
			if f.Path != "/dead" {
				f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio))
				f.MarkUp(live.Origin{})
			}
			<-ctx.Done()
			return nil
		}
		r := livetest.NewRegistry(t, live.RegistryConfig{
			Origins: listOrigins{}, Catalog: listOrigins{}, Pull: pull, Linger: time.Hour,
		}, nil)
		open := func(path string, within time.Duration) (*live.Feed, error) {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			return r.Open(ctx, live.StreamKey{Path: path})
		}
		one, err := open("/one", time.Second)
		proxytest.Must(t, err)
		viewer := &livetest.IdleViewer{}
		proxytest.Must(t, one.Subscribe(viewer))

		_, err = open("/two", time.Second/2)
		if e := proxy.Refused(err); e.Reason != proxy.Full || !strings.Contains(e.Detail, "limit is 1") {
			t.Fatalf("while another channel is watched: %v", err)
		}
		if synctest.Wait(); r.States.Status("/two").State != stream.Idle {
			t.Errorf("the refused channel is %v", r.States.Status("/two"))
		}
		_, err = open("/one", time.Second)
		proxytest.Must(t, err)

		time.AfterFunc(time.Second/10, func() { one.Unsubscribe(viewer) })
		if _, err = open("/two", time.Second/2); err != nil {
			t.Fatalf("a lingering pull does not give way: %v", err)
		}
		// The viewer of /two may still subscribe, and that of /dead gives up.
		if _, err = open("/dead", 2*live.DefaultJoinGrace); proxy.Refused(err).Reason == proxy.Full {
			t.Fatalf("a pull that got no viewer does not give way: %v", err)
		}
		if _, err = open("/one", time.Second/2); err != nil {
			t.Fatalf("an abandoned attempt does not give way: %v", err)
		}
	})
}

// A feed with a height reads that of its channel. It needs no slot, and does not keep the channel's while it lingers.
func TestVariantSharesSlotOfChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r *live.Registry
		pull := func(ctx context.Context, f *live.Feed) error {
			if f.Query != "" {
				whole, err := r.Open(ctx, live.StreamKey{Path: f.Path})
				if err != nil {
					return err
				}
				defer whole.Hold()()
			}
			f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio))
			f.MarkUp(live.Origin{})
			<-ctx.Done()
			return nil
		}
		r = livetest.NewRegistry(t, live.RegistryConfig{
			Origins: listOrigins{}, Catalog: listOrigins{}, Pull: pull, Linger: time.Hour,
		}, nil)
		variant, err := r.Open(t.Context(), live.StreamKey{Path: "/one", Query: "height=360"})
		proxytest.Must(t, err)
		viewer := &livetest.IdleViewer{}
		proxytest.Must(t, variant.Subscribe(viewer))
		if _, err = r.Open(t.Context(), live.StreamKey{Path: "/two"}); proxy.Refused(err).Reason != proxy.Full {
			t.Fatalf("while a variant of another channel is watched: %v", err)
		}
		variant.Unsubscribe(viewer)
		if _, err = r.Open(t.Context(), live.StreamKey{Path: "/two"}); err != nil {
			t.Fatalf("a lingering variant does not give way: %v", err)
		}
	})
}

// A sourceOrigins has a configured source at every path.
type sourceOrigins struct{ listOrigins }

func (sourceOrigins) ListOf(string) source.List { return source.List{} }

func TestPreviewsOfSourcesCountTowardTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pulls atomic.Int32
		pull := func(ctx context.Context, _ *live.Feed) error {
			pulls.Add(1)
			<-ctx.Done()
			return ctx.Err()
		}
		r := livetest.NewRegistry(t, live.RegistryConfig{
			Origins: sourceOrigins{}, Catalog: sourceOrigins{}, Pull: pull,
		}, nil)
		errs := make(chan error, 49)
		for i := range cap(errs) {
			go func() {
				_, err := r.OpenForPreview(t.Context(), &proxy.Viewer{}, live.StreamKey{Path: "/" + strconv.Itoa(i)})
				errs <- err
			}()
		}
		if err := <-errs; !live.IsAllowanceExceeded(err) || pulls.Load() != 48 {
			t.Errorf("%d pulls, and the error %v", pulls.Load(), err)
		}
	})
}
