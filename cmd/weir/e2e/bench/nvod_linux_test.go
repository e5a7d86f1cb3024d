//go:build e2e

package bench

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/command/tools"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/splittertest"
)

// A vodEdge is an edge process that serves an asset on demand at /movie and as NVOD at /near.
type vodEdge struct {
	*proxytest.Process
	addr, admin string // RTSP and admin API addresses

	mu   sync.Mutex
	sent map[string][]int // by file and offset, how often the origin has sent each byte
}

// countingOrigin returns a handler that serves the asset and counts the bytes in c.sent.
func (c *vodEdge) countingOrigin(asset []byte) http.HandlerFunc {
	c.sent = map[string][]int{"/movie.mp4": make([]int, len(asset)), "/near.mp4": make([]int, len(asset))}
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"movie"`)
		rec := &harness.ResponseRecorder{ResponseWriter: w, Status: http.StatusOK}
		http.ServeContent(rec, r, "", time.Time{}, bytes.NewReader(asset))
		from := 0
		//nolint:errcheck // without the header, the body starts at 0
		fmt.Sscanf(w.Header().Get("Content-Range"), "bytes %d-", &from)
		c.mu.Lock()
		defer c.mu.Unlock()
		for i := range rec.Body.Len() {
			c.sent[r.URL.Path][from+i]++
		}
	}
}

func startVODEdge(t *testing.T, asset []byte, every time.Duration) *vodEdge {
	t.Helper()
	c := &vodEdge{addr: proxytest.ClosedAddr(t), admin: proxytest.ClosedAddr(t)}
	origin := httptest.NewServer(c.countingOrigin(asset))
	t.Cleanup(origin.Close)
	host, _, _ := net.SplitHostPort(c.addr) // viewers drop datagrams from any other address
	c.Process = proxytest.Start(t, exec.Command(harness.ReleaseBinary(t), "-rtsp", c.addr, "-http", host+":0",
		"-admin", c.admin, "-splitter.udp", host+":0", "-splitter.write-timeout", "1m", "-splitter.linger", "0s",
		"-log.level", "warn",
		"-vod", "/movie="+origin.URL+"/movie.mp4", "-vod",
		"/near="+origin.URL+"/near.mp4#mode=near,every="+every.String()))
	proxytest.WaitFor(t, "the edge listens", func() bool {
		conn, err := net.Dial("tcp", c.addr)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	return c
}

// wantEachByteOnce checks that the origin has sent no byte twice.
func (c *vodEdge) wantEachByteOnce(t *testing.T) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, sent := range c.sent {
		once, again := 0, 0
		for _, times := range sent {
			once += min(1, times)
			again += max(0, times-1)
		}
		if again > 0 {
			t.Errorf("the origin has sent %d of the %d bytes of %s again", again, len(sent), name)
		}
		t.Logf("the origin has sent %d %% of %s", 100*once/len(sent), name)
	}
}

// memory returns the edge's current and peak RSS (proc(5)).
func (c *vodEdge) memory(t *testing.T) string {
	t.Helper()
	status, err := exec.Command("grep", "-E", "VmHWM|VmRSS", fmt.Sprintf("/proc/%d/status", c.Cmd.Process.Pid)).Output()
	proxytest.Must(t, err)
	return strings.Join(strings.Fields(string(status)), " ")
}

var watchedChannel = regexp.MustCompile(`(?m)^weir_splitter_stream_viewers\{stream="/near/near/\d+"\} [1-9]`)

// channels returns the number of NVOD channels that have viewers.
func (c *vodEdge) channels(t *testing.T) int {
	t.Helper()
	res, err := http.Get("http://" + c.admin + "/metrics")
	proxytest.Must(t, err)
	defer res.Body.Close()
	all, err := io.ReadAll(res.Body)
	proxytest.Must(t, err)
	return len(watchedChannel.FindAll(all, -1))
}

var arrivalDuration = flag.Duration("arrivals", 0,
	"TestNVODChannelsInUse: `duration` of arrivals, including three minutes of warm-up; 0 skips the test")

// Viewers arrive at random, 100 per asset duration, and stay to the end. The test logs the mean number of running NVOD
// channels next to the prediction of weir group, and checks that the origin sends each byte once.
func TestNVODChannelsInUse(t *testing.T) {
	if *arrivalDuration <= 0 {
		t.Skip("only with -arrivals")
	}
	const arrivals, length, every = 100, 3 * time.Minute, 10 * time.Second
	c := startVODEdge(t, splittertest.FragmentedMP4(int(length.Seconds())), every)
	ctx, cancel := context.WithTimeout(t.Context(), *arrivalDuration)
	defer cancel()
	var watching sync.WaitGroup
	watching.Go(func() {
		for ctx.Err() == nil {
			watching.Go(func() {
				v, err := rtspclient.Open(ctx, rtspclient.Options{
					URL: "rtsp://" + c.addr + "/near", Timeout: proxytest.Timeout,
				})
				if err == nil {
					err = v.Run(ctx)
				}
				if err != nil && !errors.Is(err, rtspclient.ErrBye) && ctx.Err() == nil {
					t.Errorf("a viewer did not play to the end: %v", err)
				}
			})
			select {
			case <-ctx.Done():
			case <-time.After(time.Duration(rand.ExpFloat64() * float64(length) / arrivals)):
			}
		}
	})
	running, looks := 0, 0
	for began := time.Now(); ctx.Err() == nil; <-time.After(time.Second) {
		if time.Since(began) > length {
			running, looks = running+c.channels(t), looks+1
		}
	}
	watching.Wait()
	c.wantEachByteOnce(t)
	says, err := exec.Command(c.Cmd.Path, "group", "-arrivals", fmt.Sprint(arrivals), "-length", length.String(),
		"-every", every.String()).Output()
	proxytest.Must(t, err)
	t.Logf("%.2f channels ran on average, %.2f are expected\n%s", float64(running)/float64(max(looks, 1)),
		tools.ChannelStreams(arrivals, float64(length/every)), says)
}
