package proxytest

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"testing"
	"time"

	"weir/proxy"
)

// crashPattern matches the report of a data race or a panic in a process's output.
var crashPattern = regexp.MustCompile(`(?m)DATA RACE|panic serving|^(panic|fatal error): `)

// A Process is a child process that runs until its test ends. It is safe for concurrent use.
type Process struct {
	Cmd       *exec.Cmd
	StateHome string // its XDG_STATE_HOME

	t      testing.TB
	output TailBuffer
	done   chan struct{} // closed when it has exited
	err    error         // result of Wait; valid after done
}

// Start runs cmd. When the test ends, it interrupts the process and waits for it. A data race or a panic in the output
// fails the test, and a failed test logs the output. Each process gets a new XDG_STATE_HOME.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{Cmd: cmd, t: t, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &p.output, &p.output
	p.StateHome = filepath.Join(os.TempDir(), "weir-state-"+rand.Text()) // the process creates it, as whichever user
	t.Cleanup(func() { os.RemoveAll(p.StateHome) })                      //nolint:errcheck // a successor may write
	cmd.Env = append(cmd.Environ(), "XDG_STATE_HOME="+p.StateHome)
	dieWithParent(cmd)
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.end)
	return p
}

// run starts the process and waits for it. It locks its thread, because Pdeathsig fires when the starting thread exits.
func (p *Process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.done)
	err := p.Cmd.Start()
	started <- err
	if err == nil {
		p.err = p.Cmd.Wait()
	}
}

func (p *Process) end() {
	last := time.AfterFunc(Timeout, func() { p.Cmd.Process.Kill() }) //nolint:errcheck // it may have exited
	defer last.Stop()
	p.Cmd.Process.Signal(os.Interrupt) //nolint:errcheck // it may have exited
	<-p.done
	output := p.Output()
	if crashPattern.MatchString(output) {
		p.t.Errorf("%s reported a data race or a panic", p.name())
	}
	if p.t.Failed() {
		p.t.Logf("%s exited (%v) with output:\n%s", p.name(), p.err, output)
	}
}

func (p *Process) name() string { return filepath.Base(p.Cmd.Path) }

// Output returns the last 256 KiB of the process's standard output and standard error.
func (p *Process) Output() string { return p.output.String() }

// Signal sends s to the process, which must still be running.
func (p *Process) Signal(s os.Signal) {
	p.t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.t.Fatalf("signal %s: %v", p.name(), err)
	}
}

// Kill kills the process and waits for it to exit.
func (p *Process) Kill() {
	p.Cmd.Process.Kill() //nolint:errcheck // it may have exited
	<-p.done
}

// HasExited reports whether the process has exited.
func (p *Process) HasExited() bool {
	return proxy.IsClosed(p.done)
}

// Wait waits up to Timeout for the process to exit, and returns the result.
func (p *Process) Wait() error {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(Timeout):
		p.t.Errorf("%s has not exited", p.name())
		p.Kill()
	}
	return p.err
}

// A TailBuffer is a writer that keeps the last 256 KiB.
type TailBuffer struct {
	mu sync.Mutex
	b  []byte
}

// Write implements io.Writer.
func (t *TailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, b...)
	if more := len(t.b) - 256<<10; more > 0 {
		t.b = bytes.Clone(t.b[more:])
	}
	return len(b), nil
}

// String returns the retained output.
func (t *TailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.b)
}
