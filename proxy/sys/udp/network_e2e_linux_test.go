//go:build e2e && !portable

package udp

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
)

// enterNamespace moves the test's goroutine into a new network namespace and runs commands there.
func enterNamespace(t *testing.T, commands ...string) {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		proxytest.Missing(t, "root, to create a network namespace: "+err.Error(), "")
	}
	for _, c := range append([]string{"ip link set lo up"}, commands...) {
		args := strings.Fields(c)
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			proxytest.Missing(t, fmt.Sprintf("%s: %v: %s", c, err, out), "iproute2")
		}
	}
}

func listenReceiver(t *testing.T, ip string) (*net.UDPConn, *net.UDPAddr) {
	t.Helper()
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(ip)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	SetReceiveBuffer(c, BufferSize)
	c.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // Read reports it
	return c, c.LocalAddr().(*net.UDPAddr)
}

// A burst of three times the default send buffer arrives complete over a link with a queue.
func TestBurstExceedsSendBuffer(t *testing.T) {
	enterNamespace(t, "tc qdisc add dev lo root tbf rate 200mbit burst 128k limit 100m")
	for _, isShared := range []bool{false, true} {
		p, err := Listen(net.UDPAddr{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		const defaultMax, count = 212992, 1000
		p.RTP.SetWriteBuffer(defaultMax) //nolint:errcheck // shrinking cannot fail
		if isShared {
			p.OpenSendSockets()
			proxytest.Must(t, unix.SetsockoptInt(int(p.sendOnly.Fd()), unix.SOL_SOCKET, unix.SO_SNDBUF, defaultMax))
		}
		c, to := listenReceiver(t, "127.0.0.1")
		l, _ := p.Batches()
		for i := range uint16(count) {
			l.Add(binary.BigEndian.AppendUint16(make([]byte, 1398), i), to)
		}
		lost, seen, b := l.Send(), map[uint16]bool{}, make([]byte, 2000)
		for len(seen) < count {
			if n, err := c.Read(b); err != nil || n != 1400 {
				t.Fatalf("shared %v: after %d datagrams, %d lost: %d bytes, %v", isShared, len(seen), lost, n, err)
			}
			seen[binary.BigEndian.Uint16(b[1398:])] = true
		}
	}
}

func TestSourceAddress(t *testing.T) {
	enterNamespace(t, "ip addr add fd00::2/128 dev lo nodad")
	for _, c := range []struct{ bind, to, from, want string }{
		{"::", "127.0.0.1", "127.0.0.2", "127.0.0.2"},
		{"::", "::1", "fd00::2", "fd00::2"},
		{"::", "127.0.0.1", "192.0.2.1", "127.0.0.1"}, // the host no longer has the address
		{"::", "::1", "fd00::3", "::1"},
		{"127.0.0.3", "127.0.0.1", "127.0.0.2", "127.0.0.3"},
	} {
		p, err := Listen(net.UDPAddr{IP: net.ParseIP(c.bind)})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		p.OpenSendSockets()
		receiver, to := listenReceiver(t, c.to)
		rtp, rtcp := p.Batches()
		for _, l := range []*Batch{rtp, rtcp} {
			sizes := []int{10, 100, 100, 50} // a single datagram, then a GSO message
			for _, size := range sizes {
				l.AddFrom(make([]byte, size), to, netip.MustParseAddr(c.from))
			}
			l.Send()
			for _, size := range sizes {
				n, from, err := receiver.ReadFromUDPAddrPort(make([]byte, 2000))
				if err != nil || n != size || from.Addr().String() != c.want {
					t.Fatalf("%+v: %d bytes from %v, %v; want %d bytes", c, n, from, err, size)
				}
			}
		}
	}
}
