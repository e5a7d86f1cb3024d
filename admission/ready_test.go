package admission

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// Ready reports a hook failure from the first failed request on, without the credentials in its URL.
func TestReadyReportsHookFailure(t *testing.T) {
	addr := proxytest.ClosedAddr(t)
	g := newTestGate(t, "-admission.hook=http://me:hush@"+addr+"/auth?key=hush")
	if err := g.Ready(); err != nil {
		t.Errorf("before any request: %v", err)
	}
	if err := g.Check(t.Context(),
		proxytest.NewViewer("rtsp", "/a", 1)); proxytest.ReasonOf(err) != proxy.AuthUnavailable {
		t.Errorf("a hook that is down: %v", err)
	}
	proxytest.WantDegraded(t, "after one request", g.Ready(), "-admission.hook http://"+addr+"/auth", "since")
	if err := g.Ready(); strings.Contains(fmt.Sprint(err), "hush") {
		t.Errorf("%v shows credentials", err)
	}
}

// Ready reports each kind of file as degraded while it is missing or invalid.
func TestReadyReportsBadFiles(t *testing.T) {
	f := func(flag, good, bad string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			name := filepath.Join(t.TempDir(), "file")
			age := 100
			write := func(text string) {
				t.Helper()
				age--
				at := time.Unix(1e9-int64(age), 0)
				if err := errors.Join(os.WriteFile(name, []byte(text), 0o600), os.Chtimes(name, at, at)); err != nil {
					t.Fatal(err)
				}
			}
			write(good)
			g := newTestGate(t, "-"+flag+"="+name, "-admission.shed-cpu=0", "-admission.shed-memory=0",
				"-admission.shed-files=0")
			proxytest.Go(t, func(ctx context.Context) { g.Run(ctx) }) //nolint:errcheck // Run always returns nil
			looks := func() { time.Sleep(10*reload.PollInterval + reload.PollInterval/2); synctest.Wait() }
			fine := func(when string) {
				t.Helper()
				if err := g.Ready(); err != nil {
					t.Errorf("-%s %s: %v", flag, when, err)
				}
			}
			looks()
			fine("at first")
			write(bad)
			looks()
			proxytest.WantDegraded(t, "bad", g.Ready(), "-"+flag, name)
			os.Rename(name, name+".old")
			looks()
			proxytest.WantDegraded(t, "missing", g.Ready(), "-"+flag, name, "missing")
			os.Rename(name+".old", name)
			looks()
			proxytest.WantDegraded(t, "bad as before", g.Ready(), "-"+flag, name)
			write(good)
			looks()
			fine("good again")
			os.Rename(name, name+".old")
			looks()
			proxytest.WantDegraded(t, "missing", g.Ready(), "-"+flag, name, "missing")
			os.Rename(name+".old", name)
			looks()
			fine("back as it was")
		})
	}
	f("admission.keys", string(keysText), "a short")
	f("admission.users", "ann:Weir:0123456789abcdef0123456789abcdef\n", "no colon")
	f("admission.deny", "10.0.0.0/8\n", "10.0.0.0/99")
	f("admission.allow", "10.0.0.0/8\n", "10.0.0.0/99")
	f("admission.jwt", publicKey(t), "no key")
}

// publicKey returns a new Ed25519 public key in PEM.
func publicKey(t *testing.T) string {
	t.Helper()
	key, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}
