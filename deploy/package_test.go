//go:build e2e

package deploy

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
	"weir/proxy/sys/udp"
)

const (
	shippedConfig = "/etc/weir/weir.yaml"
	enabledUnits  = "/etc/systemd/system/multi-user.target.wants/"
)

// After installation, one edited line makes the edge play. The edited file survives an upgrade and a removal, and a
// purge deletes everything.
func TestPackageOnDebian(t *testing.T) {
	needInstallFlag(t)
	t.Parallel()
	d := newDebianOverlay(t)
	origin := edgetest.Origin(t, origintest.Options{}).URL()
	d.install(t, "v1.0-rc1", "rpm")
	if out := d.run(t, "systemd-analyze", "verify", "weir.service", "weir-agent.service"); out != "" {
		t.Errorf("systemd-analyze verify:\n%s", out)
	}
	if d.has(enabledUnits + "weir-agent.service") {
		t.Error("the agent is enabled by default")
	}
	unit := d.run(t, "cat", "/usr/lib/systemd/system/weir.service")
	for line, otherwise := range map[string]string{
		"NotifyAccess=all":                    "systemd ignores the process that replaces a crashed one",
		"RestartKillSignal=SIGINT":            "one viewer can keep the ports closed for the whole drain",
		"EnvironmentFile=-/etc/weir/weir.env": "weir.yaml has no variables",
	} {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit lacks %s, so %s", line, otherwise)
		}
	}
	if got := d.run(t, "stat", "--format=%a %U", "/etc/weir/weir.env"); got != "600 root\n" {
		t.Errorf("weir.env has mode and owner %q, want only root to read it", got)
	}
	for _, file := range []string{
		"man/man1/weir.1.gz", "bash-completion/completions/weir", "zsh/vendor-completions/_weir",
		"fish/vendor_completions.d/weir.fish", "doc/weir/docs/migrate/mediamtx.md",
	} {
		if !d.has("/usr/share/" + file) {
			t.Errorf("%s is missing", file)
		}
	}
	sysctls := d.run(t, "cat", "/usr/lib/sysctl.d/30-weir.conf")
	for _, name := range []string{"wmem_max", "rmem_max"} {
		if !strings.Contains(sysctls, "\nnet.core."+name+" = "+strconv.Itoa(udp.BufferSize)+"\n") {
			t.Errorf("the package does not set %s to udp.BufferSize:\n%s", name, sysctls)
		}
	}
	d.run(t, "sed", "-i", "s|^#origin: .*|origin: "+origin+"|", shippedConfig)
	d.checkServicePlays(t)

	d.install(t, "v1.0-3-g5c3c565")
	if got := d.run(t, "dpkg-query", "--show", "--showformat=${Version}", "weir"); got != "1.0+3.g5c3c565" {
		t.Errorf("version %s is installed, want 1.0+3.g5c3c565", got)
	}
	d.checkServicePlays(t)

	d.run(t, "dpkg", "--remove", "--no-triggers", "weir")
	if d.has("/usr/bin/weir") || !strings.Contains(d.run(t, "cat", shippedConfig), "\norigin: "+origin) {
		t.Error("removal left the binary or deleted the configuration")
	}
	d.run(t, "dpkg", "--purge", "--no-triggers", "weir")
	if d.has("/etc/weir") || d.has("/var/cache/weir") {
		t.Error("purging left files behind")
	}
}

// An upgrade fails, and says why, until the configuration passes weir config -test in the service's environment.
func TestPackageUpgradeChecksConfiguration(t *testing.T) {
	needInstallFlag(t)
	t.Parallel()
	d := newDebianOverlay(t)
	d.install(t, "v1.0")
	rpmPost, err := os.ReadFile("package/rpm/post")
	proxytest.Must(t, err)
	configure := func(config, env string) {
		d.run(t, "sh", "-c", `printf %s "$1" >`+shippedConfig+`; printf %s "$2" >/etc/weir/weir.env`, "sh", config, env)
	}
	upgrades := [][]string{
		{"dpkg", "--install", "--no-triggers", "/root/weir.deb"}, {"sh", "-c", string(rpmPost), "post", "2"},
	}
	for _, c := range []struct{ config, env, want string }{
		{"front.forwarded: 10.0.0.1", "", "line 1: front.forwarded has been renamed"},
		{"", "WEIR_FRONT_FORWARDED=10.0.0.1", "WEIR_FRONT_FORWARDED has been renamed"},
		{"", " WEIR_FRONT_FORWARDED = 10.0.0.1", "WEIR_FRONT_FORWARDED has been renamed"},
	} {
		configure(c.config, c.env)
		for _, line := range upgrades {
			out, err := d.command("root:root", line...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), c.want) {
				t.Errorf("%s: %v, want a failure with %q in\n%s", line[0], err, c.want, out)
			}
		}
	}

	configure("expand: true\ntrusted-proxies: ${PROXY}\nadmin.token: ${TOKEN}\nhttps: :443\ntls.acme: a.example",
		"# comment\n  TOKEN = a$(b;\nWEIR_ADMISSION_MAX_VIEWERS=\"5\" \r\nPROXY='10.0.0.1'")
	d.run(t, "env", "-u", "HOME", "-u", "XDG_CACHE_HOME", "/usr/lib/weir/check-config", "nothing") // as from a timer
	d.run(t, "dpkg", "--configure", "--no-triggers", "weir")
	for _, line := range upgrades {
		d.run(t, line...)
	}
}

