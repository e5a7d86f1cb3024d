//go:build e2e

package node

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Before the API confirms a change, the edge has flushed the file and its directory.
func TestConfirmedChangesAreFlushed(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "strace", "strace")
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "media") //nolint:errcheck // the edge would report it
	})
	dir, host := t.TempDir(), proxytest.Host()
	viewers, admin := host+":8080", host+harness.AdminPort
	trace := filepath.Join(dir, "trace")
	cmd := exec.Command("strace", "-f", "-y", "-o", trace, "-e", "trace=/^(fsync|rename|unlink)", harness.Binary(t),
		"-mode", "cache", "-origin", origin.URL, "-rtsp", "", "-http", viewers, "-admin", admin,
		"-cache.dir", dir+"/cache", "-cache.disk", "100MiB")
	cmd.Env = append(os.Environ(), "STATE_DIRECTORY="+dir+"/state")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	proxytest.Start(t, cmd)
	t.Cleanup(func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }) //nolint:errcheck // the edge outlives strace
	proxytest.WaitFor(t, "the edge", func() bool {
		isReady, _ := harness.ResponseContains("http://"+admin+"/readyz", "200", "")
		return isReady
	})

	seen := 0
	change := func(method, target, body string, calls ...string) {
		t.Helper()
		harness.AdminClient{T: t, Host: host}.Do(method, target, body)
		text, err := os.ReadFile(trace)
		proxytest.Must(t, err)
		if !regexp.MustCompile("(?s)" + strings.Join(calls, ".*")).Match(text[seen:]) {
			t.Errorf("%s %s: want the calls %q in\n%s", method, target, calls, text[seen:])
		}
		seen = len(text)
	}
	const sync = `fsync\(\d+<[^>]*`
	change("PUT", "/bans/192.0.2.7", "", sync+`\.tmp\d+>`, `rename\S* .*\.bans"`, sync+`/state>`)
	change("DELETE", "/bans/192.0.2.7", "", `\.bans"`, sync+`/state>`)
	exchange(t, 200, "GET", "http://"+viewers+"/a.ts", "")
	proxytest.WaitFor(t, "the cache file", func() bool {
		files, _ := filepath.Glob(dir + "/cache/*/*.0")
		return len(files) > 0
	})
	change("POST", "/cache/purge", `{"url": "/a.ts"}`, `unlink\S* .*\.0"`, sync+`/cache/..>`)
	change("POST", "/cache/purge", `{"prefix": "/films/"}`, sync+`\.tmp>`, `rename`, sync+`/cache>`)
}
