package browser

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// chromium is Chromium without a window: it begins with a quarter of the work.
const chromium = "chromium-headless-shell"

// needBrowser skips a test where Chromium or the players of pages are missing. In
// CI a missing Chromium is a failure; the players come from npm, which there need
// not be. More of them are what only some tests need.
func needBrowser(t testing.TB, more ...string) {
	t.Helper()
	proxytest.Need(t, chromium, chromium)
	for _, name := range append(more, "hls.min.js", "dash.all.min.js") {
		if _, err := os.Stat(filepath.Join(playerDir, name)); err != nil {
			t.Skip(name + " is not in build/players (make deps fetches it with npm)")
		}
	}
}

// browse shows a page in Chromium until the test ends, and returns where that keeps its files.
func startChromium(t testing.TB, url string, flags ...string) (profile string) {
	t.Helper()
	profile, err := os.MkdirTemp("", "weir-chromium-") // t.TempDir would not wait for it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// Its helpers may still write for a moment.
		proxytest.WaitFor(t, "remove "+profile, func() bool { return os.RemoveAll(profile) == nil })
	})
	args := []string{"--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--mute-audio",
		"--autoplay-policy=no-user-gesture-required", "--window-size=1024,700", "--user-data-dir=" + profile}
	if os.Getuid() == 0 {
		args = append(args, "--no-sandbox") // root has none
	}
	spawnProgram(t, profile, chromium, append(append(args, flags...), url)...)
	return profile
}

// spawnProgram runs a program in a folder until the test ends, and ends it and
// what it has started after ten minutes in any case.
func spawnProgram(t testing.TB, dir, program string, args ...string) {
	t.Helper()
	bound := strconv.Itoa(int((10 * time.Minute).Seconds()))
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, "timeout", append([]string{"--kill-after=5", bound, program}, args...)...)
	cmd.Dir = dir
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // handed on to all
	cmd.WaitDelay = proxytest.Timeout
	said, err := os.Create(filepath.Join(t.TempDir(), "said"))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = said, said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		cmd.Wait() //nolint:errcheck // it was killed
		said.Close()
		if b, err := os.ReadFile(said.Name()); err == nil && t.Failed() {
			t.Logf("%s said: %s", program, harness.Tail(string(b)))
		}
	})
}
