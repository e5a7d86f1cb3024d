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

// patience is how long a new process may take until it serves.
const readyTimeout = time.Minute

// An Heir is a process that serves in the place of this one.
type Successor struct {
	PID       int
	Ended     <-chan error // how it has ended; one value
	toChild   *os.File
	terminate func() error
}

// Start starts a process that inherits what is open here, and returns when it serves. A process that does not is
// ended, and the error says why. note is for the new process, in JSON. The caller releases the Heir.
func (e *State) Start(cmd *exec.Cmd, note any) (*Successor, error) {
	t := handoffMessage{}
	var files []*os.File
	var err error
	if t.Names, files, err = e.duplicateAll(); err != nil {
		return nil, fmt.Errorf("pass sockets to a new process: %w", err)
	}
	defer func() {
		for _, f := range files {
			f.Close() //nolint:errcheck // the new process has its own
		}
	}()
	if t.Note, err = json.Marshal(note); err != nil {
		return nil, err
	}
	fromChild, up, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer fromChild.Close() //nolint:errcheck // only read
	files = append(files, up)
	read, down, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	files = append(files, read)
	cmd.ExtraFiles = append([]*os.File{up, read}, files[:len(files)-2]...)
	cmd.Env = append(cmd.Environ(), envVar+"=1")
	if err := cmd.Start(); err != nil {
		down.Close() //nolint:errcheck // nobody reads it
		return nil, err
	}
	up.Close()   //nolint:errcheck // else its end would not be seen
	read.Close() //nolint:errcheck // likewise
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	h := &Successor{cmd.Process.Pid, ended, down, func() error { return cmd.Process.Signal(syscall.SIGTERM) }}
	if err := h.waitReady(t, fromChild); err != nil {
		cmd.Process.Kill() //nolint:errcheck // it may have ended
		h.Release()
		if exitErr := <-ended; errors.Is(err, errExitedEarly) {
			err = fmt.Errorf("%w (%v)", err, exitErr)
		}
		return nil, err
	}
	return h, nil
}

// await tells a process what it inherits, and returns when it serves.
func (h *Successor) waitReady(t handoffMessage, fromChild *os.File) error {
	deadline := time.Now().Add(readyTimeout)
	fromChild.SetReadDeadline(deadline)  //nolint:errcheck // the read says it
	h.toChild.SetWriteDeadline(deadline) //nolint:errcheck // likewise
	json.NewEncoder(h.toChild).Encode(t) //nolint:errcheck // one that has ended says why
	switch b, err := io.ReadAll(fromChild); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the new process does not serve within %v", readyTimeout)
	case string(b) != readyMessage && len(b) > 0:
		return errors.New(string(b))
	case string(b) != readyMessage:
		return errExitedEarly
	}
	return nil
}

var errExitedEarly = errors.New("the new process has ended before it served, and its log may say why")

// Release says that this process has let go of all that only one can have. It may be called more than once.
func (h *Successor) Release() { h.toChild.Close() } //nolint:errcheck // that it is closed is all it says

// End has the process end as if it had been told to by its supervisor.
func (h *Successor) Terminate() { h.terminate() } //nolint:errcheck // it may have ended
