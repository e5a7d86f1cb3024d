package proxytest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"testing"
	"time"
)

// mistakes are what a program of ours says of its own mistakes.
var crashPattern = regexp.MustCompile(`(?m)DATA RACE|panic serving|^(panic|fatal error): `)

// A Process is a program that runs until its test ends. Any goroutine may use it.
type Process struct {
	Cmd *exec.Cmd

	t      testing.TB
	output Output
	done   chan struct{} // closed when it has ended
	err    error         // how; read it after done
}

// Start runs a command. When the test ends, the process is interrupted and waited for. It fails the
// test if it says that it has seen a data race or a panic. Its output is shown if the test has failed.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{Cmd: cmd, t: t, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &p.output, &p.output
	dieWithParent(cmd)
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.end)
	return p
}

// run keeps its thread: the process is told to end when that thread does.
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
	last := time.AfterFunc(Timeout, func() { p.Cmd.Process.Kill() }) //nolint:errcheck // it may have ended
	defer last.Stop()
	p.Cmd.Process.Signal(os.Interrupt) //nolint:errcheck // it may have ended
	<-p.done
	output := p.Output()
	if crashPattern.MatchString(output) {
		p.t.Errorf("%s has a fault", p.name())
	}
	if p.t.Failed() {
		p.t.Logf("%s ended (%v) and said:\n%s", p.name(), p.err, output)
	}
}

func (p *Process) name() string { return filepath.Base(p.Cmd.Path) }

// Said is the end of what the process has said so far.
func (p *Process) Output() string { return p.output.String() }

// Signal sends a signal to a process that runs.
func (p *Process) Signal(s os.Signal) {
	p.t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.t.Fatalf("signal %s: %v", p.name(), err)
	}
}

// Kill ends the process as a power cut would, and waits for that.
func (p *Process) Kill() {
	p.Cmd.Process.Kill() //nolint:errcheck // it may have ended
	<-p.done
}

// Over reports whether the process has ended.
func (p *Process) HasExited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Wait returns how the process has ended by itself, or by a signal.
func (p *Process) Wait() error {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(Timeout):
		p.t.Errorf("%s goes on", p.name())
		p.Kill()
	}
	return p.err
}

// An Output keeps the last 256 KiB that were written to it.
type Output struct {
	mu sync.Mutex
	b  []byte
}

// Write implements io.Writer.
func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.b = append(o.b, b...)
	if more := len(o.b) - 256<<10; more > 0 {
		o.b = bytes.Clone(o.b[more:])
	}
	return len(b), nil
}

// String returns what was kept.
func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.b)
}
