package front

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// TestSteadyViewerIsNotCut: who takes little, but all the time, gets all of his
// answer, though the kernel lets nobody write to him for longer than a write may
// take.
func TestSlowReaderIsNotDisconnected(t *testing.T) {
	t.Parallel()
	proxytest.Slow(t)
	name := filepath.Join(t.TempDir(), "film")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(name, 64<<20); err != nil {
		t.Fatal(err)
	}
	fileOf := func(w http.ResponseWriter, timeout time.Duration) error {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		w.Header().Set("Content-Length", fmt.Sprint(64<<20)) // it goes by sendfile
		ctl := http.NewResponseController(w)
		ctl.Flush() //nolint:errcheck // the copy says it
		for {
			ctl.SetWriteDeadline(time.Now().Add(timeout)) //nolint:errcheck // the copy says it
			if n, err := io.CopyN(w, f, 1<<20); err != nil {
				return fmt.Errorf("%d bytes of a file: %w", n, err)
			}
		}
	}
	f := func(what string, write func(http.ResponseWriter, time.Duration) error, configure func(*Config), dial func(*testing.T, *testFront) net.Conn) {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			proxytest.RetryWithLongerLimit(t, 500*time.Millisecond, func(timeout time.Duration) error {
				failed := make(chan error, 1)
				d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) { failed <- write(w, timeout) }}, configure)
				c := dial(t, d)
				fmt.Fprint(c, get)
				if err := readSteadily(c, timeout, failed); err != nil {
					return err
				}
				select { // he takes nothing any more
				case <-failed:
				case <-time.After(proxytest.Timeout):
					t.Error("still written to")
				}
				return nil
			})
		})
	}
	narrow := func(t *testing.T, dial func() (net.Conn, error)) net.Conn {
		c, err := dial()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.(*net.TCPConn).SetReadBuffer(64 << 10) //nolint:errcheck // with a large one he takes in few large steps
		return c
	}
	plain := func(t *testing.T, d *testFront) net.Conn { return narrow(t, d.dialHTTP) }
	configure, clientTLS := tlsFixture(t)
	f("HTTP", writeForever, func(*Config) {}, plain)
	f("a file", fileOf, func(*Config) {}, plain)
	f("HTTPS", writeForever, configure, func(t *testing.T, d *testFront) net.Conn { return tls.Client(narrow(t, d.dialHTTPS), clientTLS) })
}

// readSteadily takes 20 KiB ten times in the time that a write may take, for four such times. It
// returns how the writer has ended meanwhile, if it has.
func readSteadily(c io.Reader, timeout time.Duration, failed <-chan error) error {
	io.CopyN(io.Discard, c, 16<<20) //nolint:errcheck // fast at first, so that buffers grow
	tick := time.NewTicker(timeout / 10)
	defer tick.Stop()
	for range 40 {
		<-tick.C
		if _, err := io.CopyN(io.Discard, c, 20<<10); err != nil {
			return fmt.Errorf("reading: %w", err)
		}
		select {
		case err := <-failed:
			return fmt.Errorf("cut, though something was taken all the time: %w", err)
		default:
		}
	}
	return nil
}
