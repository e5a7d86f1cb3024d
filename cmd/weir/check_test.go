package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"weir/proxy/proxytest"
)

func TestCheckExitsWithZeroOrOne(t *testing.T) {
	t.Parallel()
	serve := func(code int) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	ready, closed := serve(http.StatusOK), proxytest.ClosedAddr(t)
	file := func(text string) string { return proxytest.File(t, "weir.yaml", []byte(text)) }
	f := func(want int, env string, args ...string) {
		t.Helper()
		cmd := exec.Command("weir", append([]string{"check"}, args...)...)
		cmd.Env = append(os.Environ(), "WEIR_ADMIN="+env)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want {
			t.Errorf("weir check %q: exit code %d, want %d\n%s", args, cmd.ProcessState.ExitCode(), want, out)
		}
	}
	f(0, ready)
	f(0, ready, "-config", file("origin: [rtsp://127.0.0.1:1\n"))
	f(0, ready, "-config", file("# caf\xe9\n"))
	f(0, ready, "-config", filepath.Join(t.TempDir(), "missing"))
	f(0, "", "-config", file("admin: "+closed+"\norigin: [\n  a,\nadmin: "+ready+"\nhttp: 'a\n"))
	f(1, closed, "-config", file("origin: [\n"))
	f(1, closed)
	f(1, serve(http.StatusServiceUnavailable))
	f(1, serve(http.StatusUnauthorized))
	f(1, "a b")
	f(1, ready, "-no-such-flag")
	f(1, ready, "-admin")
	f(1, ready, "argument")
}
