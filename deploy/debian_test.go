//go:build e2e

package deploy

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// A debianOverlay is a copy-on-write view of this machine's root file system in which a test can install packages.
// Writes go to a tmpfs in a private mount namespace, and vanish with the test.
type debianOverlay struct {
	root   string // its root directory, in holder's mount namespace
	holder *proxytest.Process
}

const overlayScript = `
mount -t tmpfs tmpfs "$1"
mkdir "$1/written" "$1/work" "$1/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/written,workdir=$1/work" "$1/root"
mount --bind /dev "$1/root/dev"
mount --bind /proc "$1/root/proc"
echo made
exec sleep infinity`

// newDebianOverlay creates the overlay. It needs dpkg and the right to mount.
func newDebianOverlay(t *testing.T) *debianOverlay {
	t.Helper()
	proxytest.Need(t, "dpkg", "dpkg")
	proxytest.Need(t, "unshare", "util-linux")
	d := &debianOverlay{root: t.TempDir()}
	d.holder = proxytest.Start(t, exec.Command("unshare", "--mount", "sh", "-euc", overlayScript, "sh", d.root))
	t.Cleanup(d.holder.Kill)
	d.root += "/root"
	proxytest.WaitFor(t, "system made", func() bool {
		return d.holder.HasExited() || strings.Contains(d.holder.Output(), "made")
	})
	if d.holder.HasExited() {
		proxytest.Missing(t, "root, to mount an overlay: "+d.holder.Output(), "")
	}
	return d
}

// command returns a command that runs in the overlay as user:group.
func (d *debianOverlay) command(as string, line ...string) *exec.Cmd {
	args := []string{
		"--target", strconv.Itoa(d.holder.Cmd.Process.Pid), "--mount", "chroot", "--userspec=" + as, d.root,
	}
	return exec.Command("nsenter", append(args, line...)...)
}

// run runs a command as root in the overlay, and returns its output. A failure ends the test.
func (d *debianOverlay) run(t *testing.T, line ...string) string {
	t.Helper()
	out, err := d.command("root:root", line...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(line, " "), err, out)
	}
	return string(out)
}

// has reports whether a file exists in the overlay.
func (d *debianOverlay) has(file string) bool {
	return d.command("root:root", "test", "-e", file).Run() == nil
}
