//go:build e2e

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

// chromium is the headless build, which starts with a quarter of the CPU time.
const chromium = "chromium-headless-shell"

// needBrowser is like proxytest.Need, for Chromium, hls.js, dash.js and the files in more.
func needBrowser(t testing.TB, more ...string) {
	t.Helper()
	proxytest.Need(t, chromium, chromium)
	for _, name := range append(more, "hls.min.js", "dash.all.min.js") {
		if _, err := os.Stat(filepath.Join(playerDir, name)); err != nil {
			proxytest.Missing(t, "build/players/"+name+", which make deps fetches", "")
		}
	}
}

// startChromium opens url in Chromium until the test ends, and returns the profile directory.
func startChromium(t testing.TB, url string, flags ...string) (profile string) {
	t.Helper()
	profile = tempProfile(t)
	args := []string{"--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--mute-audio",
		"--autoplay-policy=no-user-gesture-required", "--window-size=1024,700", "--user-data-dir=" + profile}
	if os.Getuid() == 0 {
		args = append(args, "--no-sandbox") // the sandbox does not work as root
	}
	spawnProgram(t, profile, chromium, append(append(args, flags...), url)...)
	return profile
}

// tempProfile returns a directory for a browser. t.TempDir would not retry its removal.
func tempProfile(t testing.TB) string {
	t.Helper()
	profile, err := os.MkdirTemp("", "weir-browser-")
	proxytest.Must(t, err)
	t.Cleanup(func() {
		// The browser's child processes may still be writing.
		proxytest.WaitFor(t, "remove "+profile, func() bool { return os.RemoveAll(profile) == nil })
	})
	return profile
}

// spawnProgram runs a program in dir until the test ends. The program and its children are killed after ten minutes at
// the latest.
func spawnProgram(t testing.TB, dir, program string, args ...string) {
	t.Helper()
	bound := strconv.Itoa(int((10 * time.Minute).Seconds()))
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, "timeout", append([]string{"--kill-after=5", bound, program}, args...)...)
	cmd.Dir = dir
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // timeout forwards it to the process group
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
			t.Logf("output of %s: %s", program, harness.Tail(string(b)))
		}
	})
}
