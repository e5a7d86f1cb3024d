package proxytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
)

// dieWithParent has the kernel kill the process when the starting thread exits, so that a killed test leaves no process
// behind.
func dieWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}

var stoppedThread = regexp.MustCompile(`\) T `)

// Freeze sends SIGSTOP and waits until all threads have stopped. On a busy machine, some keep serving for a while.
func (p *Process) Freeze() {
	p.t.Helper()
	p.Signal(syscall.SIGSTOP)
	WaitFor(p.t, p.name()+" has stopped", func() bool {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid))
		for _, name := range threads {
			if stat, err := os.ReadFile(name); err == nil && !stoppedThread.Match(stat) {
				return false
			}
		}
		return err == nil && len(threads) > 0
	})
}
