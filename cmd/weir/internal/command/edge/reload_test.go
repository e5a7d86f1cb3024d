//go:build e2e

package edge

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/state"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// newTestReloader builds an edge from a configuration file, without starting it. write replaces the file.
func newTestReloader(t testing.TB, text string) (r *configReloader, write func(string)) {
	t.Helper()
	n, write := newReloadableNode(t, text)
	return n.reloader, write
}

// newReloadableNode is like newTestReloader, but returns the whole edge.
func newReloadableNode(t testing.TB, text string) (n *Node, write func(string)) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "weir.yaml")
	write = func(text string) { proxytest.Must(t, os.WriteFile(file, []byte(text), 0o600)) }
	write(text)
	read := func() (*Config, error) {
		c := NewConfig("weir")
		return c, c.Parse([]string{
			"-config", file, "-rtsp", "127.0.0.1:0", "-http", "", "-admin", "127.0.0.1:0", "-splitter.udp", "",
		})
	}
	c, err := read()
	proxytest.Must(t, err)
	c.reread = read
	n, err = New(c, zap.NewNop(), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	return n, write
}

func TestFailedReloadIsAnAlert(t *testing.T) {
	n, write := newReloadableNode(t, "")
	f := func(text string, isInvalid bool) {
		t.Helper()
		write(text)
		_, err := n.reloader.reload()
		w := httptest.NewRecorder()
		n.api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/alerts", nil))
		got := w.Body.String()
		if w.Code != http.StatusOK || (err != nil) != isInvalid || strings.Contains(got, "reload failed") != isInvalid ||
			strings.Contains(got, "admision") != isInvalid {
			t.Errorf("%q: %v; the alerts are %s", text, err, got)
		}
	}
	f("admision.max-viewers: 5", true)
	f("admission.max-viewers: 5", false)
}

// A reload detects a changed password in a URL. A log level set through the admin API stays until the file's level
// changes.
func TestReloadAppliesOnlyChanges(t *testing.T) {
	r, write := newTestReloader(t, "origin: rtsp://me:a@10.0.0.1")
	f := func(text string, want ...string) {
		t.Helper()
		write(text)
		done, err := r.reload()
		if err != nil || !slices.Equal(done.Changed, want) || len(done.Restart) > 0 {
			t.Errorf("%q: %+v, %v, want %q", text, done, err, want)
		}
	}
	f("origin: rtsp://me:a@10.0.0.1")
	r.level.SetLevel(zap.DebugLevel)
	f("origin: rtsp://me:b@10.0.0.1", "origin")
	if r.level.Level() != zap.DebugLevel {
		t.Error("the reload reset the log level")
	}
	f("origin: rtsp://me:b@10.0.0.1\nlog.level: warn\ncache.prefetch: 3", "cache.prefetch", "log.level")
	if r.level.Level() != zap.WarnLevel {
		t.Errorf("the log's level is %v", r.level.Level())
	}
	f("", "cache.prefetch", "log.level", "origin")
}

func TestReloadComparesTheTextsOfAFuncFlag(t *testing.T) {
	read := func(text string) *Config {
		c := NewCustomConfig("weir", cli.Modes{"own": func(fs *flag.FlagSet) proxy.ModeBuilder {
			fs.Func("own.name", "", func(string) error { return nil })
			return nil
		}})
		proxytest.Must(t, c.Parse([]string{"-config", proxytest.File(t, "weir.yaml", []byte(text))}))
		return c
	}
	f := func(before, after string, want ...string) {
		t.Helper()
		r := &configReloader{effective: map[string]effectiveFlag{}}
		r.recordEffective(read(before), reloadResult{})
		_, restart := r.compare(read(after))
		if got := slices.DeleteFunc(restart, func(name string) bool { return name == "config" }); !slices.Equal(got, want) {
			t.Errorf("from %q to %q: %q need a restart", before, after, got)
		}
	}
	f("", "")
	f("own.name: a", "\nown:\n  name: a")
	f("own.name: a", "own.name: b", "own.name")
	f("own.name: a", "", "own.name")
}

// A reload detects a change in every flag, even in a part that the flag's String method hides, such as a password.
func TestReloadDetectsHiddenChanges(t *testing.T) {
	NewConfig("weir").Flags.VisitAll(func(f *flag.Flag) {
		before, next := NewConfig("weir"), NewConfig("weir")
		if before.Flags.Set(f.Name, "/a=http://me:one@10.0.0.1/a") != nil ||
			next.Flags.Set(f.Name, "/a=http://me:two@10.0.0.1/a") != nil {
			return // the flag takes no URL
		}
		r := &configReloader{effective: map[string]effectiveFlag{}}
		r.recordEffective(before, reloadResult{})
		changed, restart := r.compare(next)
		if got := slices.Concat(changed, restart); !slices.Equal(got, []string{f.Name}) {
			t.Errorf("-%s changed, but the reload reports %q", f.Name, got)
		}
	})
}

func BenchmarkReload(b *testing.B) {
	var cameras strings.Builder
	cameras.WriteString("source:\n")
	for i := range 1000 {
		fmt.Fprintf(&cameras, "- /cam/%d=rtsp://me:secret@10.0.%d.%d/stream\n", i, i/250, i%250+1)
	}
	r, write := newTestReloader(b, "")
	b.Run("sources=1000", func(b *testing.B) {
		for n := 0; b.Loop(); n++ {
			write([]string{cameras.String(), ""}[n%2])
			_, err := r.reload()
			proxytest.Must(b, err)
		}
	})
}

