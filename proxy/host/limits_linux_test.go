package host

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"weir/proxy/cgroup"
	"weir/proxy/proxytest"
)

// The lowest limit in the cgroup hierarchy applies, with cgroup v1 and v2.
func TestGroupLimit(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"two/memory.max": "9000\n", "two/a/memory.max": "max\n", "two/a/b/memory.max": "7000\n",
		"two/c/memory.max": "10000\n", "two/d/memory.high": "6000\n",
		"one/memory.limit_in_bytes": "9223372036854771712\n", "one/a/memory.limit_in_bytes": "5000\n",
	} {
		name = filepath.Join(root, name)
		proxytest.Must(t, os.MkdirAll(filepath.Dir(name), 0o700))
		proxytest.Must(t, os.WriteFile(name, []byte(text), 0o600))
	}
	f := func(v1 bool, mount, path string, want int64) {
		t.Helper()
		if got := groupLimit(cgroup.Group{V1: v1, Root: filepath.Join(root, mount), Path: path}); got != want {
			t.Errorf("%s%s: limit of %d, want %d", mount, path, got, want)
		}
	}
	f(false, "two", "/a/b", 7000)
	f(false, "two", "/a", 9000)
	f(false, "two", "/c", 9000)
	f(false, "two", "/d", 6000)
	f(false, "two", "/gone", 9000)
	f(true, "one", "/a/b", 5000)
	f(true, "one", "/", 9223372036854771712)
	f(false, "two", "", math.MaxInt64) // no cgroup
}
