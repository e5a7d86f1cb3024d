package credentials

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A fakeClockHook is an authHook with an in-process server, for use under synctest.
type fakeClockHook struct {
	*authHook
	code      atomic.Int64 // status code to respond with; 0 resets the connection
	requests  atomic.Int64
	probeCode atomic.Int64 // of a GET, unless it is 0
	logs      *observer.ObservedLogs
}

func withFakeClockHook(t *testing.T, o Options, header []string, f func(t *testing.T, h *fakeClockHook)) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.DebugLevel)
		h := &fakeClockHook{logs: logs}
		h.authHook = startHook(t, "https://me:hush@id.example/auth?key=hush", o, zap.New(core))
		h.client = inProcessClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			code := int(h.code.Load())
			if r.Method == http.MethodGet { // a probe
				w.WriteHeader(cmp.Or(int(h.probeCode.Load()), http.StatusMethodNotAllowed))
				return
			}
			h.requests.Add(1)
			respondWith(max(code, 200), header...)(w, r)
			body, err := io.ReadAll(r.Body)
			fmt.Fprintf(w, "\xff you\nsaid %s, %v; %s", body, err, strings.Repeat("x", 300))
		}))
		h.client.Transport = breakingTransport{h.client.Transport, &h.code}
		f(t, h)
		for _, e := range logs.All() {
			if text := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(text, "hush") ||
				strings.Contains(text, "hu%20sh") {
				t.Errorf("log has a secret: %s", text)
			}
		}
	})
}

type breakingTransport struct {
	http.RoundTripper
	code *atomic.Int64
}

func (b breakingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if b.code.Load() == 0 {
		return nil, errors.New("connection reset")
	}
	return b.RoundTripper.RoundTrip(req)
}

// expectRequests queries the hook, and checks the result and the total number of hook requests so far.
func (h *fakeClockHook) expectRequests(t *testing.T, q hookRequest, want int64, reason proxy.Reason) {
	t.Helper()
	_, err := h.query(t.Context(), q)
	wantReason(t, fmt.Sprintf("%+v", q), err, reason)
	if n := h.requests.Load(); n != want {
		t.Errorf("%+v: hook got %d requests, want %d", q, n, want)
	}
}

// An approval is cached for 30 s, and a denial for 2 s.
func TestHookResultsExpire(t *testing.T) {
	withFakeClockHook(t, Options{}, nil, func(t *testing.T, h *fakeClockHook) {
		q := hookRequest{Path: "a", User: "ann"}
		h.code.Store(200)
		h.expectRequests(t, q, 1, "")
		h.code.Store(403)
		time.Sleep(hookAllowTTL - time.Nanosecond)
		h.expectRequests(t, q, 1, "")
		time.Sleep(time.Nanosecond)
		h.expectRequests(t, q, 2, proxy.Forbidden)
		h.code.Store(200)
		time.Sleep(hookDenyTTL - time.Nanosecond)
		h.expectRequests(t, q, 2, proxy.Forbidden)
		time.Sleep(time.Nanosecond)
		h.expectRequests(t, q, 3, "")
	})
}

func TestHookTTL(t *testing.T) {
	f := func(header string, want time.Duration) {
		t.Helper()
		withFakeClockHook(t, Options{}, []string{"X-Admit-TTL", header}, func(t *testing.T, h *fakeClockHook) {
			q := hookRequest{Path: "a"}
			h.code.Store(200)
			h.expectRequests(t, q, 1, "")
			if want > 0 {
				time.Sleep(want - time.Nanosecond)
				h.expectRequests(t, q, 1, "")
				time.Sleep(time.Nanosecond)
			}
			h.expectRequests(t, q, 2, "")
		})
	}
	f("5", 5*time.Second)
	f("0", 0)
	f("999999", hookMaxAllowTTL)
}

// The hook cache is bounded, and denials do not evict approvals.
func TestHookCacheIsBounded(t *testing.T) {
	known := newHookCache()
	now := time.Now()
	sum := func(i int) [32]byte { return (&hookRequest{Path: fmt.Sprint(i)}).cacheKey() }
	known.add(sum(-1), &hookResult{grant: &Grant{}, expires: now.Add(1)})
	for i := range 2 * maxHookResults {
		known.add(sum(i), &hookResult{refusal: hookDenial(401, &hookRequest{}).refusal, expires: now.Add(1)})
	}
	if n := known.denied.Len(); n != maxHookResults {
		t.Errorf("%d refusals cached, want %d", n, maxHookResults)
	}
	if known.get(sum(-1), now) == nil {
		t.Error("an approval was evicted")
	}
	for i := range 2 * maxHookResults {
		known.add(sum(i), &hookResult{grant: &Grant{}, expires: now.Add(1)})
	}
	if n := known.allowed.Len() + known.denied.Len(); n != maxHookResults {
		t.Errorf("%d results cached, want %d", n, maxHookResults)
	}
}

