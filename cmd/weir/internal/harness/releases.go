package harness

import (
	"archive/zip"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"weir/proxy/proxytest"
)

// Releases returns the commits in deploy/releases.txt, starting with release 1.
func Releases(t testing.TB) []string {
	list, err := os.ReadFile(filepath.Join(moduleRoot(), "deploy", "releases.txt"))
	proxytest.Must(t, err)
	return regexp.MustCompile(`[0-9a-f]{7,}`).FindAllString(string(list), -1)
}

// allReleases is set by make test-releases. Building the earlier releases takes as long as building the last.
var allReleases = flag.Bool("releases", false, "test with every release, not only with the last")

// WithLastRelease is like ForEachRelease, for a mixed cluster or an upgrade.
func WithLastRelease(t *testing.T, test func(t *testing.T, older string)) {
	ForEachReleaseSince(t, len(Releases(t)), test)
}

// ForEachRelease runs test as a parallel subtest with the binary of each release. Their stored files must open.
func ForEachRelease(t *testing.T, test func(t *testing.T, older string)) {
	ForEachReleaseSince(t, 1, test)
}

// ForEachReleaseSince is like ForEachRelease, for what the releases before first lack.
func ForEachReleaseSince(t *testing.T, first int, test func(t *testing.T, older string)) {
	t.Parallel()
	for release := first; release <= len(Releases(t)); release++ {
		t.Run(fmt.Sprint("release", release), func(t *testing.T) {
			t.Parallel()
			test(t, NeedRelease(t, release))
		})
	}
}

// NeedRelease returns the binary of a release. It skips the test unless that is the last one or -releases is set.
func NeedRelease(t testing.TB, release int) string {
	t.Helper()
	commits := Releases(t)
	if !*allReleases && release != len(commits) {
		t.Skip("make test-releases runs this")
	}
	return OlderBinary(t, commits[release-1])
}

// OlderBinary returns the path of the weir binary of a released commit. It is built once and kept in build/.
func OlderBinary(t testing.TB, commit string) string {
	t.Helper()
	return buildCommit(t, commit, "weir-"+commit, "-N -l -dwarf=false") // compiles faster, runs slower
}

// OptimizedOlderBinary is like OlderBinary, but compiles with the optimizations of a release, as a benchmark needs.
func OptimizedOlderBinary(t testing.TB, commit string) string {
	t.Helper()
	return buildCommit(t, commit, "weir-"+commit+"-optimized", "-dwarf=false")
}

// buildCommit builds a commit with the given compiler flags as build/name, unless that exists, and returns its path.
func buildCommit(t testing.TB, commit, name, gcflags string) string {
	t.Helper()
	root := moduleRoot()
	program := filepath.Join(root, "build", name)
	unlock, err := lockBuild(program)
	proxytest.Must(t, err)
	defer unlock()
	if _, err := os.Stat(program); err == nil {
		return program
	}
	run := func(dir, name string, args ...string) error {
		cmd := exec.Command(name, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Logf("%s: %s", cmd, out)
		}
		return err
	}
	if run(root, "git", "cat-file", "-e", commit+"^{commit}") != nil {
		proxytest.Missing(t, "commit "+commit+"; run git fetch --unshallow", "")
	}
	dir := t.TempDir()
	file, source, made := filepath.Join(dir, "source.zip"), filepath.Join(dir, "source"), filepath.Join(dir, "weir")
	proxytest.Must(t, run(root, "git", "archive", "--format=zip", "-o", file, commit))
	archive, err := zip.OpenReader(file)
	proxytest.Must(t, err)
	defer archive.Close()
	proxytest.Must(t, os.CopyFS(source, archive))
	// Build the old release with -trimpath and today's golang.org/x modules. Most libraries depend on those modules, so
	// this lets the build reuse Go's build cache.
	modules, err := os.ReadFile(filepath.Join(root, "go.mod"))
	proxytest.Must(t, err)
	edit := []string{"mod", "edit"}
	for _, m := range regexp.MustCompile(`\t(golang\.org/x/\S+) (v\S+)`).FindAllSubmatch(modules, -1) {
		edit = append(edit, fmt.Sprintf("-require=%s@%s", m[1], m[2]))
	}
	proxytest.Must(t, run(source, "go", edit...))
	proxytest.Must(t, run(root, "sh", "-c", `cat go.sum deploy/lint/go.sum >>"$0"`, filepath.Join(source, "go.sum")))
	flags := "-gcflags=weir/...=" + gcflags
	if run(source, "go", "build", flags, "-trimpath", "-buildvcs=false", "-mod=mod", "-o", made, "./cmd/weir") != nil {
		proxytest.Missing(t, "the modules to build commit "+commit, "")
	}
	proxytest.Must(t, os.MkdirAll(filepath.Dir(program), 0o755))
	proxytest.Must(t, install(made, program))
	return program
}

// install copies a binary atomically, so that an interrupted test leaves no partial file.
func install(made, program string) error {
	b, err := os.ReadFile(made)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(program), "new")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // fails after a successful rename
	if _, err = f.Write(b); err == nil {
		err = f.Chmod(0o755)
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), program)
}
