//go:build !portable

package rtsp

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
)

// A paused or UDP viewer receives nothing on its connection for hours, and is not stalled: only unacknowledged data
// counts. TCP_USER_TIMEOUT is not set, because it would close such a viewer after one lost probe.
func TestIdleViewerStays(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{lag: time.Hour})
	raw, now, of := r.connWriter.raw, time.Now(), tcpAckProgress{}
	later := func() bool {
		now = now.Add(2 * time.Second)
		return of.isProgressing(raw, now, time.Second)
	}
	for range 100 {
		if !later() {
			t.Fatal("an idle viewer counts as stalled")
		}
	}
	var limit int
	err := raw.Control(func(fd uintptr) {
		limit, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	})
	if err != nil || limit != 0 {
		t.Errorf("TCP_USER_TIMEOUT is %d ms, %v, want none", limit, err)
	}
	r.cam.SendFrame(true, 8, r.at)
	r.play()
	r.fillSocket()
	proxytest.WaitFor(t, "a viewer that reads nothing counts as stalled", func() bool { return !later() })
}