// Error responses mark the hook as down only if at least hookClients clients get them. Until then they refuse the
// viewer even with HookFailOpen.
func TestHookErrorsNeedSeveralClients(t *testing.T) {
	f := func(clients int, open bool, down bool) {
		t.Helper()
		withFakeClockHook(t, Options{HookFailOpen: open}, nil, func(t *testing.T, h *fakeClockHook) {
			h.code.Store(500)
			want := proxy.AuthUnavailable
			for n := range 20 {
				if down && open && n == hookFailures-1 {
					want = "" // the hook is down from here on
				}
				_, err := h.query(t.Context(), hookRequest{
					Path: fmt.Sprint(n), clientAddr: proxytest.Addr(n % clients).Addr(),
				})
				wantReason(t, fmt.Sprintf("%d clients, open %v: request %d", clients, open, n), err, want)
			}
			if asked := h.requests.Load(); down != (asked == hookFailures) || !down && asked != 20 {
				t.Errorf("%d clients: hook got %d requests", clients, asked)
			}
			time.Sleep(hookUnreadyDelay)
			h.query(t.Context(), hookRequest{Path: "later", clientAddr: proxytest.Addr(0).Addr()}) // it fails too
			if err := h.ready(); isUnready(err) != (down && !open) {
				t.Errorf("%d clients, open %v: ready() = %v", clients, open, err)
			}
			h.code.Store(403)
			_, err := h.query(t.Context(), hookRequest{Path: "a", User: "ann", clientAddr: proxytest.Addr(9).Addr()})
			switch {
			case !down:
				wantReason(t, "another client", err, proxy.Forbidden)
			case open:
				wantReason(t, "another client", err, "")
			default:
				wantReason(t, "another client", err, proxy.AuthUnavailable)
			}
		})
	}
	for _, open := range []bool{false, true} {
		f(1, open, false)
		f(hookClients-1, open, false)
		f(hookClients, open, true)
		f(20, open, true)
	}
}

// Failures that alternate with successes do not open the circuit breaker.
func TestHookSuccessResetsFailures(t *testing.T) {
	withFakeClockHook(t, Options{HookFailOpen: true}, nil, func(t *testing.T, h *fakeClockHook) {
		for n := range 20 {
			want := proxy.AuthUnavailable
			if h.code.Store(500); n%3 == 2 {
				h.code.Store(200)
				want = ""
			}
			h.expectRequests(t, hookRequest{Path: fmt.Sprint(n), clientAddr: proxytest.Addr(n).Addr()},
				int64(n+1), want)
		}
	})
}

// A check that times out in the queue fails open only if the hook is down. One that leaves the queue in time gets a
// full timeout for its request.
func TestHookQueueTimeout(t *testing.T) {
	withFakeClockHook(t, Options{HookFailOpen: true, HookTimeout: time.Second}, nil, func(t *testing.T, h *fakeClockHook) {
		h.code.Store(200)
		for range maxHookConcurrency {
			h.inFlight <- struct{}{}
		}
		h.expectRequests(t, hookRequest{Path: "a"}, 0, proxy.AuthUnavailable)
		go func() { time.Sleep(h.timeout - 1); <-h.inFlight }()
		h.expectRequests(t, hookRequest{Path: "b"}, 1, "")
		for range hookFailures {
			h.breaker.record(errUnreachable, netip.Addr{}, time.Now().Add(h.timeout))
		}
		h.inFlight <- struct{}{}
		h.expectRequests(t, hookRequest{Path: "c"}, 1, "")
		for range maxHookConcurrency {
			<-h.inFlight
		}
	})
}

