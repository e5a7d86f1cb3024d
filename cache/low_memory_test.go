//go:build e2e

package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// startDownloads requests all paths concurrently, and returns the responses with their bodies unread.
func (r *testCache) startDownloads(paths []string) []*http.Response {
	r.t.Helper()
	to := r.client.Transport.(*http.Transport)
	to.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, network, addr)
		if err == nil {
			err = c.(*net.TCPConn).SetReadBuffer(32 << 10) // keeps the kernel from buffering the whole body
		}
		return c, err
	}
	responses := make([]*http.Response, len(paths))
	var wg sync.WaitGroup
	for i, path := range paths {
		wg.Go(func() {
			var err error
			if responses[i], err = r.client.Get(r.edge.URL + path); err != nil {
				r.t.Errorf("%s: %v", path, err)
			}
		})
	}
	wg.Wait()
	if r.t.Failed() {
		r.t.FailNow()
	}
	return responses
}

// finishDownloads reads all responses concurrently, and checks that each body equals want.
func (r *testCache) finishDownloads(responses []*http.Response, want string) {
	r.t.Helper()
	var viewers sync.WaitGroup
	for _, res := range responses {
		viewers.Go(func() {
			defer res.Body.Close()
			if n, err := matchingPrefix(res.Body, want); err != nil || n != len(want) {
				r.t.Errorf("%s: %d bytes are as they should be, %v, want all %d (%s)", res.Request.URL.Path, n, err,
					len(want), res.Header["Cache-Status"])
			}
		})
	}
	viewers.Wait()
}

// matchingPrefix reads body without buffering it, and returns how many bytes matched want.
func matchingPrefix(body io.Reader, want string) (same int, err error) {
	buf := make([]byte, 32<<10)
	for {
		n, err := body.Read(buf)
		if string(buf[:n]) != want[same:min(same+n, len(want))] {
			return same, errors.New("other bytes follow")
		}
		same += n
		if err == io.EOF {
			return same, nil
		}
		if err != nil {
			return same, err
		}
	}
}

// videoPaths returns n paths that cycle through the given number of distinct files.
func videoPaths(n, of int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprintf("/film%d.mp4", i%of))
	}
	return paths
}

// A response that has begun completes, even if the RAM tier is far too small for all viewers.
func TestResponsesCompleteWithLowMemory(t *testing.T) {
	t.Parallel()
	f := func(name string, size int, serve func(body string) http.HandlerFunc) {
		t.Run(name, func(t *testing.T) {
			body := randomBytes(size)
			r := startCache(t, serve(body), func(o *Options) { o.Memory = 4 << 20 })
			r.finishDownloads(r.startDownloads(videoPaths(24, 20)), body)
		})
	}
	f("in ranges", 3<<20+5, func(body string) http.HandlerFunc { return serveFile(body, `"a"`) })
	f("larger than the RAM", 5<<20, func(body string) http.HandlerFunc { return serveFile(body, `"a"`) })
	f("without ranges", 500_000, func(body string) http.HandlerFunc { return serveWithoutRanges(body, false) })
	f("of unknown length", 3<<20, func(body string) http.HandlerFunc { return serveWithoutRanges(body, true) })
}

// touchAt reads the start of the object as if at the given Unix time.
func (o *object) touchAt(t *testing.T, second int) {
	o.Touch(time.Unix(int64(second), 0))
	r := o.NewReader(0, -1)
	defer r.Close()
	p, err := r.Next(t.Context())
	if err != nil {
		t.Error(err)
	}
	p.Close()
}

// Slow viewers of large files do not evict popular objects.
func TestSlowViewersDoNotEvictHotObjects(t *testing.T) {
	t.Parallel()
	video, hot := randomBytes(3<<20), randomBytes(200_000)
	r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
		if strings.HasPrefix(req.URL.Path, "/film") {
			serveFile(video, `"f"`)(w, req)
			return
		}
		serveFile(hot, `"h"`)(w, req)
	}, func(o *Options) { o.Memory = 16 << 20 })
	all := func(status string) {
		t.Helper()
		for i := range 20 {
			r.expect(r.get(fmt.Sprintf("/hot%d.ts", i)), 200, hot, status)
		}
	}
	for second := range 4 { // the index counts at most one access per second
		all("")
		r.store.table.each(func(o *object) bool { o.touchAt(t, second); return true })
	}
	downloads := r.startDownloads(videoPaths(40, 40))
	all("; hit")
	for i := range 40 { // a scan of objects that are requested once
		r.expect(r.get(fmt.Sprintf("/once%d.ts", i)), 200, hot, "")
	}
	r.finishDownloads(downloads, video)
	all("; hit")
}
