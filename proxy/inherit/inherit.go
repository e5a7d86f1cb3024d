// Package inherit lets a new process of a node take the place of the one that serves, without a moment in
// which nobody does. The new process is a child that has the same listening sockets, UDP ports and locks.
//
//	old   Start ───────────────► serves on ──► lets the door and the ports go, Release ──► ends with its last viewer
//	new         Claim, Listen … Serving ──► takes who comes ─────────► Released: takes what only one can have
//
// It knows no part of the node, and does nothing by itself: who has something that cannot be shared waits for
// Released before touching it. A new process that ends before Serving has changed nothing.
//
// A socket passes under the address that it was asked for by, so that a changed flag gets another one. Limits:
// systems other than Unix cannot pass sockets, and a new process has a minute to serve.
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

// variable tells a process that it inherits. What it inherits stands in the pipe.
const envVar = "WEIR_INHERITS"

// The first open files of a process that inherits, behind the standard ones.
const (
	fdToParent       = 3 + iota // it says here that it serves, or why not
	fdFromParent                // a testament, and the end of it once all is released
	fdFirstInherited            // what is named in the testament, in its order
)

// A testament is what a process is told by the one before.
type handoffMessage struct {
	Names []string        // of the open files
	Note  json.RawMessage // see Start
}

// An Estate is what a process has from the one before, and what it will leave to the next. All methods may be called
// by any goroutine. A nil Estate has inherited nothing, and leaves nothing.
type State struct {
	note     json.RawMessage
	toParent *os.File // nil: nobody waits
	released chan struct{}

	mu        sync.Mutex
	unclaimed map[string][]*os.File // inherited, and not asked for yet
	owned     []namedFile           // in the order in which they were asked for
}

// A holding is what the next process inherits, if it is still open.
type namedFile struct {
	name string
	file syscall.Conn
}

// Claim returns what this process inherits. It is called once, before anything reads the environment.
func Claim() (*State, error) {
	e := &State{released: make(chan struct{}), unclaimed: map[string][]*os.File{}}
	if os.Getenv(envVar) == "" {
		close(e.released)
		return e, nil
	}
	os.Unsetenv(envVar) //nolint:errcheck // it was there
	down := inheritedFile(fdFromParent, "released")
	e.toParent = inheritedFile(fdToParent, "serving")
	var t handoffMessage
	if err := json.NewDecoder(down).Decode(&t); err != nil {
		return e, fmt.Errorf("read what this process inherits: %w", err)
	}
	e.note = t.Note
	for i, name := range t.Names {
		e.unclaimed[name] = append(e.unclaimed[name], inheritedFile(fdFirstInherited+i, name))
	}
	go e.awaitRelease(down)
	return e, nil
}

// awaitRelease ends when the process before has released all, or has ended.
func (e *State) awaitRelease(down *os.File) {
	io.Copy(io.Discard, down) //nolint:errcheck // it is the end that counts
	down.Close()              //nolint:errcheck // only read
	close(e.released)
}

// Inherits reports whether there was a process before this one.
func (e *State) IsSuccessor() bool { return e != nil && e.toParent != nil }

// Released is closed once the process before has let go of what only one can have, or has ended.
func (e *State) Released() <-chan struct{} {
	if e == nil {
		return closedChan
	}
	return e.released
}

var closedChan = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// Note reads what the process before has noted for this one into v, which stays as it is if there is nothing.
func (e *State) DecodeNote(v any) error {
	if e == nil || len(e.note) == 0 {
		return nil
	}
	return json.Unmarshal(e.note, v)
}

// Serving says that this process serves, or with an error that it will not. The process before goes by the first call.
func (e *State) ReportReady(err error) {
	if !e.IsSuccessor() {
		return
	}
	fromChild := readyMessage
	if err != nil {
		fromChild = err.Error()
	}
	e.toParent.WriteString(fromChild) //nolint:errcheck // if nobody reads it, nobody waits
	e.toParent.Close()                //nolint:errcheck // likewise
}

// serving is what a process says that serves; anything else is why it does not.
const readyMessage = "serving"

// Settle closes what was inherited and not asked for: nobody answers there any more.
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

// Listen is net.Listen for TCP.
func (e *State) Listen(address string) (net.Listener, error) {
	return inheritOrOpen(e, "tcp "+address, func() (net.Listener, error) { return net.Listen("tcp", address) }, net.FileListener)
}

// ListenUDP is net.ListenUDP.
func (e *State) ListenUDP(address *net.UDPAddr) (*net.UDPConn, error) {
	c, err := inheritOrOpen(e, "udp "+address.String(), func() (net.PacketConn, error) { return net.ListenUDP("udp", address) }, net.FilePacketConn)
	if err != nil {
		return nil, err
	}
	return c.(*net.UDPConn), nil
}

// Lock returns a file that is locked by being open, as lock makes it: an inherited one is so for both processes.
func (e *State) Lock(name string, lock func(name string) (*os.File, error)) (*os.File, error) {
	return inheritOrOpen(e, "lock "+name, func() (*os.File, error) { return lock(name) }, func(f *os.File) (*os.File, error) { return duplicate(f, name) })
}

// have returns what was inherited under a name, or else what open does, and notes it for the next process.
func inheritOrOpen[T any](e *State, name string, open func() (T, error), adopt func(*os.File) (T, error)) (T, error) {
	if e == nil {
		return open()
	}
	f := e.take(name)
	if f != nil {
		defer f.Close() //nolint:errcheck // what is adopted is a copy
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

// take returns the first file of a name, nil if there is none.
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

// copies are of all that is still open, for the next process.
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
			continue // it has been closed
		}
		open, names, files = append(open, h), append(names, h.name), append(files, f)
	}
	e.owned = open
	return names, files, nil
}