// An origin server gets the agent, as in the guide to installing. Its edge stays masked, also through an upgrade.
func TestAgentPackageOnDebian(t *testing.T) {
	needInstallFlag(t)
	t.Parallel()
	d := newDebianOverlay(t)
	d.run(t, "ln", "-s", "/dev/null", "/etc/systemd/system/weir.service") // systemctl mask weir
	for _, version := range []string{"v1.0", "v1.1"} {
		d.install(t, version)
		if got := d.run(t, "readlink", "/etc/systemd/system/weir.service"); got != "/dev/null\n" {
			t.Errorf("%s: weir.service leads to %q", version, got)
		}
	}
	d.run(t, "sed", "-i", "-E", `s/^#(rtsp|cluster.key-file):/\1:/`, "/etc/weir/agent.yaml")
	d.run(t, "sh", "-c", "head -c 32 /dev/urandom | base64 >/etc/weir/cluster.keys")
	_, line, _ := strings.Cut(d.run(t, "cat", "/usr/lib/systemd/system/weir-agent.service"), "\nExecStart=")
	line, _, _ = strings.Cut(line, "\n")
	cmd := d.command("weir:weir", append(strings.Fields(line), "-rtsp", proxytest.ClosedAddr(t),
		"-admin", proxytest.ClosedAddr(t), "-cluster.listen", proxytest.ClosedAddr(t))...)
	name, ready := fakeSystemd(t)
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+name)
	t.Cleanup(proxytest.Start(t, cmd).Kill)
	ready()
}

// install builds a deb of the binary under test and installs it. It also builds the package formats in more.
func (d *debianOverlay) install(t *testing.T, version string, more ...string) {
	t.Helper()
	proxytest.Must(t, build())
	dir := t.TempDir()
	if out, err := exec.Command("package/build.sh", append([]string{dir, version, runtime.GOARCH, binary, binary,
		"deb"}, more...)...).CombinedOutput(); err != nil {
		t.Fatalf("build.sh: %v\n%s", err, out)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.deb"))
	if err != nil || len(files) != 1 {
		t.Fatalf("packages %q, %v, want one", files, err)
	}
	for _, family := range more {
		if files, err := filepath.Glob(filepath.Join(dir, "*."+family)); err != nil || len(files) != 1 {
			t.Errorf("packages %q, %v, want one %s", files, err, family)
		}
	}
	deb, err := os.Open(files[0])
	proxytest.Must(t, err)
	defer deb.Close()
	copied := d.command("root:root", "tee", "/root/weir.deb")
	copied.Stdin = deb
	proxytest.Must(t, copied.Run())
	if out := d.run(t, "dpkg", "--install", "--no-triggers", "/root/weir.deb"); strings.Contains(out, "downgrading") {
		t.Errorf("%s is no upgrade:\n%s", version, out)
	}
}

// checkServicePlays runs the unit's command as its user, and plays a stream. Only the addresses differ, because tests
// share the machine's ports.
func (d *debianOverlay) checkServicePlays(t *testing.T) {
	t.Helper()
	_, line, _ := strings.Cut(d.run(t, "cat", "/usr/lib/systemd/system/weir.service"), "\nExecStart=")
	line, _, _ = strings.Cut(line, "\n")
	rtsp := proxytest.ClosedAddr(t)
	cmd := d.command("weir:weir", append(strings.Fields(line),
		"-rtsp", rtsp, "-http", proxytest.ClosedAddr(t), "-admin", proxytest.ClosedAddr(t), "-splitter.udp", "")...)
	name, ready := fakeSystemd(t)
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+name)
	p := proxytest.Start(t, cmd)
	ready()
	viewer := edgetest.Watch(t, "rtsp://"+rtsp+"/live/clock", "tcp")
	edgetest.WaitForPackets(t, []*edgetest.Watcher{viewer}, 0, 10)
	viewer.Leave()
	p.Signal(syscall.SIGINT)
	if err := p.Wait(); err != nil {
		t.Errorf("the edge exited with %v", err)
	}
}

// fakeSystemd listens on a notification socket. ready waits until the service reports READY=1.
func fakeSystemd(t *testing.T) (name string, ready func()) {
	t.Helper()
	name = "@" + t.TempDir() // an abstract socket, because the service has another root directory
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: name})
	proxytest.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	return name, func() {
		t.Helper()
		socket.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the next read fails too
		b := make([]byte, 100)
		if n, err := socket.Read(b); err != nil || string(b[:n]) != "READY=1" {
			t.Fatalf("systemd received %q, %v", b[:n], err)
		}
	}
}
