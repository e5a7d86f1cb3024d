package deploy

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// A debian is a copy of this machine's system in which a test can install packages. It is an overlay:
// writes go to memory and vanish with the test. Only the test's own processes see it.
type debian struct {
	root   string // its top folder in the keeper's mounts
	keeper *proxytest.Process
}

const layer = `
mount -t tmpfs tmpfs "$1"
mkdir "$1/written" "$1/work" "$1/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/written,workdir=$1/work" "$1/root"
mount --bind /dev "$1/root/dev"
mount --bind /proc "$1/root/proc"
echo made
exec sleep infinity`

// newDebian skips the test without Debian's tools, or without the right to mount.
func newDebian(t *testing.T) *debian {
	t.Helper()
	proxytest.Slow(t)
	for _, program := range []string{"dpkg", "unshare", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("this is no Debian:", err)
		}
	}
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a system for the test")
	}
	d := &debian{root: t.TempDir()}
	d.keeper = proxytest.Start(t, exec.Command("unshare", "--mount", "sh", "-euc", layer, "sh", d.root))
	t.Cleanup(d.keeper.Kill)
	d.root += "/root"
	proxytest.WaitFor(t, "system made", func() bool { return d.keeper.HasExited() || strings.Contains(d.keeper.Output(), "made") })
	if d.keeper.HasExited() {
		t.Skip("no layers of file systems here:", d.keeper.Output())
	}
	return d
}

// command prepares a command in the system, run as user:group.
func (d *debian) command(as string, line ...string) *exec.Cmd {
	args := []string{"--target", strconv.Itoa(d.keeper.Cmd.Process.Pid), "--mount", "chroot", "--userspec=" + as, d.root}
	return exec.Command("nsenter", append(args, line...)...)
}

// run returns the output of a command that must succeed.
func (d *debian) run(t *testing.T, line ...string) string {
	t.Helper()
	out, err := d.command("root:root", line...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(line, " "), err, out)
	}
	return string(out)
}

// has reports whether a file exists.
func (d *debian) has(file string) bool {
	return d.command("root:root", "test", "-e", file).Run() == nil
}
