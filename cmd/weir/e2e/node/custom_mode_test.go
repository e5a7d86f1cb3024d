//go:build e2e && unix

package node

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A customBuild is the program of docs/guides/custom-mode.md, in a module outside the repository.
type customBuild struct {
	t         *testing.T
	dir, host string
}

func readGuide(t *testing.T) string {
	page, err := os.ReadFile(harness.RepoPath("docs/guides/custom-mode.md"))
	proxytest.Must(t, err)
	return string(page)
}

// buildGuide builds the guide's Go files.
func buildGuide(t *testing.T) *customBuild {
	b := &customBuild{t, t.TempDir(), proxytest.Host()}
	for _, m := range regexp.MustCompile("(?s)```go\n// (\\S+)\n(.*?)```").FindAllStringSubmatch(readGuide(t), -1) {
		b.save(m[1], m[2])
	}
	b.build()
	return b
}

// build runs the guide's go commands. It needs no network.
func (b *customBuild) build() {
	t := b.t
	sums, err := os.ReadFile(harness.RepoPath("go.sum"))
	proxytest.Must(t, err)
	b.save("go.sum", string(sums))
	for _, line := range regexp.MustCompile(`(?m)^go .*`).FindAllString(readGuide(t), -1) {
		cmd := exec.Command("sh", "-c", strings.Replace(line, "../weir", `"$0"`, 1), harness.RepoPath("."))
		cmd.Dir, cmd.Env = b.dir, append(os.Environ(), "GOPROXY=off", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
}

func (b *customBuild) save(name, text string) {
	proxytest.Must(b.t, os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o600))
}

func (b *customBuild) command(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir, cmd.Env = b.dir, append(os.Environ(), "XDG_STATE_HOME="+b.dir)
	return cmd
}

// want runs a shell command, which must succeed, and returns the first match of pattern in its output.
func (b *customBuild) want(line, pattern string) string {
	b.t.Helper()
	out, err := b.command(line).CombinedOutput()
	match := regexp.MustCompile("(?m)" + pattern).Find(out)
	if err != nil || match == nil {
		b.t.Fatalf("%s: %v; want %s in\n%s", line, err, pattern, harness.Tail(string(out)))
	}
	return string(match)
}

func (b *customBuild) awaitAdmin(path, text string) {
	b.t.Helper()
	proxytest.WaitFor(b.t, text+" in "+path, func() bool {
		ok, _ := harness.ResponseContains("http://"+b.host+harness.AdminPort+path, "200", text)
		return ok
	})
}

// open requests a target on a connection of its own, which stays open until the test ends.
func (b *customBuild) open(target string, status int) *bufio.Reader {
	b.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: proxytest.Timeout}
	res, err := client.Get("http://" + b.host + harness.HTTPPort + target)
	proxytest.Must(b.t, err)
	b.t.Cleanup(func() { res.Body.Close() })
	if res.StatusCode != status {
		b.t.Fatalf("%s: %s, want %d", target, res.Status, status)
	}
	return bufio.NewReader(res.Body)
}

// openAs opens the clock with a token of the given user.
func (b *customBuild) openAs(user string, status int) *bufio.Reader {
	b.t.Helper()
	sign := "./weir sign -config weir.yaml -path /clock -url http://edge/clock/events -subject " + user
	return b.open(b.want(sign, `/clock/events\?\S+`), status)
}

func (b *customBuild) configure(interval, maxViewers string) {
	b.save("weir.yaml", "mode: clock,block,splitter,cache,passthrough\nsplitter.udp: ''\npassthrough.udp: ''\n"+
		"origin.optional: true\nrtsp: ''\nhttp: "+b.host+harness.HTTPPort+"\nadmin: "+b.host+harness.AdminPort+
		"\nclock:\n  interval: "+interval+"\nadmission:\n  keys: keys\n  shed-cpu: 0\n  max-viewers: "+maxViewers+"\n")
}

