package state

import (
	"encoding/json"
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
	t.Helper()
	s, err := OpenDefault(addrs[0], addrs[1:], nil, zap.NewNop())
	proxytest.Must(t, err)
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
			wantRemedy(t, duplicate.Write(Sources, []byte("c")))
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
		wantRemedy(t, s.Write(Sources, []byte("a")))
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
		wantRemedy(t, s.Write(Sources, []byte("new")))
		wantAlert(t, s, "weir upgrade")
		wantSources(t, mounted, "old")
	})
}

func wantRemedy(t *testing.T, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "-source-file") {
		t.Errorf("got %v, want an error that names -source-file", err)
	}
}

func wantUndecided(t *testing.T, admin string, viewers ...string) {
	t.Helper()
	_, err := OpenDefault(admin, viewers, nil, zap.NewNop())
	wantRemedy(t, err)
}

// runOnce starts an edge, checks and replaces its sources, and stops it.
func runOnce(t *testing.T, want, next string, addrs ...string) {
	t.Helper()
	s := start(t, addrs...)
	wantSources(t, s, want)
	proxytest.Must(t, s.Write(Sources, []byte(next)))
	s.Close()
}

func TestStateFollowsAChangeOfAdmin(t *testing.T) {
	for _, variable := range []string{"XDG_STATE_HOME", "STATE_DIRECTORY"} {
		withDirectory(t, variable, func(t *testing.T, _ string) {
			a := start(t, ":9090", ":80", ":554")
			proxytest.Must(t, a.Write(Sources, []byte("a")))
			runOnce(t, "", "b", ":9091", ":81", ":555")
			wantUndecided(t, ":9092", ":80", ":554") // a is still draining
			a.Close()
			runOnce(t, "a", "a", ":9092", ":80", ":554")
			runOnce(t, "b", "b", ":9090", ":81", ":555")
			wantUndecided(t, ":9090", ":80", ":554") // the two have swapped a port
			wantUndecided(t, ":9093", ":80", ":556")
			runOnce(t, "a", "a", ":9092", ":82", ":556")
		})
	}
}

// An upgrade that changes -admin leaves a directory with the same listeners behind.
func TestLastDirectoryOfAnEdgeIsAdopted(t *testing.T) {
	withDirectory(t, "XDG_STATE_HOME", func(t *testing.T, dir string) {
		runOnce(t, "", "earlier", ":9090", ":80")
		earlier := filepath.Join(dir, "weir", "edge-9090")
		proxytest.Must(t, os.CopyFS(filepath.Join(dir, "copy"), os.DirFS(earlier)))
		runOnce(t, "earlier", "later", ":9091", ":80")
		proxytest.Must(t, os.Rename(filepath.Join(dir, "copy"), earlier))
		proxytest.Must(t, os.Chtimes(filepath.Join(earlier, sourcesName+string(listenersFile)), time.Time{}, time.Unix(1, 0)))
		runOnce(t, "later", "later", ":9092", ":80")
	})
}

func TestNewEdgeBesideAStoppedOne(t *testing.T) {
	withDirectory(t, "XDG_STATE_HOME", func(t *testing.T, _ string) {
		runOnce(t, "", "a", ":9090", ":80")
		runOnce(t, "", "b", ":9091", ":81")
	})
	withDirectory(t, "STATE_DIRECTORY", func(t *testing.T, _ string) {
		runOnce(t, "", "a", ":9090", ":80")
		wantUndecided(t, ":9091", ":81")
	})
}

func TestDirectoryWithoutListeners(t *testing.T) {
	withDirectory(t, "XDG_STATE_HOME", func(t *testing.T, dir string) {
		for _, id := range []string{"edge-9090", "edge-9091"} {
			s := At(filepath.Join(dir, "weir", id, "sources"))
			proxytest.Must(t, os.MkdirAll(filepath.Dir(s.path), 0o700))
			proxytest.Must(t, s.Write(ownerFile, []byte(id)))
			proxytest.Must(t, s.Write(Sources, []byte(id)))
		}
		wantUndecided(t, ":9092", ":80")
		runOnce(t, "edge-9090", "a", ":9090", ":80")
		runOnce(t, "a", "a", ":9092", ":80")
		runOnce(t, "edge-9091", "b", ":9091", ":81")
	})
}

func TestInterruptedExtendKeepsTheOtherMembers(t *testing.T) {
	s := At(filepath.Join(t.TempDir(), "sources"))
	const before = "{\n  \"a\": \"1\",\n  \"b\": \"2\"\n}"
	proxytest.Must(t, s.Write(Bans, []byte(before)))
	if !s.Extend(Bans, []byte("{\n  \"c\": \"3\"\n}")) {
		t.Fatal("not extended")
	}
	after, err := os.ReadFile(s.name(Bans))
	proxytest.Must(t, err)
	if !json.Valid(after) {
		t.Errorf("invalid JSON: %s", after)
	}
	for size := len(before); size <= len(after); size++ {
		proxytest.Must(t, os.WriteFile(s.name(Bans), after[:size], 0o600))
		var got map[string]string
		_, err := s.Read(Bans, func(b []byte) error { return json.Unmarshal(b, &got) })
		if err != nil || got["a"]+got["b"] != "12" || (got["c"] == "3") != (size == len(after)) {
			t.Errorf("%q: %v, %v", after[:size], got, err)
		}
	}
}
