package service

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"testing"

	"github.com/coreos/go-systemd/v22/daemon"

	"weir/proxy/proxytest"
)

// listenAsSystemd returns the notification socket of a service with a watchdog timeout of 3 ms.
func listenAsSystemd(t *testing.T) *net.UnixConn {
	addr := &net.UnixAddr{Net: "unixgram", Name: filepath.Join(t.TempDir(), "notify")}
	socket, err := net.ListenUnixgram("unixgram", addr)
	proxytest.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	t.Setenv("NOTIFY_SOCKET", addr.Name)
	t.Setenv("WATCHDOG_USEC", "3000")
	return socket
}

func TestWatchdogIsFedOnlyWhileLive(t *testing.T) {
	socket := listenAsSystemd(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	checks := 0
	NotifySystemd(ctx, func() error {
		if checks++; checks <= 2 {
			return nil
		}
		if checks == 10 {
			cancel()
		}
		return errors.New("not responding: cache")
	}, proxytest.Logger(t))
	_, err := daemon.SdNotify(false, "STATUS=end of the test")
	proxytest.Must(t, err)
	for _, want := range []string{"READY=1", "WATCHDOG=1", "WATCHDOG=1", "STATUS=end of the test"} {
		b := make([]byte, 100)
		n, err := socket.Read(b)
		if got := string(b[:n]); err != nil || got != want {
			t.Fatalf("systemd received %q, %v, want %q", got, err, want)
		}
	}
}
