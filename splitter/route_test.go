package splitter_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/admission"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
)

// startGuardedEdge runs a splitter behind real admission control and returns its HTTP URL.
func startGuardedEdge(t *testing.T, upstream proxy.Upstream, next proxy.Handler, flags ...string) (*edge, string) {
	t.Helper()
	fs := flag.NewFlagSet("admission", flag.ContinueOnError)
	o := admission.Flags(fs)
	proxytest.Must(t, fs.Parse(flags))
	gate, err := admission.New(admission.Config{
		Options: *o, Peers: proxy.Alone, Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
	})
	proxytest.Must(t, err)
	e := newUnstartedEdge(t, edgeOptions(), proxy.Env{Next: next, Upstream: upstream, Gate: gate, Peers: proxy.Alone})
	extendTimeouts(e.Splitter, edgeOptions())
	e.SetFileTimeout(proxytest.Timeout)
	e.stopSplitter = proxytest.Background(t, e.Splitter.Run)
	f, stop := edgetest.Front(t, front.Options{HTTP: "127.0.0.1:0"}, gate.Wrap(e.Splitter, e.Splitter), gate)
	e.stopFront = stop
	return e, "http://" + f.HTTPAddr().String()
}

// signToken returns the flag that configures a signing key, and a token for c.
func signToken(t *testing.T, c admission.Claim) (keyFlag, token string) {
	t.Helper()
	keys, file := []byte("k1 "+strings.Repeat("k", 32)), filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(file, keys, 0o600))
	c.Until = time.Now().Add(time.Hour)
	token, err := admission.Sign(keys, "", c)
	proxytest.Must(t, err)
	return "-admission.keys=" + file, token
}

// An accessRecorder is an upstream without streams and a next mode without files. It records what is requested.
type accessRecorder struct {
	fileMode
	proxytest.Upstream

	mu      sync.Mutex
	streams []string
}

func (a *accessRecorder) DialRTSP(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.streams = append(a.streams, w.Path)
	return nil, &proxy.Refusal{Reason: proxy.NotFound}
}

func (a *accessRecorder) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	a.fileMode.mu.Lock()
	defer a.fileMode.mu.Unlock()
	a.requested = append(a.requested, p.Path)
	return nil
}

// randomTarget returns a request target near /cam/sub, with dot segments, escapes and every suffix.
func randomTarget(r *rand.Rand) string {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	target := pick("/cam/sub", "/cam/sub", "/cam", "/sdp/cam/sub", "//cam/./sub", "/cam%2fsub", "/%63am/sub2", "")
	for range r.IntN(3) {
		target += "/" + pick("sub", "x", ".", "..", "...", "%2e", "%2e%2e", ".%2E", "..;a", "%c0%ae%c0%ae", "",
			"%252e%252e", "a.ts", "live.mp4")
	}
	target += pick("", "/", ".ts", ".aac", ".mp3", "%2ets", ".ts/", ".ts.ts", ".sdp", "/live.mp4", "/index.m3u8",
		"/plain.m3u8", "/manifest.mpd", "/weir_0_seg1.m4s", "/snapshot.jpg", "/title.txt")
	return "/" + strings.TrimPrefix(target, "/")
}

