//go:build e2e

package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// With the configuration of the OBS guide, a broadcast becomes one file with each frame once, despite an upgrade.
func TestGuideKeepsTheEvent(t *testing.T) {
	t.Parallel()
	dir, host := t.TempDir(), proxytest.Host()
	harness.RunFFmpeg(t, dir, strings.Fields("-f lavfi -i testsrc=s=96x72:r=25 -f lavfi -i anoisesrc=r=24000 -t 11 "+
		"-c:v libx264 -preset veryfast -pix_fmt yuv420p -g 50 -c:a aac -aac_coder fast show.flv")...)
	guide, err := os.ReadFile(harness.RepoPath("docs/guides/obs.md"))
	proxytest.Must(t, err)
	config := regexp.MustCompile(`(?s)(# weir.yaml.*?)push:`).FindSubmatch(guide)[1] // nothing may go to the platform
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "weir.yaml"), config, 0o600))
	command := func(line string) *exec.Cmd {
		cmd := exec.Command("sh", "-c", strings.ReplaceAll(line, "HOST", host), harness.Binary(t))
		cmd.Dir = dir
		return cmd
	}
	run := func(line string) string {
		out, err := command(line).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
		return string(out)
	}
	await := func(pattern string) (names []string) {
		proxytest.WaitFor(t, pattern, func() bool {
			names, _ = filepath.Glob(filepath.Join(dir, pattern))
			return names != nil
		})
		return names
	}
	t.Cleanup(func() { t.Log(run("cat log")) })

	run("echo k1 " + strings.Repeat("ab", 32) + " >url.keys")
	proxytest.Start(t, command("exec $0 -config weir.yaml -rtmp HOST:11935 -http HOST:0 -rtsp HOST:0 "+
		"-admin HOST:19090 -splitter.udp= -passthrough.udp= -admission.shed-cpu 0 "+
		"-splitter.reconnect-timeout 10s >log 2>&1"))
	proxytest.WaitFor(t, "the edge", func() bool { return harness.Connect(host+":11935") == nil })
	encoder := proxytest.Start(t, command("exec ffmpeg -nostdin -v error -re -i show.flv -c copy -f flv "+
		"rtmp://HOST:11935/live/show?token=$($0 sign -keys url.keys -publish -path /live/show -for 1h)"))
	await("timeshift/*/*")
	upgraded := run("$0 upgrade -admin HOST:19090")
	pid, err := strconv.Atoi(regexp.MustCompile(`process (\d+)`).FindStringSubmatch(upgraded)[1])
	proxytest.Must(t, err)
	t.Cleanup(func() { syscall.Kill(pid, syscall.SIGKILL) }) //nolint:errcheck // it may have exited
	proxytest.WaitFor(t, "the encoder", encoder.HasExited)

	got, want := framesOf(t, await("events/live-show-*.mp4")[0]), framesOf(t, filepath.Join(dir, "show.flv"))
	want[audioPackets] = want[audioPackets][1:] // the encoder's priming frame precedes the first keyframe
	for name, kind := range map[string]string{"video": decodedVideo, "audio": audioPackets} {
		numbers := map[string]int{}
		for i, f := range want[kind] {
			numbers[f.sum] = i
		}
		if !slices.EqualFunc(got[kind], want[kind], func(a, b frame) bool { return a.sum == b.sum }) {
			t.Errorf("the file has the %s frames %v of %d", name, runs(got[kind], numbers), len(want[kind]))
		}
	}
}
