//go:build unix

package inherit_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/sys/inherit"
)

// TestMain also acts as the successor process that the tests start.
func TestMain(m *testing.M) {
	state, err := inherit.Claim()
	if !state.IsSuccessor() {
		proxytest.Main(m)
	}
	runSuccessor(state, err)
}

// runSuccessor is the successor's main function. It fails as the note requests, or serves one connection.
func runSuccessor(state *inherit.State, err error) {
	note := ""
	if err == nil {
		err = state.DecodeNote(&note)
	}
	if note == "die" {
		os.Exit(3)
	}
	if note == "refuse" {
		err = fmt.Errorf("the flags are wrong")
	}
	address := os.Args[1]
	l, listenErr := state.Listen(address)
	_, lockErr := state.Lock(os.Args[2], func(string) (*os.File, error) {
		return nil, fmt.Errorf("the lock is not inherited")
	})
	for _, more := range []error{listenErr, lockErr} {
		if err == nil {
			err = more
		}
	}
	state.CloseUnused()
	state.ReportReady(err)
	if err != nil {
		os.Exit(1)
	}
	c, err := l.Accept()
	if err == nil {
		<-state.CacheReleased()
		select {
		case <-state.Released():
			note = "too soon"
		default:
			fmt.Fprint(c, "waits, ")
		}
		<-state.Released()
		fmt.Fprint(c, note)
		c.Close()
	}
}

// A successor shares the listener with the old process, and is notified of ReleaseCache and of Release. One that fails
// reports why, and leaves the old process serving.
func TestSuccessor(t *testing.T) {
	state, err := inherit.Claim()
	proxytest.Must(t, err)
	const address = "127.0.0.1:0"
	l, err := state.Listen(address)
	proxytest.Must(t, err)
	defer l.Close()
	lock := filepath.Join(t.TempDir(), "lock")
	f, err := state.Lock(lock, os.Create)
	proxytest.Must(t, err)
	defer f.Close()
	start := func(note string) (*inherit.Successor, error) {
		return state.Start(exec.Command(os.Args[0], address, lock), note)
	}
	for note, want := range map[string]string{"refuse": "the flags are wrong", "die": "exit status 3"} {
		if _, err := start(note); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a process that is to %s: %v, want %q", note, err, want)
		}
	}
	accepts := func() {
		t.Helper()
		c, err := net.Dial("tcp", l.Addr().String())
		proxytest.Must(t, err)
		defer c.Close()
		got, err := l.Accept()
		proxytest.Must(t, err)
		got.Close()
	}
	accepts()
	h, err := start("hello")
	proxytest.Must(t, err)
	l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	proxytest.Must(t, err)
	defer c.Close()
	h.ReleaseCache()
	first := make([]byte, 1)
	_, err = io.ReadFull(c, first)
	proxytest.Must(t, err)
	h.Release()
	got, err := io.ReadAll(c)
	if got = append(first, got...); string(got) != "waits, hello" || err != nil {
		t.Errorf("the new process sent %q, %v", got, err)
	}
	if err := <-h.Ended; err != nil {
		t.Errorf("the new process: %v", err)
	}
}