// After five consecutive failures, one probe is sent every two seconds. The outage and the recovery are each logged
// once.
func TestHookBreakerOpensAndRecovers(t *testing.T) {
	withFakeClockHook(t, Options{}, nil, func(t *testing.T, h *fakeClockHook) {
		n := 0
		ask := func(times int, want int64, reason proxy.Reason) {
			t.Helper()
			for range times {
				n++
				_, err := h.query(t.Context(), hookRequest{Path: fmt.Sprint(n), clientAddr: proxytest.Addr(n).Addr()})
				wantReason(t, fmt.Sprint("request ", n), err, reason)
			}
			if got := h.requests.Load(); got != want {
				t.Errorf("hook got %d requests, want %d", got, want)
			}
		}
		h.code.Store(500)
		ask(4, 4, proxy.AuthUnavailable)
		if err := h.ready(); isUnready(err) {
			t.Errorf("after 4 failures: ready() = %v", err)
		}
		ask(100, 5, proxy.AuthUnavailable)
		if err := h.ready(); isUnready(err) {
			t.Errorf("right after 5 failures: ready() = %v", err)
		}
		time.Sleep(hookProbeInterval - time.Nanosecond)
		ask(100, 5, proxy.AuthUnavailable)
		time.Sleep(time.Nanosecond)
		ask(100, 6, proxy.AuthUnavailable)
		time.Sleep(hookProbeInterval)
		h.code.Store(200)
		ask(100, 106, "")
		if err := h.ready(); err != nil {
			t.Errorf("it is back: ready() = %v", err)
		}
		if got := h.logs.Len(); got != 2 {
			t.Errorf("%d lines in the log, want 2: %v", got, h.logs.All())
		}
	})
}

// Intermittent failures are logged at most once a minute, and a lasting outage is still logged.
func TestHookWarningsAreRateLimited(t *testing.T) {
	withFakeClockHook(t, Options{}, nil, func(t *testing.T, h *fakeClockHook) {
		for i := range 100 {
			h.code.Store(int64(i % 2 * 200))
			_, _ = h.query(t.Context(), hookRequest{Path: fmt.Sprint(i)})
			time.Sleep(100 * time.Millisecond)
		}
		if got := h.logs.FilterMessage("auth hook is failing").Len(); got != 1 {
			t.Errorf("%d lines in ten seconds, want 1", got)
		}
		h.code.Store(0)
		for i := range 100 {
			_, _ = h.query(t.Context(), hookRequest{Path: fmt.Sprint("x", i)})
			time.Sleep(time.Second)
		}
		if got := h.logs.FilterMessage("auth hook is failing").Len(); got != 2 {
			t.Errorf("%d lines after an outage of 100 s more, want 2", got)
		}
	})
}

// fail sends enough requests to open the breaker.
func (h *fakeClockHook) fail(t *testing.T) {
	for i := range hookFailures {
		h.query(t.Context(), hookRequest{Path: fmt.Sprint(i), clientAddr: proxytest.Addr(i).Addr()}) // it fails
	}
}

// A load balancer sends an unready node no requests, so the node has to notice both the outage and its end by itself.
func TestHookIsProbedWithoutViewers(t *testing.T) {
	for _, code := range []int64{0, 502} {
		for outage, wantUnready := range map[time.Duration]bool{time.Second / 2: false, 4 * time.Second: false,
			6 * time.Second: true, time.Minute: true} {
			withFakeClockHook(t, Options{}, nil, func(t *testing.T, h *fakeClockHook) {
				h.code.Store(code)
				h.probeCode.Store(code)
				h.fail(t)
				time.Sleep(outage + time.Millisecond)
				if err := h.ready(); isUnready(err) != wantUnready {
					t.Errorf("status %d for %v: ready() = %v", code, outage, err)
				}
				h.code.Store(200)
				h.probeCode.Store(0)
				time.Sleep(hookSelfProbeInterval)
				if err := h.ready(); isUnready(err) {
					t.Errorf("after status %d for %v: ready() = %v", code, outage, err)
				}
				_, err := h.query(t.Context(), hookRequest{Path: "next"})
				wantReason(t, "the next viewer", err, "")
			})
		}
	}
}

// Only viewers' requests show that a service which answers probes works again, so the node becomes ready to get some.
func TestHookReadyAgain(t *testing.T) {
	withFakeClockHook(t, Options{}, nil, func(t *testing.T, h *fakeClockHook) {
		h.code.Store(500)
		h.fail(t)
		time.Sleep(hookUnreadyDelay)
		h.fail(t)
		time.Sleep(hookUnreadyTTL - time.Nanosecond)
		if !isUnready(h.ready()) {
			t.Error("ready while the hook fails")
		}
		time.Sleep(time.Nanosecond)
		if err := h.ready(); isUnready(err) {
			t.Errorf("ready() = %v", err)
		}
	})
}

