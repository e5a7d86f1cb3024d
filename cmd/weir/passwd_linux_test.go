package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
)

// openPTY returns the master and slave ends of a new pseudo-terminal.
func openPTY(t testing.TB) (keys, tty *os.File) {
	t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	proxytest.Must(t, err)
	t.Cleanup(func() { keys.Close() })
	proxytest.Must(t, unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN)
	proxytest.Must(t, err)
	tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	proxytest.Must(t, err)
	t.Cleanup(func() { tty.Close() })
	return keys, tty
}

func TestPasswdRestoresEchoOnInterrupt(t *testing.T) {
	t.Parallel()
	keys, tty := openPTY(t)
	echoes := func() bool {
		state, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
		proxytest.Must(t, err)
		return state.Lflag&unix.ECHO != 0
	}
	cmd := exec.Command("weir", "passwd", "anna")
	cmd.Stdin = tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	p := proxytest.Start(t, cmd)
	proxytest.WaitFor(t, "the password prompt", func() bool {
		return strings.Contains(p.Output(), "Password: ") && !echoes()
	})
	_, err := keys.WriteString("\x03")
	proxytest.Must(t, err)
	if exit, ok := errors.AsType[*exec.ExitError](p.Wait()); !ok || exit.ExitCode() != 130 {
		t.Errorf("exited with %v, want exit code 130", exit)
	}
	if !echoes() {
		t.Error("terminal echo was not restored")
	}
}
