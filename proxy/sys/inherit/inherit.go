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
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// envVar is the environment variable that marks a process as started by an upgrade. The old process sends the list of
// inherited files through a pipe.
const envVar = "WEIR_INHERITS"

// The file descriptors that the new process of an upgrade inherits. They are numbered from 3, after standard error.
const (
	fdToParent       = 3 + iota // carries readyMessage or an error text
	fdFromParent                // carries a handoffMessage, and then cacheReleasedMessage; EOF means released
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

	cacheReleased chan struct{}

	mu        sync.Mutex
	unclaimed map[string][]*os.File // inherited, but not requested yet
	owned     []inheritableFile     // in the order of their requests
}

// An inheritableFile is a socket or lock that a successor inherits if it is still open.
type inheritableFile struct {
	name string
	file syscall.Conn
}

// Claim returns what this process has inherited. Call it once, before anything reads the environment.
func Claim() (*State, error) {
	state := &State{released: make(chan struct{}), unclaimed: map[string][]*os.File{}}
	state.cacheReleased = make(chan struct{})
	if os.Getenv(envVar) == "" {
		close(state.cacheReleased)
		close(state.released)
		return state, nil
	}
	os.Unsetenv(envVar) //nolint:errcheck // the name is valid
	down := inheritedFile(fdFromParent, "released")
	state.toParent = inheritedFile(fdToParent, "serving")
	var t handoffMessage
	if err := json.NewDecoder(down).Decode(&t); err != nil {
		return state, fmt.Errorf("read the state inherited from the old process: %w", err)
	}
	state.note = t.Note
	for i, name := range t.Names {
		state.unclaimed[name] = append(state.unclaimed[name], inheritedFile(fdFirstInherited+i, name))
	}
	go state.awaitRelease(down)
	return state, nil
}

// cacheReleasedMessage is the byte that ReleaseCache sends. Older releases neither send it nor look for it.
const cacheReleasedMessage = 'c'

// awaitRelease closes the channels of CacheReleased and Released as the old process releases its resources, or exits.
func (s *State) awaitRelease(down *os.File) {
	bufio.NewReader(down).ReadBytes(cacheReleasedMessage) // EOF releases the cache too
	close(s.cacheReleased)
	io.Copy(io.Discard, down) //nolint:errcheck // only EOF matters
	down.Close()              //nolint:errcheck // read-only
	close(s.released)
}

// IsSuccessor reports whether this process was started by an upgrade.
func (s *State) IsSuccessor() bool { return s != nil && s.toParent != nil }

// Released returns a channel that is closed once the old process has given up its exclusive resources, or has exited.
func (s *State) Released() <-chan struct{} {
	if s == nil {
		return closedChan
	}
	return s.released
}

// CacheReleased is like [State.Released] for the directory of the disk cache, which the old process may give up sooner.
func (s *State) CacheReleased() <-chan struct{} {
	if s == nil {
		return closedChan
	}
	return s.cacheReleased
}

var closedChan = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// DecodeNote unmarshals into v the JSON value that the old process passed to [State.Start]. If there is none, v is
// unchanged.
func (s *State) DecodeNote(v any) error {
	if s == nil || len(s.note) == 0 {
		return nil
	}
	return json.Unmarshal(s.note, v)
}

// ReportReady reports to the old process that this one is ready, or, if err is not nil, why it failed. Only the first
// call counts.
func (s *State) ReportReady(err error) {
	if !s.IsSuccessor() {
		return
	}
	fromChild := readyMessage
	if err != nil {
		fromChild = err.Error()
	}
	s.toParent.WriteString(fromChild) //nolint:errcheck // the parent may have exited
	s.toParent.Close()                //nolint:errcheck // likewise
}

// readyMessage is what a successor sends when it is ready. Any other text is an error message.
const readyMessage = "serving"

// CloseUnused closes the inherited descriptors that this process has not asked for, so that clients do not connect to a
// port that is no longer served.
func (s *State) CloseUnused() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, files := range s.unclaimed {
		for _, f := range files {
			f.Close() //nolint:errcheck // nothing was written
		}
	}
	s.unclaimed = nil
}

// Listen is like [net.Listen] for TCP, but returns the inherited listener if there is one.
func (s *State) Listen(address string) (net.Listener, error) {
	return inheritOrOpen(s, "tcp "+address, func() (net.Listener, error) { return net.Listen("tcp", address) },
		net.FileListener)
}

// ListenUDP is like [net.ListenUDP], but returns the inherited socket if there is one.
func (s *State) ListenUDP(address *net.UDPAddr) (*net.UDPConn, error) {
	c, err := inheritOrOpen(s, "udp "+address.String(),
		func() (net.PacketConn, error) { return net.ListenUDP("udp", address) }, net.FilePacketConn)
	if err != nil {
		return nil, err
	}
	return c.(*net.UDPConn), nil
}

// Lock returns the inherited lock file, or else calls lock. The lock is held while the file is open, so both processes
// share an inherited one.
func (s *State) Lock(name string, lock func(name string) (*os.File, error)) (*os.File, error) {
	return inheritOrOpen(s, "lock "+name, func() (*os.File, error) { return lock(name) },
		func(f *os.File) (*os.File, error) { return duplicate(f, name) })
}

// inheritOrOpen returns the resource inherited under name, or else calls open, and registers the result for the next
// upgrade.
func inheritOrOpen[T any](s *State, name string, open func() (T, error), adopt func(*os.File) (T, error)) (T, error) {
	if s == nil {
		return open()
	}
	f := s.take(name)
	if f != nil {
		defer f.Close() //nolint:errcheck // adopt duplicates it
		open = func() (T, error) { return adopt(f) }
	}
	opened, err := open()
	if err != nil {
		return opened, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, ok := any(opened).(syscall.Conn); ok {
		s.owned = append(s.owned, inheritableFile{name, c})
	}
	return opened, nil
}

// take removes and returns the first unclaimed file with the given name, or nil.
func (s *State) take(name string) *os.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := s.unclaimed[name]
	if len(files) == 0 {
		return nil
	}
	s.unclaimed[name] = files[1:]
	return files[0]
}

// duplicateAll returns duplicates of all registered descriptors that are still open.
func (s *State) duplicateAll() (names []string, files []*os.File, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	open := s.owned[:0]
	for _, h := range s.owned {
		f, err := duplicate(h.file, h.name)
		switch {
		case errors.Is(err, errors.ErrUnsupported):
			return nil, nil, err
		case err != nil:
			continue // already closed
		}
		open, names, files = append(open, h), append(names, h.name), append(files, f)
	}
	s.owned = open
	return names, files, nil
}
