// Package harness provides helpers for the end-to-end tests. It builds the weir binary, and runs edges, origins, real
// players and virtual networks made of network namespaces. Only tests import it.
package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/lockedfile"
	"github.com/rogpeppe/go-internal/testscript"

	"weir/proxy/proxytest"
)

// Main is the TestMain of every end-to-end package. It makes the test binary available as the command "origin".
func Main(m *testing.M) {
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE")) //nolint:errcheck // or each exit takes a second
	testscript.Main(m, map[string]func(){"origin": OriginMain})
}

// moduleRoot returns the directory that holds go.mod.
var moduleRoot = sync.OnceValue(func() string {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
})

// RepoPath returns the absolute path of a file in the repository.
func RepoPath(name string) string {
	path := filepath.Join(moduleRoot(), filepath.FromSlash(name))
	os.Stat(path) //nolint:errcheck // makes the test cache depend on the file, even if only a subprocess reads it
	return path
}

// Script returns the path of a Python script in the harness's testdata.
func Script(name string) string { return RepoPath("cmd/weir/internal/harness/testdata/" + name) }

var (
	plainBinary = sync.OnceValues(func() (string, error) { return buildBinary(false) })
	raceBinary  = sync.OnceValues(func() (string, error) { return buildBinary(true) })
)

// Binary returns the path of the weir binary. The binary is built with the race detector if the test is.
func Binary(t testing.TB) string {
	t.Helper()
	info, ok := debug.ReadBuildInfo()
	if !ok || !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return ReleaseBinary(t)
	}
	path, err := raceBinary()
	proxytest.Must(t, err)
	return path
}

// ReleaseBinary returns the path of the weir binary without the race detector.
func ReleaseBinary(t testing.TB) string {
	t.Helper()
	path, err := plainBinary()
	proxytest.Must(t, err)
	return path
}

// buildBinary builds the weir binary in build/test. All test packages share that binary, so only the first has to link
// it; for the others, go build finds it up to date. It inherits GOFLAGS, and thus reuses the packages of the test.
func buildBinary(race bool) (string, error) {
	path := filepath.Join(moduleRoot(), "build", "test", "weir")
	if race {
		path = filepath.Join(moduleRoot(), "build", "test", "race", "weir")
	}
	unlock, err := lockBuild(path)
	if err != nil {
		return "", err
	}
	defer unlock()
	cmd := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-w", fmt.Sprint("-race=", race),
		"-o", path, "./cmd/weir")
	cmd.Dir = moduleRoot()
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build weir: %w\n%s", err, out)
	}
	return path, trackSources()
}

// lockBuild keeps other tests, in any process, from building the binary at path.
func lockBuild(path string) (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	return lockedfile.MutexAt(path + ".lock").Lock()
}

// trackSources makes Go's test cache depend on the binary's sources. The cache sees only the files that the test
// process itself touches, and would otherwise report a stale pass after a change in a package that only weir imports.
func trackSources() error {
	const format = `{{if and .Module .Module.Main}}{{println .Dir}}` +
		`{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	out, err := exec.Command("go", "list", "-deps", "-f", format, "weir/cmd/weir").Output()
	if err != nil {
		return fmt.Errorf("list weir's sources: %w", err)
	}
	RepoPath("go.mod")
	for line := range strings.Lines(string(out)) {
		// Opening a directory records the size and modification time of each of its files.
		if f, err := os.Open(strings.TrimSpace(line)); err == nil {
			f.Close()
		}
	}
	return nil
}
