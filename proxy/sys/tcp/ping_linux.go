package tcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	pingPollInterval = 50 * time.Millisecond
	// maxTick is how coarse the kernel's clock may be, so that an ACK from before the ping may seem that much newer.
	maxTick = 20 * time.Millisecond
)

var errNotEstablished = errors.New("the connection is not established")

// Ping returns nil once the peer's kernel has acknowledged anything on a connection. It sends no data, but has TCP
// keepalive probe a connection that has been idle for a second. It then sets the idle time of keepalive to keepAlive.
func Ping(ctx context.Context, socket syscall.RawConn, keepAlive time.Duration) error {
	began := time.Now()
	if err := setKeepAliveIdle(socket, time.Second); err != nil {
		return err
	}
	defer setKeepAliveIdle(socket, keepAlive) // it fails only if the socket is closed
	poll := time.NewTicker(pingPollInterval)
	defer poll.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-poll.C:
		}
		waited := time.Since(began)
		silence, err := sinceLastACK(socket)
		if err != nil || silence < waited-maxTick {
			return err
		}
	}
}

func setKeepAliveIdle(socket syscall.RawConn, idle time.Duration) error {
	var err error
	closed := socket.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(idle/time.Second))
	})
	if err = cmp.Or(closed, err); err != nil {
		return fmt.Errorf("set TCP_KEEPIDLE: %w", err)
	}
	return nil
}

func sinceLastACK(socket syscall.RawConn) (time.Duration, error) {
	var info *unix.TCPInfo
	var err error
	closed := socket.Control(func(fd uintptr) {
		info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	})
	if err = cmp.Or(closed, err); err != nil {
		return 0, fmt.Errorf("get TCP_INFO: %w", err)
	}
	if info.State != unix.BPF_TCP_ESTABLISHED {
		return 0, errNotEstablished
	}
	return time.Duration(info.Last_ack_recv) * time.Millisecond, nil
}
