package cache

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A joinWay is how a response to a viewer that meets a running fill has come about.
type joinWay string

const (
	wayFast     joinWay = "fast path"
	wayDeferred joinWay = "deferred"
	wayHandler  joinWay = "ServeHTTP"
)

// reload requests target as the front does, and describes the response. canDefer offers the wait to the fast path.
func (r *testCache) reload(target string, header http.Header, canDefer bool) (summary string, way joinWay) {
	req := httptest.NewRequest(http.MethodGet, target, nil)
	maps.Copy(req.Header, header)
	v := &proxy.Viewer{
		Protocol: "http", Path: req.URL.Path, Target: target, Addr: netip.MustParseAddrPort("203.0.113.9:1"),
		Authorization: header.Get("Authorization"),
	}
	ctx, way := proxy.WithViewer(req.Context(), v), wayHandler
	h := r.Hit(&proxy.FastRequest{
		Path: v.Path, Query: req.URL.RawQuery, Viewer: v, AcceptEncoding: header.Get("Accept-Encoding"),
		CanDefer: canDefer,
	})
	if h != nil {
		h.Wait(ctx)
		defer h.Done(0)
		if h.Deferred == nil {
			text := slices.Concat(h.Header, bytes.Join(h.Body, nil))
			res, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(text)), nil)
			proxytest.Must(r.t, err)
			return describeResponse(res), wayFast
		}
		ctx, way = h.Deferred(ctx), wayDeferred
	}
	w := httptest.NewRecorder()
	r.ServeHTTP(w, req.WithContext(ctx))
	return describeResponse(w.Result()), way
}

func describeResponse(res *http.Response) string {
	body, _ := io.ReadAll(res.Body)
	delete(res.Header, "Via") // it has the edge's random name
	_, status, _ := strings.Cut(res.Header.Get("Cache-Status"), ";")
	res.Header.Set("Cache-Status", status)
	return fmt.Sprintf("%d %v %q at %v", res.StatusCode, res.Header, body, time.Now())
}

// A viewer that meets a running fill gets the same response at the same time on the fast path and through ServeHTTP,
// and costs the origin the same.
func TestJoinedFills(t *testing.T) {
	const target = "/live/a.m3u8?_HLS_msn=2&_HLS_part=0"
	short := "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:1\n#EXTINF:2,\n1.ts\n#EXTINF:2,\n2.ts\n"
	long := short + strings.Repeat("#EXTINF:2,\n3.ts\n", 500)
	type scene struct {
		name           string
		origin         http.HandlerFunc
		delay          time.Duration // of the origin, beyond 300 ms
		leader, joiner http.Header
		way            joinWay
		want           string // a part of the joiner's summary
		requests       int    // at the origin, for three joiners
	}
	onlyFor := func(name, value string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get(name) != value {
				http.Error(w, "no", http.StatusForbidden)
				return
			}
			serveText(short)(w, r)
		}
	}
	for _, s := range []scene{
		{name: "stored", origin: serveText(short), way: wayFast, want: "stored; collapsed", requests: 1},
		{name: "compressed", origin: serveText(long), joiner: http.Header{"Accept-Encoding": {"gzip"}},
			way: wayFast, want: "Content-Encoding:[gzip]", requests: 1},
		{name: "slow", origin: serveText(short), delay: 3 * time.Second, way: wayDeferred, want: "collapsed", requests: 1},
		{name: "missing", origin: http.NotFound, way: wayDeferred, want: "404 ", requests: 1},
		{name: "failing", origin: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) },
			way: wayDeferred, want: "502 ", requests: 1},
		{name: "private", origin: serveText(short, "Cache-Control", "private"),
			way: wayDeferred, want: "200 ", requests: 5}, // the fill, and then each viewer's own
		{name: "for the leader's cookie", origin: onlyFor("Cookie", "id=1"), leader: http.Header{"Cookie": {"id=1"}},
			way: wayDeferred, want: "403 ", requests: 6},
		{name: "for the leader's login", origin: onlyFor("Authorization", "a"), leader: http.Header{"Authorization": {"a"}},
			way: wayHandler, want: "403 ", requests: 5},
		{name: "for the joiner's login", origin: onlyFor("Authorization", "a"), joiner: http.Header{"Authorization": {"a"}},
			way: wayHandler, want: "200 ", requests: 5},
	} {
		var summaries [2][3]string
		for i, canDefer := range []bool{false, true} {
			inBubble(t, func(t bubble) {
				r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
					proxy.Sleep(req.Context(), 300*time.Millisecond+s.delay)
					s.origin(w, req)
				}).public()
				var viewers sync.WaitGroup
				viewers.Go(func() { r.reload(target, s.leader, false) })
				for n := range summaries[i] {
					synctest.Wait()
					viewers.Go(func() {
						summary, way := r.reload(target, s.joiner, canDefer)
						summaries[i][n] = summary
						isWrongWay := canDefer && n == 0 && way != s.way
						if isWrongWay || !strings.Contains(summary, s.want) {
							t.Errorf("%s, by %s: %.500s", s.name, way, summary)
						}
					})
				}
				viewers.Wait()
				if n := len(r.origin.requests("/live/a.m3u8")); n != s.requests || r.fastPath.bytes.Load() != 0 {
					t.Errorf("%s: %d origin requests, want %d; %d bytes pinned", s.name, n, s.requests, r.fastPath.bytes.Load())
				}
			})
			slices.Sort(summaries[i][:])
		}
		if summaries[0] != summaries[1] {
			t.Errorf("%s:\nServeHTTP: %.500s\nfast path: %.500s", s.name, summaries[0], summaries[1])
		}
	}
}
