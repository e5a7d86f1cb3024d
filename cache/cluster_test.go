package cache

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/cache/purge"
	"weir/proxy"
)

// A keyRecorder is an upstream that records the cluster ownership key of each request.
type keyRecorder struct {
	proxy.Upstream
	mu   sync.Mutex
	keys []string
}

func (k *keyRecorder) Fetch(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
	k.mu.Lock()
	if key := o.SharedKey; key != "" || !isCheck(req, o) {
		k.keys = append(k.keys, key)
	}
	k.mu.Unlock()
	return k.Upstream.Fetch(req, o)
}

// A fakeOwner is a cluster in which this edge owns the listed keys.
type fakeOwner struct {
	proxy.Peers
	keys []string
}

func (o *fakeOwner) Owner(key string) (string, bool) { return "other", slices.Contains(o.keys, key) }

func startClusterCache(t *testing.T) (*testCache, *keyRecorder, *fakeOwner) {
	t.Helper()
	k, o := &keyRecorder{}, &fakeOwner{Peers: proxy.Alone}
	r := startCacheWith(t, func(u proxy.Upstream) proxy.Upstream { k.Upstream = u; return k },
		func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			if req.URL.Path == "/own.jpg" {
				w.Header().Set("Cache-Control", "no-store")
			}
			w.Write([]byte("x")) //nolint:errcheck // the client sees a failed write
		})
	r.env.Peers = o
	return r, k, o
}

func (k *keyRecorder) take() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer func() { k.keys = nil }()
	return k.keys
}

func TestOnlySharedFillsUseOwner(t *testing.T) {
	t.Parallel()
	r, k, _ := startClusterCache(t)
	f := func(url string, header http.Header, want ...string) {
		t.Helper()
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, r.edge.URL+url, nil)
		req.Header = header
		res, err := r.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if got := k.take(); !slices.Equal(got, want) {
			t.Errorf("%s with %v went upstream with the keys %q, want %q", url, header, got, want)
		}
	}
	none := http.Header{}
	f("/live/a/1.ts", none, "cache:/live/a")
	f("/live/a/1.ts", none)
	f("/films/one.mp4", none, "cache:/films/one.mp4")
	f("/page.html?b=1", none, "") // a personal fill
	f("/page.html?b=1", http.Header{clientHeader: {"192.0.2.2"}}, "cache:/page.html")
	f("/live/a/key.key", none, "")                                    // keys are never fetched through a peer
	f("/mine.html", http.Header{"Authorization": {"Basic eDp5"}}, "") // the response is private
	f("/own.jpg", none, "cache:/own.jpg")                             // private, and the viewer's own
	f("/own.jpg", none, "")                                           // now marked uncacheable
	r.purge(purge.Order{URL: "/live/a/1.ts"})
	f("/live/a/1.ts", none, "") // the owner may not have received the purge yet
	r.purges.lastPurge.Store(time.Now().Add(-purgeSettleDelay).UnixNano())
	f("/live/a/2.ts", none, "cache:/live/a")
}

// After an unsafe request, the next fill sends no-cache, because a peer may still have the old version.
func TestInvalidatedKeyIsFetchedWithNoCache(t *testing.T) {
	t.Parallel()
	r, _, _ := startClusterCache(t)
	f := func(method, url, want string) {
		t.Helper()
		req, _ := http.NewRequestWithContext(t.Context(), method, r.edge.URL+url, nil)
		res, err := r.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		all := r.origin.requests(url)
		if got := all[len(all)-1].Header.Get("Cache-Control"); got != want {
			t.Errorf("%s %s went upstream with Cache-Control %q, want %q", method, url, got, want)
		}
	}
	f("GET", "/page.html", "")
	f("POST", "/page.html", "")
	f("GET", "/page.html", "no-cache")
	f("POST", "/other.html", "")
	f("GET", "/other.html", "no-cache")
	r.purge(purge.Order{URL: "/page.html"})
	f("GET", "/page.html", "")
}

// Only the owner of an object serves a peer's request. Other edges serve only what they have cached.
func TestOnlyOwnerServesPeers(t *testing.T) {
	t.Parallel()
	r, k, o := startClusterCache(t)
	var cacheControl string
	f := func(path string, peer bool, want int, keys ...string) {
		t.Helper()
		req := httptest.NewRequest(http.MethodGet, path, nil)
		req.Header.Set("Via", "1.1 weir-other")
		req.Header.Set("Cache-Control", cacheControl)
		v := &proxy.Viewer{Protocol: "http", Path: path, Peer: peer}
		rec := httptest.NewRecorder()
		r.ServeHTTP(rec, req.WithContext(proxy.WithViewer(t.Context(), v)))
		if got := k.take(); rec.Code != want || !slices.Equal(got, keys) {
			t.Errorf("%s, by a peer %v: %d, want %d; keys %q, want %q", path, peer, rec.Code, want, got, keys)
		}
	}
	f("/live/1.ts", true, 503)
	f("/live/1.ts", false, 200, "cache:/live")
	o.keys = []string{"cache:/live"}
	f("/live/1.ts", true, 200)
	f("/live/2.ts", true, 200, "cache:/live")
	o.keys, cacheControl = nil, "only-if-cached"
	f("/live/2.ts", true, 200)
	f("/live/3.ts", true, 504)
}