// Like TestProgramsBuild, this runs first and alone, and fills the build cache.
func TestCustomProgramsBuild(t *testing.T) { buildGuide(t) }

func TestCustomMode(t *testing.T) {
	harness.Binary(t) // makes the test cache depend on the sources
	buildGuide(t).check()
}

// This is the test of Weir's Go API. testdata/released-mode is the guide's program as it was released, and must never
// be edited: users have copied it.
func TestReleasedCustomMode(t *testing.T) {
	harness.Binary(t) // makes the test cache depend on the sources
	b := &customBuild{t, t.TempDir(), proxytest.Host()}
	proxytest.Must(t, os.CopyFS(b.dir, os.DirFS("testdata/released-mode")))
	b.build()
	b.check()
}

func (b *customBuild) check() {
	b.save("keys", "k1 "+strings.Repeat("ab", 32))
	b.checkCommands()
	b.checkEdge()
}

func (b *customBuild) checkCommands() {
	b.want("./weir version", `^weir 1\.0-clock `)
	b.want("./weir -h", `-mode clock +see weir -h clock`)
	for _, args := range []string{"-h all", "-h clock", "help clock", "-h clock.interval", "completion bash"} {
		b.want("./weir "+args, `-clock\.interval`)
	}
	b.want("./weir man", `clock\.interval`)
	b.want("./weir config", `^#clock\.interval: 1s`)
	b.want("./weir config", `^#mode: splitter,cache,passthrough$`)
	b.want("! ./weir -mode clok", `valid modes: splitter, cache, passthrough, block, clock`)
	b.configure("0s", "1")
	b.want("! ./weir config -test weir.yaml", `line 9: -clock\.interval must be positive`)
	b.configure("20ms", "1")
	b.want("./weir config -test weir.yaml", "is valid")
	b.want("! WEIR_CLOCK_INTERVAL=0s ./weir config -test weir.yaml", "must be positive")
}

func (b *customBuild) checkEdge() {
	cmd := b.command("exec ./weir -config weir.yaml >log 2>&1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	proxytest.Start(b.t, cmd)
	b.t.Cleanup(func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }) // the new process of the upgrade too
	b.awaitAdmin("/readyz", "")
	b.want("./weir check -config weir.yaml -clock.interval 1s", "^ready")
	b.want("./weir alerts -config weir.yaml", "^0 problems")
	b.want("./weir explain -config weir.yaml /clock/events", "custom mode clock")

	b.want("./weir explain -config weir.yaml /a.ts", "custom mode block")
	b.want("! grep 'lose the fast path' log", "")
	b.open("/clock/events", http.StatusUnauthorized)
	viewer := b.openAs("ann", http.StatusOK)
	b.openAs("bob", http.StatusServiceUnavailable)
	b.awaitAdmin("/metrics", "\nweir_admission_viewers 1\n")
	b.awaitAdmin("/", "main.js")
	b.awaitAdmin("/api/v1/viewers", `"ann"`)
	b.want("./weir viewers -config weir.yaml", "/clock")

	b.configure("10ms", "3")
	b.want("./weir reload -config weir.yaml", `clock\.interval`)
	b.openAs("bob", http.StatusOK)

	b.want("./weir upgrade -config weir.yaml", ".")
	b.awaitAdmin("/api/v1/config", `"name":"clock.interval","value":"10ms"`)
	b.openAs("eve", http.StatusOK)
	b.awaitEventAfterNow(viewer)
}

// awaitEventAfterNow reads past the events that a viewer has buffered.
func (b *customBuild) awaitEventAfterNow(viewer *bufio.Reader) {
	now := "data: " + strconv.FormatInt(time.Now().UnixMilli(), 10)
	for {
		line, err := viewer.ReadString('\n')
		proxytest.Must(b.t, err)
		if strings.TrimSpace(line) > now {
			return
		}
	}
}