// Whatever the URL, only streams that were authorized are pulled, and only files below the grant are fetched.
func TestAuthorizedStreamIsServedStream(t *testing.T) {
	t.Parallel()
	const granted = "/cam/sub"
	isBelow := func(p string) bool { return p == granted || strings.HasPrefix(p, granted+"/") }
	check := func(flag, token string, isAuthorized func(stream string) bool) {
		t.Helper()
		rec := &accessRecorder{}
		_, url := startGuardedEdge(t, rec, rec, flag)
		r := rand.New(rand.NewPCG(1, 2))
		for range 1500 {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
			proxytest.Must(t, err)
			req.URL.Opaque, req.URL.RawQuery = "//"+req.URL.Host+randomTarget(r), "token="+token
			if target := strings.TrimPrefix(req.URL.Opaque, "//"+req.URL.Host); !strings.HasPrefix(target, "//") {
				req.URL.Opaque = target // origin-form, which the fast path accepts
			}
			res, err := http.DefaultTransport.RoundTrip(req)
			proxytest.Must(t, err)
			readBody(t, res)
		}
		rec.mu.Lock()
		defer rec.mu.Unlock()
		rec.fileMode.mu.Lock()
		defer rec.fileMode.mu.Unlock()
		if !slices.Contains(rec.streams, granted) || len(rec.requested) == 0 {
			t.Errorf("%d pulls and %d file requests do not include the granted stream", len(rec.streams),
				len(rec.requested))
		}
		for _, stream := range rec.streams {
			if !isAuthorized(stream) || !proxy.IsCleanPath(stream) {
				t.Errorf("%s: stream %q was pulled", flag, stream)
			}
		}
		for _, file := range rec.requested {
			if !isBelow(path.Clean(file)) {
				t.Errorf("%s: file %q was requested", flag, file)
			}
		}
	}
	keyFlag, token := signToken(t, admission.Claim{Path: granted})
	check(keyFlag, token, isBelow)

	// A hook approves one stream, and none below it.
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Path string }
		if json.NewDecoder(r.Body).Decode(&q) != nil || "/"+q.Path != granted {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer hook.Close()
	check("-admission.hook="+hook.URL, "t", func(stream string) bool { return stream == granted })
}

func TestGrantCoversSuffixFormsButNotFiles(t *testing.T) {
	t.Parallel()
	next := &fileMode{content: map[string]string{clockPath + ".ts": "secret", "/live/none.ts": "secret"}}
	keyFlag, token := signToken(t, admission.Claim{Path: clockPath})
	_, other := signToken(t, admission.Claim{Path: "/live/none"})
	_, url := startGuardedEdge(t, newBalancer(t, edgetest.Origin(t, origintest.Options{}).URL()), next, keyFlag)
	for target, want := range map[string]int{
		clockPath + ".ts?token=" + token:  http.StatusOK,
		clockPath + ".aac?token=" + token: http.StatusOK,
		"/live/video.ts?token=" + token:   http.StatusForbidden,
		"/live/none.ts?token=" + other:    http.StatusForbidden,
	} {
		if res := get(t, url+target); res.StatusCode != want {
			t.Errorf("%.20s: status %d, want %d", target, res.StatusCode, want)
		}
	}
	if n := next.count(clockPath+".ts") + next.count("/live/none.ts"); n != 0 {
		t.Errorf("%d requests reached the HTTP origin", n)
	}
}

// Channels in one folder are separate streams, a page needs no slot, and closing a channel frees its slot.
func TestChannelChangeWithOneSlot(t *testing.T) {
	t.Parallel()
	_, url := startGuardedEdge(t, newBalancer(t, edgetest.Origin(t, origintest.Options{}).URL()), &fileMode{},
		"-admission.per-client=1", "-admission.session-timeout=1h")
	expect := func(target string, want int) *http.Response {
		t.Helper()
		res := get(t, url+target)
		if res.StatusCode != want {
			t.Fatalf("%s: status %d, want %d", target, res.StatusCode, want)
		}
		return res
	}
	first := expect(clockPath+".ts", http.StatusOK)
	expect("/live/video.ts", http.StatusTooManyRequests)
	expect(clockPath+".ts?channel=2", http.StatusTooManyRequests)
	expect("/live/video/", http.StatusOK)
	first.Body.Close()
	proxytest.WaitFor(t, "the second channel plays", func() bool {
		return get(t, url+"/live/video.ts").StatusCode == http.StatusOK
	})
}

func TestPullsWithoutSlotAreLimited(t *testing.T) {
	t.Parallel()
	const allowed, requests = 48, 60
	silent := &proxytest.Upstream{DialFunc: func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
		<-t.Context().Done()
		return nil, &proxy.Refusal{Reason: proxy.OriginSlow}
	}}
	e, _ := startGuardedEdge(t, silent, &fileMode{})
	codes := make(chan int, requests)
	for i := range requests {
		go func() {
			w := httptest.NewRecorder()
			e.ServeHTTP(w,
				httptest.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("/cam%d/live.mp4", i), nil))
			codes <- w.Code
		}()
	}
	for range requests - allowed {
		if code := <-codes; code != http.StatusTooManyRequests {
			t.Errorf("status %d beyond the allowance, want 429", code)
		}
	}
	proxytest.WaitFor(t, "the allowed pulls start", func() bool { return silent.Dials() == allowed })
}
