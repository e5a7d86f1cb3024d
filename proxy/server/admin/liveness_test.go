package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy/proxytest"
)

// A lockingPart needs its lock for Ping and Ready. The lock is a channel, because synctest's clock does not advance
// while a goroutine waits for a mutex.
type lockingPart struct {
	fakePart
	lock    chan struct{}
	waiters atomic.Int32
}

func newLockingPart() *lockingPart { return &lockingPart{lock: make(chan struct{}, 1)} }

func (p *lockingPart) Ready() error { p.Ping(); return nil }

func (p *lockingPart) Ping() {
	p.waiters.Add(1)
	defer p.waiters.Add(-1)
	p.lock <- struct{}{}
	<-p.lock
}

func expectResponse(t *testing.T, a *Admin, target string, code int, body string) {
	t.Helper()
	w := httptest.NewRecorder()
	a.routes().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+target, nil))
	if w.Code != code || w.Body.String() != body {
		t.Fatalf("GET %s = %d %q, want %d %q", target, w.Code, w.Body, code, body)
	}
}

func TestLivezFailsWhileAPartIsDeadlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := newLockingPart()
		c := config(NamedPart{"splitter", newLockingPart()}, NamedPart{"cache", cache},
			NamedPart{"origins", fakePart{}})
		core, logged := observer.New(zap.ErrorLevel)
		c.Log = zap.New(core)
		a := newAdmin(Options{}, c, proxytest.NewPipeListener())
		run(t, a)
		time.Sleep(time.Minute + pingInterval/2)
		expectResponse(t, a, "/livez", 200, "ok\n")

		cache.lock <- struct{}{}
		time.Sleep((maxMissedPings + 1) * pingInterval)
		for range 100 {
			expectResponse(t, a, "/livez", 503, "not responding: cache\n")
			expectResponse(t, a, "/healthz", 503, "not responding: cache\n")
			expectResponse(t, a, "/readyz?verbose", 503, "[+] splitter ok\n[-] cache: not responding\n[+] origins ok\n")
			time.Sleep(pingInterval)
		}
		if n := cache.waiters.Load(); n != 1 {
			t.Errorf("%d goroutines wait for the lock, want 1", n)
		}
		entries := logged.FilterField(zap.String("part", "cache")).All()
		if len(entries) != 1 || logged.Len() != 1 {
			t.Fatalf("%d log entries, %d of them for the cache, want 1", logged.Len(), len(entries))
		}
		if stacks := entries[0].ContextMap()["goroutines"].(string); !strings.Contains(stacks, "lockingPart).Ping") {
			t.Errorf("the logged stacks lack the blocked Ping:\n%s", stacks)
		}

		<-cache.lock
		synctest.Wait()
		expectResponse(t, a, "/livez", 200, "ok\n")
	})
}

func TestLivezToleratesASlowPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := newLockingPart()
		a := newAdmin(Options{}, config(NamedPart{"cache", cache}), proxytest.NewPipeListener())
		run(t, a)
		time.Sleep(pingInterval / 2)
		for range 5 {
			cache.lock <- struct{}{}
			time.Sleep(maxMissedPings * pingInterval)
			expectResponse(t, a, "/livez", 200, "ok\n")
			<-cache.lock
			synctest.Wait()
		}
	})
}

// A suspended process sees the clock jump, but gets only one tick.
func TestProbeToleratesAPausedProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		part := newLockingPart()
		part.lock <- struct{}{}
		p := &livenessProbe{pinger: part}
		p.tick()
		time.Sleep(time.Hour)
		if p.tick() || p.isStuck() {
			t.Error("the part is stuck after one tick")
		}
		<-part.lock
	})
}