func TestReloadTreatsAliasAsSameFlag(t *testing.T) {
	r, write := newTestReloader(t, "source: /a=rtsp://10.0.0.1/a")
	for _, c := range []struct{ text, changed string }{
		{"source: /a=rtsp://10.0.0.1/a", ""},
		{"source: /a=rtsp://10.0.0.1/a\nsource: /b=rtsp://10.0.0.1/b", "source"},
	} {
		write(c.text)
		if got, err := r.reload(); err != nil ||
			strings.Join(slices.Concat(got.Changed, got.Restart), " ") != c.changed {
			t.Errorf("%q: %+v, %v; want a change of %q", c.text, got, err, c.changed)
		}
	}
}

// A reload reads referenced files again, and no secret reaches the effective configuration or the sources file.
func TestReloadWithReferences(t *testing.T) {
	secret, stored := proxytest.File(t, "secret", []byte("hush1\n")), filepath.Join(t.TempDir(), "sources")
	t.Setenv("KEY", "hush")
	const released = "/old=rtsp://10.0.0.3/${KEY}#always,max=2\n"
	proxytest.Must(t, os.WriteFile(stored, []byte(state.TextHeader+released), 0o600))
	text := `
expand: true
source-file: ` + stored + `
admission.realm: ${KEY}
vod:
  /v: http://10.0.0.1/${KEY}/v.mp4
source:
  /front door:
    url: rtsp://u:${file:` + secret + `}@10.0.0.1
    backups:
      - http://10.0.0.2/?key=${KEY}
`
	r, write := newTestReloader(t, text)
	f := func(target string, changed ...string) {
		t.Helper()
		done, err := r.reload()
		if got := r.origins.SourceTarget("/front door"); err != nil || len(done.Restart) > 0 ||
			!slices.Equal(done.Changed, changed) || !strings.Contains(got, target) {
			t.Errorf("%+v, %v, %s; want %q changed, and %s", done, err, got, changed, target)
		}
	}
	f("u:hush1@")
	proxytest.Must(t, os.WriteFile(secret, []byte("hush2"), 0o600))
	f("u:hush2@", "source")
	write(text + "      - udp://@239.1.1.1:5004\n    name: Door")
	if f("name=Door", "source"); len(r.origins.SourceOrigins("/front door")) != 3 {
		t.Errorf("origins %+v", r.origins.SourceOrigins("/front door"))
	}
	proxytest.Must(t, r.changeSource("/new", "rtsp://10.0.0.4/${KEY}", false))
	file, err := os.ReadFile(stored)
	if proxytest.Must(t, err); !strings.HasSuffix(string(file), released) {
		t.Errorf("the sources file has lost a line:\n%s", file)
	}
	shown := fmt.Sprint(r.settings(), r.origins.Status(), string(file),
		r.origins.SourceTarget("/old"), r.origins.SourceTarget("/new"))
	if i := strings.Index(shown, "hush"); i >= 0 {
		t.Errorf("a secret is shown: %s", shown[max(0, i-60):i+4])
	}
}

func TestWatchReloadsChangedFiles(t *testing.T) {
	// The kubelet updates a Secret or a ConfigMap by replacing the link to its directory.
	data := filepath.Join(t.TempDir(), "..data")
	mount := func(password string) {
		proxytest.Must(t, os.Symlink(filepath.Dir(proxytest.File(t, "password", []byte(password))), data+"_tmp"))
		proxytest.Must(t, os.Rename(data+"_tmp", data))
	}
	mount("one")
	text := "config.watch: true\nsource:\n  /a: rtsp://u:${file:" + data + "/password}@10.0.0.1/"
	r, write := newTestReloader(t, text+"a")
	core, logs := observer.New(zap.InfoLevel)
	r.log = zap.New(core)
	synctest.Test(t, func(t *testing.T) {
		f := func(wait time.Duration, target string, attempts int) {
			t.Helper()
			time.Sleep(wait)
			synctest.Wait()
			if got := r.origins.SourceTarget("/a"); got != "rtsp://u:"+target || logs.Len() != attempts {
				t.Errorf("%s after %d reloads, want %s after %d", got, logs.Len(), target, attempts)
			}
		}
		write(text + "b") // before the watch begins
		defer cli.Spawn(t.Context(), r.watch)()
		f(2*watchInterval, "one@10.0.0.1/b", 1)
		mount("two")
		f(2*watchInterval, "two@10.0.0.1/b", 2)
		write("") // truncated, and about to be written
		f(watchInterval, "two@10.0.0.1/b", 2)
		write("no-such-flag: 1")
		f(time.Minute, "two@10.0.0.1/b", 3)
		write(text + "c")
		f(time.Minute, "two@10.0.0.1/c", 4)
	})
}

func TestNodeIsReadyBeforeItsFirstSource(t *testing.T) {
	for text, want := range map[string]bool{"": false, "source-file: " + filepath.Join(t.TempDir(), "sources"): true} {
		if r, _ := newTestReloader(t, text); (r.origins.Usable() == nil) != want {
			t.Errorf("%q: Usable = %v", text, r.origins.Usable())
		}
	}
}

func TestReloadAcceptsAMissingFolder(t *testing.T) {
	r, _ := newTestReloader(t, "vod: /vod=file://"+filepath.Join(t.TempDir(), "nas"))
	if done, err := r.reload(); err != nil {
		t.Errorf("%v: %q", err, done.Mistakes)
	}
}
