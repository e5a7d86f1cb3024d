//go:build e2e

package node

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// buildPebble builds the ACME test CA and its DNS server, and returns their directory.
var buildPebble = sync.OnceValues(func() (string, error) {
	dir := harness.RepoPath("build/pebble")
	cmd := exec.Command("go", "build", "-modfile=deploy/pebble.mod", "-ldflags=-w", "-o", dir+"/",
		"github.com/letsencrypt/pebble/v2/cmd/pebble", "github.com/letsencrypt/pebble/v2/cmd/pebble-challtestsrv")
	cmd.Dir = harness.RepoPath(".")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build Pebble: %w\n%s", err, out)
	}
	return dir, nil
})

// The programs that the end-to-end tests start can be built. make runs this first and alone, so that no player runs
// beside a compiler.
func TestProgramsBuild(t *testing.T) {
	_, err := buildPebble()
	proxytest.Must(t, err)
	wantVersion := func(t *testing.T, binary string) {
		out, err := exec.Command(binary, "-version").CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), "weir ") {
			t.Errorf("%s -version: %v\n%s", binary, err, out)
		}
	}
	wantVersion(t, harness.Binary(t))
	harness.ForEachRelease(t, wantVersion)
}
