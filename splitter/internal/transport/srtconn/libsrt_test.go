//go:build e2e

package srtconn

import (
	"bytes"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

// callWithLibsrt starts a receiver, which writes to the file that is returned.
func callWithLibsrt(t testing.TB, socket *net.UDPConn, query string) (*proxytest.Process, string) {
	proxytest.Need(t, "srt-live-transmit", "srt-tools")
	file := filepath.Join(t.TempDir(), "received")
	return proxytest.Start(t, exec.Command("sh", "-c", `exec srt-live-transmit -a:no "$0" file://con >"$1"`,
		"srt://"+socket.LocalAddr().String()+"?conntimeo=60000&peeridletimeo=60000&"+query, file)), file
}

func TestLibsrtFollowsKeyRotation(t *testing.T) {
	socket := listenUDP(t, net.IPv4(127, 0, 0, 1))
	cfg := Config{IsSender: true, Latency: 500 * time.Millisecond, WriteTimeout: time.Minute, KeyLifetime: 1}
	server := serve(t, NewSocket(socket, nil), nil, cfg, testPassphrase)
	p, file := callWithLibsrt(t, socket, "passphrase="+testPassphrase)
	c, key := <-server.conns, func(c *Conn) uint {
		c.mu.Lock()
		defer c.mu.Unlock()
		return uint(c.keys.active)
	}
	var want []byte
	for i := range 4 {
		before := key(c)
		want = append(want, frame(i)[:1000]...)
		c.Send(t.Context(), frame(i)[:1000]) //nolint:errcheck // Flush reports it
		proxytest.WaitFor(t, "the key changes", func() bool { return key(c) != before || c.Err() != nil })
	}
	proxytest.Must(t, c.Flush(t.Context()))
	c.Close()
	p.Wait() //nolint:errcheck // the file shows the result
	if got, _ := os.ReadFile(file); !bytes.Equal(got, want) {
		t.Fatal("libsrt has received something else:\n" + p.Output())
	}
}

// libsrt calls the code unknown if it is sent as gosrt does.
func TestLibsrtKnowsTheRejection(t *testing.T) {
	socket := listenUDP(t, net.IPv4(127, 0, 0, 1))
	l := NewListener(NewSocket(socket, nil), zap.NewNop(), func(r *Request) { r.Reject(RejectStatus(403)) })
	proxytest.Go(t, func(ctx context.Context) { l.Run(ctx, nil) })
	p, _ := callWithLibsrt(t, socket, "streamid=read:cam")
	// srt-live-transmit prints the reason at once, but may exit only after its connection timeout.
	defer p.Kill()
	proxytest.WaitFor(t, "libsrt to name the reason", func() bool {
		return strings.Contains(p.Output(), "Application-defined rejection reason")
	})
}
