package inherit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// readyTimeout is how long a new process may take to become ready.
const readyTimeout = time.Minute

// A Successor is the new process that has taken over from this one.
type Successor struct {
	PID       int
	Ended     <-chan error // receives the result of cmd.Wait
	toChild   *os.File
	terminate func() error
}

// Start runs cmd with this process's sockets and locks, and returns once it is ready. If it fails to become ready,
// Start kills it and returns the reason. note is passed to the new process as JSON. The caller must call
// [Successor.Release].
func (s *State) Start(cmd *exec.Cmd, note any) (*Successor, error) {
	t := handoffMessage{}
	var files []*os.File
	var err error
	if t.Names, files, err = s.duplicateAll(); err != nil {
		return nil, fmt.Errorf("pass sockets to a new process: %w", err)
	}
	defer func() {
		for _, f := range files {
			f.Close() //nolint:errcheck // the child has its own copies
		}
	}()
	if t.Note, err = json.Marshal(note); err != nil {
		return nil, err
	}
	fromChild, up, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer fromChild.Close() //nolint:errcheck // read-only
	files = append(files, up)
	read, down, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	files = append(files, read)
	cmd.ExtraFiles = append([]*os.File{up, read}, files[:len(files)-2]...)
	cmd.Env = append(cmd.Environ(), envVar+"=1")
	if err := cmd.Start(); err != nil {
		down.Close() //nolint:errcheck // nothing was written
		return nil, err
	}
	up.Close()   //nolint:errcheck // or the child's exit would not cause EOF
	read.Close() //nolint:errcheck // likewise
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	h := &Successor{cmd.Process.Pid, ended, down, func() error { return cmd.Process.Signal(syscall.SIGTERM) }}
	if err := h.waitReady(t, fromChild); err != nil {
		cmd.Process.Kill() //nolint:errcheck // it may have exited
		h.Release()
		if exitErr := <-ended; errors.Is(err, errExitedEarly) {
			err = fmt.Errorf("%w (%v)", err, exitErr)
		}
		return nil, err
	}
	return h, nil
}

// waitReady sends the handoff message to the new process, and waits until it reports that it is ready.
func (s *Successor) waitReady(t handoffMessage, fromChild *os.File) error {
	deadline := time.Now().Add(readyTimeout)
	fromChild.SetReadDeadline(deadline)  //nolint:errcheck // the read reports it
	s.toChild.SetWriteDeadline(deadline) //nolint:errcheck // likewise
	json.NewEncoder(s.toChild).Encode(t) //nolint:errcheck // a failed child is detected below
	switch b, err := io.ReadAll(fromChild); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the new process was not ready within %v", readyTimeout)
	case string(b) != readyMessage && len(b) > 0:
		return errors.New(string(b))
	case string(b) != readyMessage:
		return errExitedEarly
	}
	return nil
}

var errExitedEarly = errors.New("the new process exited before it was ready; see its log")

// ReleaseCache signals the new process that this one no longer writes to the disk cache. Requests wait for that, so it
// need not wait for the other resources.
func (s *Successor) ReleaseCache() {
	s.toChild.Write([]byte{cacheReleasedMessage}) // fails only if the new process has exited
}

// Release signals the new process that this one has given up its exclusive resources. It may be called more than once.
func (s *Successor) Release() { s.toChild.Close() } //nolint:errcheck // closing is the signal

// Terminate sends SIGTERM to the new process.
func (s *Successor) Terminate() { s.terminate() } //nolint:errcheck // it may have exited
