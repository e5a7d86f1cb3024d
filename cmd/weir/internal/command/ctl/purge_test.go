package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"weir/cache/purge"
	"weir/cmd/weir/internal/cli"
	"weir/proxy/proxytest"
)

// A fakeAdminAPI records purge requests, and reports three purged objects for each URL, prefix or tag.
type fakeAdminAPI struct {
	*httptest.Server
	requests []purge.Request
	token    string
}

func newFakeAdminAPI(t testing.TB, token string) *fakeAdminAPI {
	d := &fakeAdminAPI{token: token}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /api/v1/cache/purge", d.purge)
	d.Server = httptest.NewServer(mux)
	t.Cleanup(d.Close)
	return d
}

func (d *fakeAdminAPI) purge(w http.ResponseWriter, r *http.Request) {
	if d.token != "" && r.Header.Get("Authorization") != "Bearer "+d.token {
		http.Error(w, "The token is needed.", http.StatusUnauthorized)
		return
	}
	var o purge.Request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&o); err != nil || len(o.URLs) > 1000 {
		http.Error(w, fmt.Sprint("too many URLs, or ", err), http.StatusBadRequest)
		return
	}
	d.requests = append(d.requests, o)
	fmt.Fprintf(w, `{"purged":%d}`, 3*max(1, len(o.URLs)))
}

// runPurge runs weir purge and returns its output.
func runPurge(t testing.TB, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	err := PurgeCommand(t.Context(), cli.CommandInvocation{Args: args, Stdout: &out, Stderr: io.Discard})
	return out.String(), err
}

func TestPurgeCommand(t *testing.T) {
	f := func(args, request, want string) {
		t.Helper()
		d := newFakeAdminAPI(t, "")
		got, err := runPurge(t, append([]string{"-admin", d.URL}, strings.Fields(args)...)...)
		requests, _ := json.Marshal(d.requests)
		if err != nil || string(requests) != request || got != want {
			t.Errorf("%s: %q %v, ordered %s, want %q %s", args, got, err, requests, want, request)
		}
	}
	f("/live/a.ts http://cdn/b?c=1", `[{"urls":["/live/a.ts","http://cdn/b?c=1"]}]`, "6 objects purged\n")
	f("-prefix /live/", `[{"prefix":"/live/"}]`, "3 objects purged\n")
	f("-soft -tag title", `[{"tag":"title","soft":true}]`, "3 objects marked for revalidation\n")
}

// URLs are sent in batches that fit the admin API's limits.
func TestPurgeCommandBatches(t *testing.T) {
	f := func(n int, url string, calls int) {
		t.Helper()
		d := newFakeAdminAPI(t, "")
		args := []string{"-admin", d.Listener.Addr().String()}
		for i := range n {
			args = append(args, fmt.Sprintf("%s%d", url, i))
		}
		got, err := runPurge(t, args...)
		if err != nil || len(d.requests) != calls || got != fmt.Sprintf("%d objects purged\n", 3*n) {
			t.Errorf("%d URLs: %d calls, %q %v, want %d", n, len(d.requests), got, err, calls)
		}
	}
	f(1, "/a", 1)
	f(1000, "/a", 1)
	f(2500, "/a", 3)
	f(100, "/a?"+strings.Repeat("&", 1000), 5)
}

func TestPurgeCommandEnvironment(t *testing.T) {
	d := newFakeAdminAPI(t, "secret")
	t.Setenv("WEIR_ADMIN", d.URL)
	t.Setenv("WEIR_ADMIN_TOKEN", "secret")
	if got, err := runPurge(t, "/a"); err != nil || got != "3 objects purged\n" {
		t.Errorf("%q %v", got, err)
	}
}

// The command can read the edge's configuration file, which has keys that it does not know.
func TestPurgeCommandFile(t *testing.T) {
	d := newFakeAdminAPI(t, "secret")
	file := filepath.Join(t.TempDir(), "weir.yaml")
	proxytest.Must(t, os.WriteFile(file, []byte("admin: "+d.URL+"\nadmin.token: secret\nsplitter.linger: 3s\n"), 0o600))
	if got, err := runPurge(t, "-config", file, "/a"); err != nil || got != "3 objects purged\n" {
		t.Errorf("%q %v", got, err)
	}
}

func TestPurgeCommandErrors(t *testing.T) {
	f := func(want string, usage bool, args ...string) {
		t.Helper()
		got, err := runPurge(t, args...)
		if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, cli.ErrUsage) != usage || got != "" {
			t.Errorf("%q: %q %v, want %s (usage error: %v)", args, got, err, want, usage)
		}
	}
	guarded, none := newFakeAdminAPI(t, "secret"), httptest.NewServer(http.NotFoundHandler())
	defer none.Close()
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "<html>")
	}))
	defer other.Close()
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, `"x" is neither`, http.StatusBadRequest)
	}))
	defer refusing.Close()
	moved := httptest.NewServer(http.RedirectHandler(guarded.URL, http.StatusTemporaryRedirect))
	defer moved.Close()
	f("is weir running, and is -admin right?", false, "-admin", proxytest.ClosedAddr(t), "/a")
	f("a token is required: set WEIR_ADMIN_TOKEN", false, "-admin", guarded.URL, "/a")
	f("the token is wrong", false, "-admin", guarded.URL, "-admin.token", "wrong", "/a")
	f("has no cache", false, "-admin", none.URL, "/a")
	f("unexpected response", false, "-admin", other.URL, "/a")
	f(`status 400: "x" is neither`, false, "-admin", refusing.URL, "x")
	f("status 307", false, "-admin", moved.URL, "-admin.token", "secret", "/a")
	f("specify exactly one of", true)
	f("specify exactly one of", true, "-tag", "a", "/b")
	f("-soft must come before", true, "/a", "-soft")
	f("neither host:port nor", true, "-admin", "ftp://x", "/a")
	f("not-a-flag", true, "-not-a-flag")
	if len(guarded.requests) > 0 {
		t.Errorf("without its token, the node was ordered %v", guarded.requests)
	}
}

func TestPurgeCommandStopsOnSignal(t *testing.T) {
	signals := make(chan os.Signal, 1)
	silent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body) //nolint:errcheck // the server detects a disconnect only after the body is read
		signals <- syscall.SIGINT
		<-r.Context().Done()
	}))
	defer silent.Close()
	var out bytes.Buffer
	err := PurgeCommand(context.Background(), cli.CommandInvocation{
		Args: []string{"-admin", silent.URL, "-prefix", "/"}, Signals: signals, Stdout: &out, Stderr: &out,
	})
	if !errors.Is(err, cli.ErrInterrupted) {
		t.Errorf("%v, want %v", err, cli.ErrInterrupted)
	}
}
