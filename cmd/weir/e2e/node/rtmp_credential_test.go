//go:build e2e && unix

package node

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A tokenOrigin is an nginx-rtmp server with the stream /live/show, for viewers whose token begins with "secret-".
type tokenOrigin struct {
	*ingestPool
	players sync.Map // by nginx's client ID
}

func newTokenOrigin(t *testing.T, flags ...string) *tokenOrigin {
	o := &tokenOrigin{ingestPool: &ingestPool{t: t}}
	hook, addr := httptest.NewServer(o), proxytest.Host()+harness.RTMPPort
	t.Cleanup(hook.Close)
	proxytest.Start(t, harness.NginxRTMP(t, addr, 4096, "on_play "+hook.URL+"/; on_play_done "+hook.URL+"/;"))
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	o.flags = append(flags, "-origin", "rtmp://"+addr)
	c := harness.DialRTMP(t, addr, "publish", "show")
	proxytest.Go(t, func(ctx context.Context) { c.SendFrames(ctx, 1, func() bool { return false }) })
	return o
}

func (o *tokenOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch id := r.FormValue("clientid"); {
	case r.FormValue("call") == "play_done":
		o.players.Delete(id)
	case strings.HasPrefix(r.FormValue("token"), "secret-"):
		o.players.Store(id, nil)
	default:
		w.WriteHeader(http.StatusForbidden)
	}
}

func (o *tokenOrigin) awaitPulls(want int) {
	o.t.Helper()
	proxytest.WaitFor(o.t, fmt.Sprint(want, " pulls"), func() bool {
		n := 0
		for range o.players.Range {
			n++
		}
		return n == want
	})
}

// playWithTokens starts ten RTMP viewers with the tokens from first on, an HLS player, and strangers.
func (e ingestEdge) playWithTokens(first int) {
	var viewers []*harness.RTMPClient
	for i := range 10 {
		viewers = append(viewers, harness.DialRTMP(e.t, e.rtmp, "play", fmt.Sprint("show?token=secret-", first+i)))
	}
	for _, v := range viewers {
		v.Frame(e.t)
	}
	for _, name := range []string{"show", "show?token=bad", "show?weir-credential=token"} {
		awaitStatus(e.t, harness.DialRTMP(e.t, e.rtmp, "play", name), "StreamNotFound")
	}
	file := e.readAt("", fmt.Sprint("/live/show/plain.m3u8?token=secret-", first), 1<<20)
	for bytes.HasPrefix(file, []byte("#EXTM3U")) {
		file = e.readAt("", "/live/show/"+string(firstURI.Find(file)), 1<<20)
	}
	e.wantNoSecret(harness.AdminPort+"/api/v1/streams", harness.AdminPort+"/metrics")
	if e.countInLog("secret-") > 0 {
		e.t.Error("the log has a token")
	}
}

func TestRTMPOriginChecksEachViewer(t *testing.T) {
	t.Parallel()
	origin := newTokenOrigin(t)
	a, b := origin.startCluster()
	a.playWithTokens(0)
	b.playWithTokens(10)
	origin.awaitPulls(20)
	a.mustUpgrade()
	a.playWithTokens(20)
	origin.awaitPulls(30)
}

func TestAcceptedViewersShareOneRTMPPull(t *testing.T) {
	t.Parallel()
	origin := newTokenOrigin(t, "-rule", "/live/#credential=token")
	a, b := origin.startCluster()
	a.playWithTokens(0)
	b.playWithTokens(10)
	origin.awaitPulls(1)
	for _, e := range []ingestEdge{a, b} {
		e.mustUpgrade()
		e.playWithTokens(20)
		origin.awaitPulls(1)
		if e.countInLog("the new process does not serve") > 0 {
			t.Error("a stranger has made the old process open a feed")
		}
	}
}

func (e ingestEdge) mustUpgrade() {
	pid := 0
	out, err := e.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		e.t.Fatalf("weir upgrade: %v\n%s", err, out)
	}
	e.stopAtCleanup(pid)
}
