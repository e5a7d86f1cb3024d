package state

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

// withDirectory runs a test on simulated time, with an environment variable that names a missing directory.
func withDirectory(t *testing.T, variable string, test func(t *testing.T, dir string)) {
	dir := filepath.Join(t.TempDir(), "state")
	t.Setenv("STATE_DIRECTORY", "")
	t.Setenv(variable, dir)
	synctest.Test(t, func(t *testing.T) { test(t, dir) })
}

func start(t *testing.T, addrs ...string) *Store {
	s := OpenDefault(addrs, nil, zap.NewNop())
	t.Cleanup(s.Close)
	go s.Run(t.Context())
	return s
}

func wantSources(t *testing.T, s *Store, want string) {
	t.Helper()
	var got string
	_, err := s.Read(Sources, func(b []byte) error { got = string(b); return nil })
	if got != want || err != nil {
		t.Errorf("%s has %q, %v; want %q", s.path, got, err, want)
	}
}

func wantAlert(t *testing.T, s *Store, cause string) {
	t.Helper()
	if all := s.Alerts(); len(all) != 1 || !strings.Contains(all[0].Error, cause) || s.IsSaving() {
		t.Errorf("alerts: %v, want one with %q", all, cause)
	}
}

func TestEdgesFindTheirOwnStateInAnyOrder(t *testing.T) {
	for _, variable := range []string{"XDG_STATE_HOME", "STATE_DIRECTORY"} {
		withDirectory(t, variable, func(t *testing.T, _ string) {
			a, b := start(t, "127.0.0.1:9090"), start(t, "127.0.0.1:0", "[::1]:8080")
			proxytest.Must(t, a.Write(Sources, []byte("a")))
			proxytest.Must(t, b.Write(Sources, []byte("b")))
			duplicate := start(t, "127.0.0.1:9090") // as in another network namespace
			wantAlert(t, duplicate, "in use")
			wantSources(t, duplicate, "")
			proxytest.Must(t, duplicate.Write(Sources, []byte("c")))
			a.Close()
			b.Close()
			wantSources(t, start(t, "[::1]:8080"), "b")
			wantSources(t, start(t, ":9090"), "a")
		})
	}
}

func TestUnwritableDirectoryIsRetried(t *testing.T) {
	withDirectory(t, "STATE_DIRECTORY", func(t *testing.T, dir string) {
		proxytest.Must(t, os.WriteFile(dir, nil, 0o600))
		s := start(t, ":9090")
		wantAlert(t, s, dir)
		wantSources(t, s, "")
		proxytest.Must(t, s.Write(Sources, []byte("a")))
		wantSources(t, s, "a")
		proxytest.Must(t, os.Remove(dir))
		<-time.After(2 * retryInterval)
		wantSources(t, At(filepath.Join(dir, "sources")), "a")
		if !s.IsSaving() {
			t.Errorf("alerts: %v", s.Alerts())
		}
	})
}

func TestLateDirectoryIsNotOverwritten(t *testing.T) {
	withDirectory(t, "STATE_DIRECTORY", func(t *testing.T, dir string) {
		proxytest.Must(t, os.WriteFile(dir, nil, 0o600))
		s, mounted := start(t, ":9090"), At(filepath.Join(dir, "sources"))
		proxytest.Must(t, os.Remove(dir))
		proxytest.Must(t, os.Mkdir(dir, 0o700))
		proxytest.Must(t, mounted.Write(Sources, []byte("old")))
		proxytest.Must(t, s.Write(Sources, []byte("new")))
		wantAlert(t, s, "weir upgrade")
		wantSources(t, mounted, "old")
	})
}
