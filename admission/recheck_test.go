package admission

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A fakeStopper is a proxy.Stopper that counts calls of End.
type fakeStopper struct{ ends atomic.Int64 }

func (s *fakeStopper) End() { s.ends.Add(1) }

// replaceFile replaces a file by renaming. Under synctest, size and mtime alone might not reveal the change.
func replaceFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(name+".new", name); err != nil {
		t.Fatal(err)
	}
}

// admitWithStopper admits v with a fakeStopper as its connection.
func admitWithStopper(t *testing.T, g *Gate, v *proxy.Viewer) (*fakeStopper, proxy.Ticket) {
	t.Helper()
	if err := g.Check(context.Background(), v); err != nil {
		t.Fatal(err)
	}
	s := &fakeStopper{}
	ticket, err := g.Admit(proxy.WithStopper(t.Context(), s), v)
	if err != nil {
		t.Fatal(err)
	}
	return s, ticket
}

// startGate runs g under synctest until stop is called.
func startGate(g *Gate) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go g.Run(ctx) //nolint:errcheck // Run always returns nil
	return func() { cancel(); synctest.Wait() }
}

// Viewers are disconnected within seconds after their address is added to the deny file. An invalid file changes
// nothing, and other viewers stay.
func TestDeniedViewersAreDisconnected(t *testing.T) {
	deny := filepath.Join(t.TempDir(), "deny")
	replaceFile(t, deny, "# nobody\n")
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.deny="+deny, "-admission.session-timeout=5m")
		defer startGate(g)()
		rtsp, session := admitWithStopper(t, g, proxytest.NewViewer("rtsp", "/cam", 1))
		movie, download := admitWithStopper(t, g, proxytest.NewViewer("http", "/movie.mp4", 1))
		other, _ := admitWithStopper(t, g, proxytest.NewViewer("rtsp", "/cam", 2))
		_, idle := admitWithStopper(t, g, proxytest.NewViewer("http", "/cam/index.m3u8", 1))
		idle.Close()
		f := func(when string, ended bool, viewers int) {
			t.Helper()
			if got := rtsp.ends.Load() > 0 && movie.ends.Load() > 0; got != ended || other.ends.Load() > 0 {
				t.Errorf("%s: ended %d, %d and another's %d times", when, rtsp.ends.Load(), movie.ends.Load(),
					other.ends.Load())
			}
			if n := g.slots.len(); n != viewers {
				t.Errorf("%s: %d viewers, want %d", when, n, viewers)
			}
		}
		time.Sleep(20 * time.Second)
		f("before", false, 4)
		replaceFile(t, deny, "10.0.0.1\n10.0.0.300\n")
		time.Sleep(20 * time.Second)
		f("with an invalid file", false, 4)
		replaceFile(t, deny, "10.0.0.1\n")
		time.Sleep(reload.PollInterval + recheckInterval)
		f("denied", true, 3)
		session.Close()
		download.Close()
		time.Sleep(recheckInterval)
		f("gone", true, 1)
	})
}

// Deleting a user disconnects its viewers. Changing its password does not.
func TestDeletedUsersAreDisconnected(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	replaceFile(t, file, userLine("ann", "a")+userLine("bob", "b"))
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.users="+file)
		defer startGate(g)()
		in := func(name, password string, n int) *fakeStopper {
			v := proxytest.NewViewer("rtsp", "/cam", n)
			v.Authorization = proxytest.BasicAuth(name, password)
			s, _ := admitWithStopper(t, g, v)
			return s
		}
		ann, bob := in("ann", "a", 1), in("bob", "b", 2)
		replaceFile(t, file, userLine("ann", "another"))
		time.Sleep(reload.PollInterval + recheckInterval)
		if ann.ends.Load() != 0 || bob.ends.Load() == 0 {
			t.Errorf("ann was ended %d times and bob %d, want only bob, who is deleted", ann.ends.Load(),
				bob.ends.Load())
		}
	})
}
