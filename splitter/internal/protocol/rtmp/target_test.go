package rtmp

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// virtualHosts are RTMP origins with -origin.host preserve.
type virtualHosts struct{ proxy.NoOrigins }

func (virtualHosts) KeepsHost() bool                                { return true }
func (virtualHosts) PullsOverRTMP(string) bool                      { return true }
func (virtualHosts) OverlapOf(*http.Request, string) search.Overlap { return search.NoOverlap }

func TestOriginGetsTheRequestThatRulesHaveJudged(t *testing.T) {
	feeds := livetest.NewRegistry(t, live.RegistryConfig{Origins: virtualHosts{}}, nil)
	base := ""
	// want is the path that the rules see, and the tcUrl and the stream name that the origin gets.
	f := func(app, name, tcURL, want string) {
		t.Helper()
		v, err := newViewer(proxy.Viewer{}, methodPublish, splitTarget(app, name, tcURL))
		proxytest.Must(t, err)
		v = atOrigin(v)
		v.Taken = &proxy.ConsumedCredentials{Parameters: []string{"token"}, Authorization: true}
		c, query := feeds.ConnectOf(v, v.Taken.Strip(v.Query))
		k, got := live.StreamKey{Path: v.Path, Query: c.AddTo(query)}, "refused"
		if k.CheckRTMP() == nil {
			u := &url.URL{Scheme: "rtmp", Host: "o", Path: base + k.Path, RawQuery: k.Query}
			e := originEndpoint(&proxy.Link{URL: u})
			got = fmt.Sprint(v.Path, " ", e.tcURL(), " ", e.key)
		}
		if got != want {
			t.Errorf("%q and %q: got %q, want %q", app, name, got, want)
		}
	}
	f("live", "a?k=1", "rtmp://10.0.0.1:1935/live", "/live/a rtmp://o/live a?k=1")
	f("live", "a", "rtmp://Tenant.test:19/live", "/live/a rtmp://Tenant.test:1935/live a")
	f("live", "a", "rtmp://x...vhost...y/live", "/live/a rtmp://o/live a")
	f("live", "a", "rtmp://h/secret", "/live/a rtmp://h:1935/live a")
	f("tv/east", "a", "", "/tv/east/a rtmp://o/tv/east a")
	f("tv", "east/a", "", "/tv/east/a rtmp://o/tv east/a")
	f("tv/./east/", "/a/b", "", "/tv/east/a/b rtmp://o/tv/east a/b")
	f("live/a", "", "", "/live/a rtmp://o/live a")
	f("live/_definst_", "a", "", "/live/a rtmp://o/live/_definst_ a")
	f("live...vhost...b.test", "a", "", "/live/a rtmp://o/live...vhost...b.test a")
	f("live?x=/y", "a?k=1", "", "/live/a rtmp://o/live?x=/y a?k=1")
	f("live", "a?k=1", "rtmp://10.0.0.1/live?vhost=b", "/live/a rtmp://o/live?vhost=b a?k=1")
	f("live", "a", "rtmp://10.0.0.1/live/a?k=1", "/live/a rtmp://o/live a?k=1")
	f("live?token=t&k=1&user=u&pass=p", "a?token=t", "", "/live/a rtmp://o/live?k=1 a")
	f("live", "a?x=/secret", "", "/live/a rtmp://o/live a?x=%2Fsecret")
	f("live%3Fx=", "y/a", "", "/live?x=/y/a rtmp://o/live%3Fx= y/a")
	f("live", "a?weir-host=b&weir-app=2", "", "/live/a rtmp://o/live a")
	f("live?x=1", "public/secret", "", "refused")
	f("live", "_definst_/secret", "", "refused")
	f("live/_definst_/_definst_", "secret", "", "refused")
	f("live...vhost...b/public", "secret", "", "refused")
	f("live", "secret#public", "", "refused")
	f("live", "%2573ecret", "", "refused")
	base = "/base"
	f("live", "a", "", "/live/a rtmp://o/base live/a")
	f("live?k=1", "a", "", "/live/a rtmp://o/base/live?k=1 a")
}

func TestConnectFromAnOlderEdgeIsValidated(t *testing.T) {
	for _, query := range []string{"weir-app=2", "weir-app=%3Fx", "weir-host=h%2Fsecret%3F"} {
		if (live.StreamKey{Path: "/live/a/b", Query: query}).CheckRTMP() == nil {
			t.Errorf("%s is accepted", query)
		}
	}
}
