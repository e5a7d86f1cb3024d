package ffmpeg

import (
	"os/exec"
	"syscall"
)

// tieToThread makes the kernel kill the process when the thread that starts it ends. Cancellation also kills its
// children, since the program may be a wrapper script.
func tieToThread(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