// After hookProbeInterval, only one of the waiting requests is let through.
func TestHookBreakerSendsOneProbe(t *testing.T) {
	h := hookCircuitBreaker{log: zap.NewNop()}
	now := time.Now()
	for range hookFailures {
		h.record(errUnreachable, netip.Addr{}, now)
	}
	asked := 0
	for range 100 {
		if h.allowRequest(now.Add(hookProbeInterval)) {
			asked++
		}
	}
	if asked != 1 {
		t.Errorf("%d probes, want 1", asked)
	}
}

// The body of a denial is logged as one line, without the viewer's credentials.
func TestHookDenialIsLogged(t *testing.T) {
	withFakeClockHook(t, Options{}, nil, func(t *testing.T, h *fakeClockHook) {
		h.code.Store(403)
		h.expectRequests(t, hookRequest{User: "ann", Password: "hush \"x\"", Query: "a=1&key=hu%20sh", Path: "a"}, 1,
			proxy.Forbidden)
		respBody := h.logs.FilterMessage("auth hook denied the request").All()
		if len(respBody) != 1 || respBody[0].Level != zap.DebugLevel {
			t.Fatalf("log = %v", respBody)
		}
		body, _ := respBody[0].ContextMap()["body"].(string)
		if !strings.HasPrefix(body, ` yousaid {"ip":"","user":"ann","password":"…","token":"…"`) ||
			len(body) > maxLoggedHookBody {
			t.Errorf("log has %q", body)
		}
	})
}

func TestHookRedact(t *testing.T) {
	f := func(q hookRequest, respBody, want string) {
		t.Helper()
		if got := q.redact([]byte(respBody)); got != want {
			t.Errorf("redact(%q) for %+v = %q, want %q", respBody, q, got, want)
		}
	}
	f(hookRequest{}, "no such user\n", "no such user")
	f(hookRequest{Password: "hush"}, "hush hu\x00sh", "… …")
	f(hookRequest{Password: "hu\x01sh"}, `hu\u0001sh`, "…")
	f(hookRequest{Password: "hu", Token: "hush"}, "hush hu", "… …")
	f(hookRequest{Token: "hush"}, strings.Repeat("x", maxLoggedHookBody-2)+"hush",
		strings.Repeat("x", maxLoggedHookBody-2))
	f(hookRequest{Query: "a&k=hu%20sh"}, "hu%20sh hu sh", "… …")
	f(hookRequest{Token: strings.Repeat("h", maxJWT)}, strings.Repeat("h", maxHookBody), "")
}

func FuzzHookRedact(f *testing.F) {
	f.Add("hush", "hu%20sh", "you said hu\x00sh")
	f.Fuzz(func(t *testing.T, password, query, respBody string) {
		q := hookRequest{Password: password, Query: "k=" + query}
		got := q.redact([]byte(respBody))
		if len(got) > maxLoggedHookBody {
			t.Fatalf("%d bytes", len(got))
		}
		if len(password) > 3 && strings.Contains(got, password) {
			t.Fatalf("%q has the password", got)
		}
	})
}

func TestHookDegraded(t *testing.T) {
	f := func(open bool) {
		t.Helper()
		withFakeClockHook(t, Options{HookFailOpen: open}, nil, func(t *testing.T, h *fakeClockHook) {
			for n := range hookFailures {
				_, _ = h.query(t.Context(), hookRequest{Path: fmt.Sprint(n), clientAddr: proxytest.Addr(n).Addr()})
				if n < hookFailures-1 || open {
					proxytest.WantDegraded(t, fmt.Sprint(n+1, " failures"), h.ready(), "since")
				}
			}
			time.Sleep(time.Hour)
			if got := isUnready(h.ready()); got == open {
				t.Errorf("open %v: unready %v when it is down", open, got)
			}
			h.code.Store(http.StatusForbidden)
			time.Sleep(2 * hookSelfProbeInterval)
			proxytest.WantDegraded(t, "until a viewer's request succeeds", h.ready(), "since")
			_, _ = h.query(t.Context(), hookRequest{Path: "a"})
			if err := h.ready(); err != nil {
				t.Errorf("after recovery: %v", err)
			}
		})
	}
	f(false)
	f(true)
}
