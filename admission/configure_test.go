package admission

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/proxytest"
)

// reconfigure applies the flags in args to a running Gate.
func reconfigure(t testing.TB, g *Gate, args ...string) {
	t.Helper()
	proxytest.Must(t, g.Configure(newTestGate(t, args...).o))
}

// Limits and lists can change at run time without disconnecting viewers.
func TestConfigure(t *testing.T) {
	g := newTestGate(t, "-admission.max-viewers=1")
	f := func(n int, want proxy.Reason) {
		t.Helper()
		v := proxytest.NewViewer("rtsp", "/a", n)
		err := g.Check(t.Context(), v)
		if err == nil {
			_, err = g.Admit(t.Context(), v)
		}
		if proxytest.ReasonOf(err) != want {
			t.Errorf("viewer %d: %v, want %q", n, err, want)
		}
	}
	f(1, "")
	f(2, proxy.Full)
	reconfigure(t, g, "-admission.max-viewers=2")
	f(2, "")
	f(3, proxy.Full)
	reconfigure(t, g, "-admission.deny="+proxytest.NewViewer("rtsp", "/a", 3).Addr.Addr().String())
	f(3, proxy.Forbidden)
	f(4, "")
	reconfigure(t, g, "-admission.keys="+proxytest.File(t, "keys", keysText))
	f(5, proxy.Unauthorized)
	reconfigure(t, g, "-admission.rate=0.001")
	f(6, "")
	f(7, proxy.TooFast)
	if n := g.Status().(gateStatus).Viewers; n != 4 {
		t.Errorf("%d viewers, want 4", n)
	}
	leave, err := g.Accept(netip.MustParseAddr("10.0.0.1"))
	proxytest.Must(t, err)
	defer leave()
	reconfigure(t, g, "-admission.client-connections=1", "-admission.connections=2")
	for _, want := range []proxy.Reason{"", proxy.Full} { // the connection opened earlier counts
		if _, err := g.Accept(netip.MustParseAddr("10.0.0.1")); proxytest.ReasonOf(err) != want {
			t.Errorf("a connection: %v, want %q", err, want)
		}
	}
}

// A reload keeps the components whose options are unchanged, and an invalid reload changes nothing.
func TestConfigureKeepsUnchangedState(t *testing.T) {
	users := filepath.Join(t.TempDir(), "deny")
	proxytest.Must(t, os.WriteFile(users, nil, 0o600))
	args := []string{
		"-admission.keys=" + proxytest.File(t, "keys", keysText), "-admission.deny=" + users, "-admission.rate=5",
	}
	g := newTestGate(t, args...)
	before := *g.policy()
	reconfigure(t, g, append(args, "-admission.max-viewers=7")...)
	if now := g.policy(); now.acl != before.acl || now.credentials != before.credentials ||
		now.rates != before.rates || now.o.MaxViewers != 7 {
		t.Errorf("%+v has become %+v", before, now)
	}
	o := *g.policy().o
	o.MaxViewers, o.Hook = 9, "nowhere"
	if err := g.Configure(o); err == nil || g.policy().o.MaxViewers != 7 {
		t.Errorf("invalid options were applied: %v", err)
	}
}

// The auth hook keeps working after reloads that change only other options.
func TestConfigureKeepsHookRunning(t *testing.T) {
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close") // an idle connection would keep the synctest clock from advancing
	}))
	defer hook.Close()
	synctest.Test(t, func(t *testing.T) {
		args := []string{"-admission.hook=" + hook.URL}
		g := newTestGate(t, args...)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { proxytest.Must(t, g.Run(ctx)) })
		for n := range 3 {
			reconfigure(t, g, append(args, "-admission.max-viewers="+strconv.Itoa(10+n))...)
			time.Sleep(policyGracePeriod + time.Second)
			if err := g.Check(ctx, proxytest.NewViewer("rtsp", "/a", n)); err != nil {
				t.Fatalf("hook refuses viewers after reload %d: %v", n+1, err)
			}
		}
		cancel()
		running.Wait()
	})
}

// A reload also applies to the HTTP middleware.
func TestConfigureUpdatesMiddleware(t *testing.T) {
	g := newTestGate(t)
	h := g.Wrap(&proxytest.NextHandler{}, nil)
	f := func(paced bool) {
		t.Helper()
		w := h.(*reloadableHandler).current.Load()
		plan := w.planFor(proxytest.NewViewer("http", "/movie.mp4", 1), "GET", "/movie.mp4", playlist.Download)
		if got := plan.has(needsPacing); got != paced {
			t.Errorf("paced %v, want %v", got, paced)
		}
	}
	f(false)
	reconfigure(t, g, "-admission.download-rate=1Mbit/s")
	f(true)
}
