package cache

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"testing"
	"testing/synctest"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// cacheWithSegmentOnDisk returns a cache that has /1.ts only on disk.
func cacheWithSegmentOnDisk(t bubble, body string) *testCache {
	r := startCache(t, serveFile(body, `"a"`), func(o *Options) { o.Dir, o.Disk = t.TempDir(), 64<<20 })
	r.get("/1.ts")
	proxytest.WaitFor(t, "it is on disk", func() bool { return r.isOnDisk("/1.ts") })
	r.emptyRAM()
	return r
}

func (r *testCache) fileRequest() *proxy.FastRequest {
	v := &proxy.Viewer{Path: "/1.ts", Addr: netip.MustParseAddrPort(r.viewer + ":1")}
	return &proxy.FastRequest{
		Host: "edge", Path: v.Path, Viewer: v, CanDefer: true, MayBeStream: true, CanSendFile: true,
	}
}

func TestFastPathServesSegmentFromDisk(t *testing.T) {
	inBubble(t, func(t bubble) {
		body := randomBytes(200 << 10)
		r := cacheWithSegmentOnDisk(t, body)
		want := r.get("/1.ts")
		synctest.Wait()
		before := r.metrics.fromDisk.Load()
		h := r.Hit(r.fileRequest())
		if h == nil || h.File != nil {
			t.Fatalf("before the wait: %+v", h)
		}
		h.Wait(t.Context())
		file := h.File.R.(*os.File)
		res, err := http.ReadResponse(bufio.NewReader(io.MultiReader(bytes.NewReader(h.Header), h.File)), nil)
		proxytest.Must(t, err)
		got := proxytest.ReadAll(t, res.Body)
		h.Done(int64(len(got)))
		delete(want.Header, "Connection")
		if got != body || !reflect.DeepEqual(res.Header, want.Header) {
			t.Errorf("%d bytes with %v; ServeHTTP gives %d with %v", len(got), res.Header, len(body), want.Header)
		}
		if n := r.metrics.fromDisk.Load() - before; int(n) != len(body) || file.Close() == nil {
			t.Errorf("%d bytes count as from disk, or the file has stayed open", n)
		}
		for name, change := range map[string]func(*proxy.FastRequest){
			"TLS":     func(p *proxy.FastRequest) { p.CanSendFile = false },
			"no wait": func(p *proxy.FastRequest) { p.CanDefer = false },
			"a range": func(p *proxy.FastRequest) { p.IsExtended, p.Range = true, "bytes=1-2" },
		} {
			p := r.fileRequest()
			change(p)
			if r.Hit(p) != nil {
				t.Errorf("%s: the request is a hit", name)
			}
		}
	})
}

func TestFastPathCountsBrokenResponses(t *testing.T) {
	inBubble(t, func(t bubble) {
		const size = 200 << 10
		r := cacheWithSegmentOnDisk(t, randomBytes(size))
		for want, sent := range []int64{size, size - 1, 0} {
			h := r.Hit(r.fileRequest())
			h.Wait(t.Context())
			h.Done(sent)
			if got := r.metrics.aborted.Load(); int(got) != want {
				t.Errorf("after a response of %d bytes, %d are broken, want %d", sent, got, want)
			}
		}
	})
}

// A file that has gone is left to ServeHTTP, which fetches the segment again.
func TestFastPathDefersLostFile(t *testing.T) {
	inBubble(t, func(t bubble) {
		body := randomBytes(200 << 10)
		r := cacheWithSegmentOnDisk(t, body)
		h := r.Hit(r.fileRequest())
		proxytest.Must(t, os.RemoveAll(r.opt.Dir))
		h.Wait(t.Context())
		if h.Deferred == nil || h.File != nil {
			t.Fatalf("after the wait: %+v", h)
		}
		if got := r.get("/1.ts"); got.StatusCode != http.StatusOK || got.body != body {
			t.Errorf("status %d with %d bytes", got.StatusCode, len(got.body))
		}
		h.Done(0)
	})
}
