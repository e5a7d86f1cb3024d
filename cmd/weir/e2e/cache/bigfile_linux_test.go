//go:build e2e

package cache

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// The documented figure uses -bigfile 10GiB -bigmemory 1GiB.
var (
	bigFile   = flag.String("bigfile", "200MiB", "TestLargeFileStaysWithinMemory: `size` of the file")
	bigMemory = flag.String("bigmemory", "16MiB", "TestLargeFileStaysWithinMemory: `size` of -cache.memory")
)

// baseMemory is the edge's RSS without a cache, including garbage between two collections. With a 1 GiB cache and 25%
// headroom, the limit is 1.3 GiB.
const baseMemory = 48 << 20

// A file much larger than the cache reaches a fast and a slow client intact, and memory stays bounded. The test uses
// the release binary, because the race detector inflates RSS.
func TestLargeFileStaysWithinMemory(t *testing.T) {
	t.Parallel()
	var file, memory proxy.Bytes
	proxytest.Must(t, file.Set(*bigFile))
	proxytest.Must(t, memory.Set(*bigMemory))
	size := int64(file)
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"big"`)
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Content-Type", "video/mp4")
		http.ServeContent(w, r, "", time.Time{}, harness.NewPattern("big", size))
	})
	addr := proxytest.ClosedAddr(t)
	var cmd *exec.Cmd
	if *serverUnderTest == "weir" {
		cmd = harness.WeirCache(harness.ReleaseBinary(t), origin.URL, "-cache.memory", *bigMemory)(addr)
	} else {
		cmd = harness.OtherCache(t, *serverUnderTest, addr, origin.URL, nil)
	}
	e := runCache(t, addr, cmd, "http://"+addr+"/ready")
	idle := harness.RSS(t, e.Cmd.Process.Pid)

	ctx, stop := context.WithCancel(t.Context())
	peak := make(chan int64)
	go func() { peak <- peakRSS(ctx, t, e.Cmd) }()
	start := time.Now()
	slow := make(chan error, 1)
	go func() { slow <- e.checkBig(ctx, size, 50*time.Millisecond) }()
	err := e.checkBig(ctx, size, 0)
	took := time.Since(start)
	stop()
	most := <-peak
	if slowErr := <-slow; slowErr != nil {
		t.Errorf("the slow viewer: %v", slowErr)
	}
	proxytest.Must(t, err)
	limit := baseMemory + int64(memory) + int64(memory)/4
	t.Logf("%s through %s: %d MB/s, RSS %d MiB at first, %d at most (limit: %d), %d requests at the origin",
		*bigFile, *bigMemory, int64(float64(size)/took.Seconds())/1e6, idle>>20, most>>20, limit>>20,
		len(origin.Requests("/big.mp4")))
	if most > limit {
		t.Errorf("RSS of %d MiB, want %d at most", most>>20, limit>>20)
	}
	a := e.get(t.Context(), "/big.mp4", "Range", fmt.Sprintf("bytes=%d-%d", size/2, size/2+99_999))
	a.want(t, "a range in the middle, later", http.StatusPartialContent,
		harness.PatternBytes("big", size/2, size/2+100_000))
}

// peakRSS samples a process's RSS until ctx is done, and returns the maximum.
func peakRSS(ctx context.Context, t testing.TB, cmd *exec.Cmd) (most int64) {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		most = max(most, harness.RSS(t, cmd.Process.Pid))
		select {
		case <-ctx.Done():
			return most
		case <-tick.C:
		}
	}
}

// checkBig downloads and verifies the file, pausing after each MiB, until ctx is done.
func (e *cacheEdge) checkBig(ctx context.Context, size int64, pause time.Duration) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.url+"/big.mp4", nil)
	if err != nil {
		return err
	}
	res, err := e.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK || res.ContentLength != size {
		return fmt.Errorf("status %d with %d bytes", res.StatusCode, res.ContentLength)
	}
	got, want, right := make([]byte, 1<<20), make([]byte, 1<<20), harness.NewPattern("big", size)
	for at := int64(0); at < size; {
		n, err := io.ReadFull(res.Body, got[:min(int64(len(got)), size-at)])
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("at byte %d of %d: %w", at, size, err)
		}
		if _, err := io.ReadFull(right, want[:n]); err != nil {
			return err
		}
		if !bytes.Equal(got[:n], want[:n]) {
			return fmt.Errorf("wrong from byte %d on", at+int64(harness.CommonPrefixLen(got[:n], want[:n])))
		}
		at += int64(n)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}
