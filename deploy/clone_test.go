//go:build e2e

package deploy

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// go install works in a fresh clone, and the binary reports its commit.
func TestCloneInstalls(t *testing.T) {
	needInstallFlag(t)
	t.Parallel()
	proxytest.Need(t, "git", "git")
	if _, err := os.Stat("../.git"); err != nil {
		proxytest.Missing(t, "a Git checkout", "")
	}
	proxytest.Must(t, build())
	dir := t.TempDir()
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.Command(name, args...)
		// -trimpath reuses the build cache across directories
		cmd.Env = append(os.Environ(), "GOBIN="+dir,
			"GOFLAGS="+cmp.Or(os.Getenv("GOFLAGS"), "-trimpath")+" -buildvcs=auto")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
		}
		return strings.TrimSpace(string(out))
	}
	checkout, clone := run("git", "rev-parse", "--show-toplevel"), filepath.Join(dir, "clone")
	run("git", "clone", "--quiet", "file://"+checkout, clone)
	run("go", "-C", clone, "install", fmt.Sprintf("-race=%v", isRace), "-ldflags=-w", "./cmd/weir")
	commit := run("git", "-C", clone, "rev-parse", "HEAD")
	output := strings.Fields(run(filepath.Join(dir, "weir"), "-version"))
	if len(output) < 3 || !strings.Contains(output[1], commit[:12]) && !strings.HasPrefix(output[1], "v") ||
		output[2] != commit {
		t.Errorf("weir -version printed %q, want the version and %s", output, commit)
	}
}
