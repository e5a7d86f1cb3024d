package edge

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

// newTestReloader builds an edge from a configuration file, without starting it. write replaces the file.
func newTestReloader(t testing.TB, text string) (r *configReloader, write func(string)) {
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
	n, err := New(c, zap.NewNop(), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	return n.reloader, write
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
	cameras.WriteString("splitter.source:\n")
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
	r, write := newTestReloader(t, "splitter.source: /a=rtsp://10.0.0.1/a")
	for _, c := range []struct{ text, changed string }{
		{"source: /a=rtsp://10.0.0.1/a", ""},
		{"source: /a=rtsp://10.0.0.1/a\nsplitter.source: /b=rtsp://10.0.0.1/b", "splitter.source"},
	} {
		write(c.text)
		if got, err := r.reload(); err != nil ||
			strings.Join(slices.Concat(got.Changed, got.Restart), " ") != c.changed {
			t.Errorf("%q: %+v, %v; want a change of %q", c.text, got, err, c.changed)
		}
	}
}
