//go:build e2e && !portable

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

// A client that reads slowly but steadily stays connected, even if the kernel blocks the writer for longer than its
// deadline.
func TestSlowReaderIsNotDisconnected(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "movie")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(name, 64<<20); err != nil {
		t.Fatal(err)
	}
	sendFile := func(w http.ResponseWriter, timeout time.Duration) error {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		w.Header().Set("Content-Length", fmt.Sprint(64<<20)) // enables sendfile
		ctl := http.NewResponseController(w)
		ctl.Flush() //nolint:errcheck // the copy reports it
		for {
			ctl.SetWriteDeadline(time.Now().Add(timeout)) //nolint:errcheck // the copy reports it
			if n, err := io.CopyN(w, f, 1<<20); err != nil {
				return fmt.Errorf("%d bytes of a file: %w", n, err)
			}
		}
	}
	type writeFunc = func(http.ResponseWriter, time.Duration) error
	f := func(what string, write writeFunc, configure func(*Config), dial func(*testing.T, *testFront) net.Conn) {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			proxytest.RetryWithLongerLimit(t, 500*time.Millisecond, func(timeout time.Duration) error {
				failed := make(chan error, 1)
				d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) {
					failed <- write(w, timeout)
				}}, configure)
				c := dial(t, d)
				fmt.Fprint(c, get)
				if err := readSteadily(t, c, timeout, failed); err != nil {
					return err
				}
				select { // the client has stopped reading
				case <-failed:
				case <-time.After(proxytest.Timeout):
					t.Error("still written to")
				}
				return nil
			})
		})
	}
	dialSmallBuffer := func(t *testing.T, dial func() (net.Conn, error)) net.Conn {
		c, err := dial()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.(*net.TCPConn).SetReadBuffer(64 << 10) //nolint:errcheck // a large buffer acknowledges in a few large steps
		return c
	}
	plain := func(t *testing.T, d *testFront) net.Conn { return dialSmallBuffer(t, d.dialHTTP) }
	configure, clientTLS := tlsFixture(t)
	f("HTTP", writeForever, func(*Config) {}, plain)
	f("a file", sendFile, func(*Config) {}, plain)
	f("HTTPS", writeForever, configure, func(t *testing.T, d *testFront) net.Conn {
		return tls.Client(dialSmallBuffer(t, d.dialHTTPS), clientTLS)
	})
}

// readSteadily reads 20 KiB ten times per timeout, for four timeouts, and expects the writer not to fail meanwhile.
func readSteadily(t *testing.T, c io.Reader, timeout time.Duration, failed <-chan error) error {
	p := newPacer(timeout / 10)
	io.CopyN(io.Discard, c, 16<<20) //nolint:errcheck // fast at first, so that the buffers grow
	for range 40 {
		p.sleep()
		_, err := io.CopyN(io.Discard, c, 20<<10)
		if len(failed) > 0 {
			err = <-failed
		}
		if err != nil {
			return p.disconnected(t, timeout, err)
		}
	}
	return nil
}
