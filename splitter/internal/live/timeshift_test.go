package live_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A claimedUpstream has sources with targets by path, in a cluster where another edge may claim all streams.
type claimedUpstream struct {
	proxy.Membership
	proxy.Upstream
	proxy.Directory
	proxy.NoOrigins
	live.NoCatalog
	targets   map[string]string
	other     atomic.Pointer[proxy.Holder]
	hasFailed atomic.Bool // the other edge
}

func (u *claimedUpstream) Source(path string) bool         { return u.targets[path] != "" }
func (u *claimedUpstream) Sources() []string               { return slices.Sorted(maps.Keys(u.targets)) }
func (u *claimedUpstream) SourceTarget(path string) string { return u.targets[path] }
func (u *claimedUpstream) Announce(string, uint64) func()  { return func() {} }
func (u *claimedUpstream) Self() string                    { return "self" }

func (u *claimedUpstream) Holders(key string) []proxy.Holder {
	if u.hasFailed.Load() {
		return nil
	}
	return u.AllHolders(key)
}

func (u *claimedUpstream) AllHolders(string) []proxy.Holder {
	if h := u.other.Load(); h != nil {
		return []proxy.Holder{*h}
	}
	return nil
}

func timeshiftRegistry(t *testing.T, u *claimedUpstream, rules, ladders string) *live.Registry {
	r := livetest.NewRegistry(t, live.RegistryConfig{
		Upstream: u, Origins: u, Catalog: u, Neighbors: proxy.Neighbors{Directory: u, Membership: u},
		LinearChannels: []string{"/tv/loop", "/loop"},
		Pull: func(ctx context.Context, f *live.Feed) error {
			f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio))
			f.MarkUp(live.Origin{})
			<-ctx.Done()
			return nil
		},
	}, nil)
	windows, err := live.ParseTimeshiftRules(rules)
	proxytest.Must(t, err)
	abr, err := live.ParseLadderRules(ladders)
	proxytest.Must(t, err)
	r.SetLadderRules(abr)
	r.SetTimeshiftRules(windows)
	return r
}

func TestTimeshiftWindows(t *testing.T) {
	const url = "rtsp://camera/"
	u := &claimedUpstream{targets: map[string]string{
		"/tv/one": url, "/tv/off": url + "#timeshift=0", "/cam": url + "#always,timeshift=5m", "/tv/a_720": url,
	}}
	r := timeshiftRegistry(t, u, "/tv/=2h /tv/shop=0 /tv/a_360=1m /origin/my cam=1h /in/=3h",
		"/tv/*=/tv/*_{720,360} /tv/door=/in/main,/in/sub")
	for path, want := range map[string]time.Duration{
		"/tv/one": 2 * time.Hour, "/tvx": 0, "/tv/shop": 0, "/tv/shop/a": 0, "/tv/shops": 2 * time.Hour,
		"/tv/off": 0, "/cam": 5 * time.Minute,
		"/tv/a": 2 * time.Hour, "/tv/a_720": 0, "/tv/a_360": time.Minute, "/in/main": 3 * time.Hour,
		"/tv/shop_720": 2 * time.Hour, // its ladder is exempt
	} {
		if got := r.TimeshiftWindow(path); got != want {
			t.Errorf("%s has the window %v, want %v", path, got, want)
		}
	}
	want := []string{"/cam", "/origin/my cam", "/tv/a", "/tv/a_360", "/tv/a_720", "/tv/door", "/tv/loop", "/tv/one"}
	if got := r.Timeshifted(); !slices.Equal(got, want) {
		t.Errorf("the streams that are always pulled are %q, want %q", got, want)
	}
}

func TestInvalidTimeshiftRules(t *testing.T) {
	for list, want := range map[string]string{
		"2h": "expected PATH=DURATION", "tv=2h": "expected PATH", "/tv/*=2h": "wildcard", "/tv=": "such as /tv/=2h",
		"/tv=7x": "such as 90m", "/tv=-1h": "at least 1s", "/tv=120": "a duration", "/tv/=1h /tv=2h": "twice",
	} {
		if _, err := live.ParseTimeshiftRules(list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", list, err, want)
		}
	}
}

func TestOneEdgePullsTimeshiftedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &claimedUpstream{targets: map[string]string{"/one": "rtsp://camera/"}}
		r := timeshiftRegistry(t, u, "/one=1h", "")
		want := func(isPulled bool, when string) {
			t.Helper()
			proxy.Sleep(t.Context(), time.Minute)
			if f := r.Active(live.StreamKey{Path: "/one"}); (f != nil) != isPulled {
				t.Errorf("%s: pulled is %v", when, !isPulled)
			}
		}
		want(true, "without viewers")
		u.other.Store(&proxy.Holder{Edge: "other", Rank: 1})
		want(false, "while another edge has an older claim")
		u.other.Store(&proxy.Holder{Edge: "other", Rank: 1 | 1<<62})
		want(true, "while that edge is leaving")
		r.SetTimeshiftRules(nil)
		want(false, "after the rule is gone")
	})
}

func TestRecordingWaitsOnlyForAnUpgrade(t *testing.T) {
	f := func(when string, want time.Duration, change func(*claimedUpstream)) {
		synctest.Test(t, func(t *testing.T) {
			u := &claimedUpstream{targets: map[string]string{"/one": "rtsp://camera/"}}
			u.other.Store(&proxy.Holder{Edge: "other", Rank: 1})
			r := timeshiftRegistry(t, u, "/one=1h", "")
			proxy.Sleep(t.Context(), time.Minute+time.Millisecond)
			change(u)
			began := time.Now()
			for r.Active(live.StreamKey{Path: "/one"}) == nil && time.Since(began) < time.Minute {
				proxy.Sleep(t.Context(), time.Second)
			}
			if got := time.Since(began); got != want {
				t.Errorf("%s: pulled after %v, want %v", when, got, want)
			}
		})
	}
	f("the claim vanishes", 5*time.Second, func(u *claimedUpstream) { u.other.Store(nil) })
	f("its edge fails", time.Second, func(u *claimedUpstream) { u.hasFailed.Store(true) })
	f("its edge stops", time.Second, func(u *claimedUpstream) { u.other.Store(&proxy.Holder{Rank: 1 << 62}) })
}
