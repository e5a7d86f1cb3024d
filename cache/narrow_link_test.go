package cache

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// linkDelay is the round-trip time of startNarrow.
const linkDelay = 40 * time.Millisecond

// startNarrow starts a cache whose origin sends about a megabyte per second.
func startNarrow(t bubble, serve http.HandlerFunc) (r *testCache) {
	link := func(u proxy.Upstream) proxy.Upstream {
		return &proxytest.Upstream{FetchFunc: func(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
			time.Sleep(linkDelay)
			res, err := u.Fetch(req, o)
			if err == nil {
				r.uplink.Pace(req, res, o.Demand)
			}
			return res, err
		}}
	}
	r = startCacheWith(t, link, serve, func(o *Options) { o.Memory = 256 << 20 })
	r.uplink.SetBandwidth(10e6)
	return r
}

// readStart reads n bytes of a range, or of the file if span is "". The viewer stays connected until leave is called.
func (r *testCache) readStart(span string, n int) (body string, leave func()) {
	ctx, leave := context.WithCancel(r.t.Context())
	req, _ := http.NewRequestWithContext(ctx, "GET", r.edge.URL+"/a.mp4", nil)
	if span != "" {
		req.Header.Set("Range", "bytes="+span)
	}
	res, err := r.client.Do(req)
	proxytest.Must(r.t, err)
	return proxytest.ReadAll(r.t, io.LimitReader(res.Body, int64(n))), leave
}

func TestFillStopsWithoutReaders(t *testing.T) {
	t.Parallel()
	body := randomBytes(20 << 20)
	withoutRanges := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		io.WriteString(w, body)
	}
	f := func(name string, serve http.HandlerFunc, span string, maxFetched int64, status string) {
		inBubble(t, func(t bubble) {
			r := startNarrow(t, serve)
			_, leave := r.readStart(span, 1200_000)
			leave()
			time.Sleep(time.Minute)
			if got := r.uplink.Received(); got > maxFetched {
				t.Errorf("%s: fetched %d bytes", name, got)
			}
			r.expect(r.get("/a.mp4", "Range", "bytes=0-99"), 206, body[:100], status)
			r.expect(r.get("/a.mp4"), 200, body, "")
		})
	}
	f("a download", serveFile(body, `"a"`), "", 1400_000, "; hit")
	f("an open range", serveFile(body, `"a"`), "0-", 1400_000, "; hit")
	f("an origin without ranges", withoutRanges, "", 2500_000, "fwd=uri-miss")
	f("a whole range from such an origin", withoutRanges, "0-1", 1400_000, "fwd=uri-miss")
}

func TestFillGoesOnForAnotherReader(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(6 << 20)
		r := startNarrow(t, serveFile(body, `"a"`))
		_, leave := r.readStart("", 1000)
		time.AfterFunc(time.Second, leave)
		r.expect(r.get("/a.mp4"), 200, body, "")
		r.expectOriginRequests("", 1)
	})
}

func TestReadAheadEndsWhenTheViewerPauses(t *testing.T) {
	t.Parallel()
	for _, span := range []string{"", "0-"} {
		inBubble(t, func(t bubble) {
			r := startNarrow(t, serveFile(randomBytes(20<<20), `"a"`))
			r.readStart(span, 300_000)
			time.Sleep(time.Minute)
			if got := r.uplink.Received(); got > 3<<20 {
				t.Errorf("range %q: fetched %d bytes", span, got)
			}
		})
	}
}

func TestRequestedBytesComeFirst(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(4 << 20)
		r := startNarrow(t, serveFile(body, `"a"`)).public()
		f := func(span string, from int) {
			t.Helper()
			began := time.Now()
			r.expect(r.get("/a.mp4", "Range", "bytes="+span), 206, body[from:][:10_000], "fwd=")
			if took := time.Since(began); took > 3*linkDelay {
				t.Errorf("%s took %v", span, took)
			}
		}
		f("-10000", len(body)-10_000)
		f("900000-909999", 900_000)
		f("1500000-1509999", 1500_000)
		f("2100000-2109999", 2100_000)
		time.Sleep(time.Minute)
		r.expect(r.get("/a.mp4"), 200, body, "; hit")
		if got := r.uplink.Received(); got != int64(len(body)) {
			t.Errorf("fetched %d bytes of %d", got, len(body))
		}
	})
}

// Viewers overlap and leave at random. None may get the bytes of a hole, also if its fill fails.
func TestRandomRangesOnASlowLink(t *testing.T) {
	t.Parallel()
	body := randomBytes(6<<20 + 12345)
	for seed := range uint64(10) {
		inBubble(t, func(t bubble) {
			var requests atomic.Uint64
			r := startNarrow(t, func(w http.ResponseWriter, req *http.Request) {
				if requests.Add(1) == 2+seed {
					w.WriteHeader(http.StatusInternalServerError)
					return
				}
				serveFile(body, `"a"`)(w, req)
			})
			together(4, func(i int) {
				rng := rand.New(rand.NewPCG(seed, uint64(i)))
				for range 6 {
					from := rng.IntN(len(body))
					n := min(1+rng.IntN(1<<rng.IntN(22)), len(body)-from)
					got, leave := r.readStart(fmt.Sprint(from, "-", strings.Repeat(fmt.Sprint(from+n-1), i%2)), n)
					leave()
					if got != body[from:][:n] {
						t.Errorf("seed %d: %d bytes at %d differ", seed, n, from)
					}
				}
			})
			r.expect(r.get("/a.mp4"), 200, body, "")
		})
	}
}
