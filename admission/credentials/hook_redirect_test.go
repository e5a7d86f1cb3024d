package credentials

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A login redirect is no outage, however many strangers get it.
func TestHookRedirectRefuses(t *testing.T) {
	f := func(location, wantTarget string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			core, logs := observer.New(zap.DebugLevel)
			h := startHook(t, "http://auth.example/check", Options{HookFailOpen: true}, zap.New(core))
			h.client.Transport = inProcessClient(respondWith(http.StatusFound, "Location", location)).Transport
			refuseStrangers := func(wantWarnings int) {
				for n := range 4 * hookFailures {
					q := hookRequest{Path: fmt.Sprint(n), clientAddr: proxytest.Addr(n).Addr()}
					_, err := h.query(t.Context(), q)
					wantReason(t, "a stranger", err, proxy.Unauthorized)
				}
				if n := logs.FilterLevelExact(zap.WarnLevel).Len(); n != wantWarnings {
					t.Fatalf("%d warnings, want %d", n, wantWarnings)
				}
			}
			refuseStrangers(1)
			<-time.After(time.Minute)
			refuseStrangers(2)
			proxytest.Must(t, h.ready())
			target, _ := logs.FilterLevelExact(zap.WarnLevel).All()[0].ContextMap()["target"].(string)
			if target != wantTarget || strings.Contains(fmt.Sprint(logs.All()), "hush") {
				t.Errorf("Location %s: logged %v, want only the target %q", location, logs.All(), wantTarget)
			}
		})
	}
	f("https://me:hush@login.example:8443/hush?next=hush#hush", "https://login.example:8443")
	f("/login?next=hush", "http://auth.example")
	f("hush:hush", "")
	f("hush%", "")
}
