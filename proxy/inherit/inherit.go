// Package inherit implements zero-downtime upgrades. The new process is a child that inherits the listening sockets,
// UDP ports and file locks of the old one.
//
//	old   Start ──────────────────► keeps serving ──► frees exclusive resources, Release ──► drains
//	new         Claim, Listen … ReportReady ──► accepts viewers ─────────► Released: takes them
//
// Code that needs an exclusive resource waits for [State.Released] before using it. If the new process exits before
// ReportReady, nothing has changed.
//
// A socket is identified by the address that it was requested with, so a changed flag opens a new one. Only Unix
// systems can pass sockets, and the new process must be ready within a minute.
package inherit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// envVar marks a process as a successor. The details arrive through a pipe.
const envVar = "WEIR_INHERITS"

// The descriptors that a successor receives after standard error.
const (
	fdToParent       = 3 + iota // carries readyMessage or an error text
	fdFromParent                // carries a handoffMessage; EOF means released
	fdFirstInherited            // the files of handoffMessage.Names, in order
)

// A handoffMessage is what the old process sends to the new one.
type handoffMessage struct {
	Names []string        // names of the inherited descriptors
	Note  json.RawMessage // see Start
}

// A State holds the sockets and locks that this process has inherited, and those that it will pass to its successor. It
// is safe for concurrent use. A nil State inherits and passes on nothing.
type State struct {
	note     json.RawMessage
	toParent *os.File // nil if this process is not a successor
	released chan struct{}

	mu        sync.Mutex
	unclaimed map[string][]*os.File // inherited, but not requested yet
	owned     []namedFile           // in the order of their requests
}

// A namedFile is a socket or lock that a successor inherits if it is still open.
type namedFile struct {
	name string
	file syscall.Conn
}

// Claim returns what this process has inherited. Call it once, before anything reads the environment.
func Claim() (*State, error) {
	e := &State{released: make(chan struct{}), unclaimed: map[string][]*os.File{}}
	if os.Getenv(envVar) == "" {
		close(e.released)
		return e, nil
	}
	os.Unsetenv(envVar) //nolint:errcheck // the name is valid
	down := inheritedFile(fdFromParent, "released")
	e.toParent = inheritedFile(fdToParent, "serving")
	var t handoffMessage
	if err := json.NewDecoder(down).Decode(&t); err != nil {
		return e, fmt.Errorf("read the state inherited from the old process: %w", err)
	}
	e.note = t.Note
	for i, name := range t.Names {
		e.unclaimed[name] = append(e.unclaimed[name], inheritedFile(fdFirstInherited+i, name))
	}
	go e.awaitRelease(down)
	return e, nil
}

// awaitRelease closes the released channel when the old process calls Release or exits.
func (e *State) awaitRelease(down *os.File) {
	io.Copy(io.Discard, down) //nolint:errcheck // only EOF matters
	down.Close()              //nolint:errcheck // read-only
	close(e.released)
}

// IsSuccessor reports whether this process was started by an upgrade.
func (e *State) IsSuccessor() bool { return e != nil && e.toParent != nil }

// Released returns a channel that is closed once the old process has given up its exclusive resources, or has exited.
func (e *State) Released() <-chan struct{} {
	if e == nil {
		return closedChan
	}
	return e.released
}

var closedChan = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// DecodeNote decodes the note that the old process passed to Start into v. Without a note, v is unchanged.
func (e *State) DecodeNote(v any) error {
	if e == nil || len(e.note) == 0 {
		return nil
	}
	return json.Unmarshal(e.note, v)
}

// ReportReady reports to the old process that this one is ready, or, if err is not nil, why it failed. Only the first
// call counts.
func (e *State) ReportReady(err error) {
	if !e.IsSuccessor() {
		return
	}
	fromChild := readyMessage
	if err != nil {
		fromChild = err.Error()
	}
	e.toParent.WriteString(fromChild) //nolint:errcheck // the parent may have exited
	e.toParent.Close()                //nolint:errcheck // likewise
}

// readyMessage is what a successor sends when it is ready. Any other text is an error message.
const readyMessage = "serving"

// CloseUnused closes the inherited descriptors that were not requested, so that clients do not connect to a port that
// is no longer served.
func (e *State) CloseUnused() {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, files := range e.unclaimed {
		for _, f := range files {
			f.Close() //nolint:errcheck // nothing was written
		}
	}
	e.unclaimed = nil
}

// Listen is like [net.Listen] for TCP, but returns the inherited listener if there is one.
func (e *State) Listen(address string) (net.Listener, error) {
	return inheritOrOpen(e, "tcp "+address, func() (net.Listener, error) { return net.Listen("tcp", address) },
		net.FileListener)
}

// ListenUDP is like [net.ListenUDP], but returns the inherited socket if there is one.
func (e *State) ListenUDP(address *net.UDPAddr) (*net.UDPConn, error) {
	c, err := inheritOrOpen(e, "udp "+address.String(),
		func() (net.PacketConn, error) { return net.ListenUDP("udp", address) }, net.FilePacketConn)
	if err != nil {
		return nil, err
	}
	return c.(*net.UDPConn), nil
}

// Lock returns the inherited lock file, or else calls lock. The lock is held while the file is open, so both processes
// share an inherited one.
func (e *State) Lock(name string, lock func(name string) (*os.File, error)) (*os.File, error) {
	return inheritOrOpen(e, "lock "+name, func() (*os.File, error) { return lock(name) },
		func(f *os.File) (*os.File, error) { return duplicate(f, name) })
}

// inheritOrOpen returns the resource inherited under name, or else calls open, and registers the result for the next
// upgrade.
func inheritOrOpen[T any](e *State, name string, open func() (T, error), adopt func(*os.File) (T, error)) (T, error) {
	if e == nil {
		return open()
	}
	f := e.take(name)
	if f != nil {
		defer f.Close() //nolint:errcheck // adopt duplicates it
		open = func() (T, error) { return adopt(f) }
	}
	opened, err := open()
	if err != nil {
		return opened, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if c, ok := any(opened).(syscall.Conn); ok {
		e.owned = append(e.owned, namedFile{name, c})
	}
	return opened, nil
}

// take removes and returns the first unclaimed file with the given name, or nil.
func (e *State) take(name string) *os.File {
	e.mu.Lock()
	defer e.mu.Unlock()
	files := e.unclaimed[name]
	if len(files) == 0 {
		return nil
	}
	e.unclaimed[name] = files[1:]
	return files[0]
}

// duplicateAll returns duplicates of all registered descriptors that are still open.
func (e *State) duplicateAll() (names []string, files []*os.File, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	open := e.owned[:0]
	for _, h := range e.owned {
		f, err := duplicate(h.file, h.name)
		switch {
		case errors.Is(err, errors.ErrUnsupported):
			return nil, nil, err
		case err != nil:
			continue // already closed
		}
		open, names, files = append(open, h), append(names, h.name), append(files, f)
	}
	e.owned = open
	return names, files, nil
}
