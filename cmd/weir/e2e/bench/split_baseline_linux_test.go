//go:build e2e

package bench

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// The baseline writer sends one frame of a 4 Mbit/s, 25 fps stream per burst.
const (
	baselinePacket   = 1316 // bytes
	baselineBurst    = 16   // packets
	baselineInterval = 40 * time.Millisecond
)

// sinksMain discards what the baseline writer sends. It prints one TCP address and then a line of UDP addresses, and
// returns when stdin is closed.
func sinksMain(sinks int, stdin io.Reader, stdout io.Writer) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go io.Copy(onlyWriter{io.Discard}, c) //nolint:errcheck // runs until the process exits
		}
	}()
	var addrs []string
	for range sinks {
		c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			return err
		}
		defer c.Close()
		c.SetReadBuffer(1 << 20) //nolint:errcheck // loss does not affect the measurement
		addrs = append(addrs, c.LocalAddr().String())
		go func() {
			for b := make([]byte, 2048); ; {
				if _, _, err := c.ReadFromUDPAddrPort(b); err != nil {
					return
				}
			}
		}()
	}
	fmt.Fprintln(stdout, l.Addr())
	fmt.Fprintln(stdout, strings.Join(addrs, ","))
	_, err = io.Copy(io.Discard, stdin)
	return err
}

// onlyWriter hides io.Discard's ReadFrom, which uses small buffers.
type onlyWriter struct{ io.Writer }

// baselineMain writes the same bursts to every sink: with UDP GSO to each address in to, or over that many TCP
// connections to one address. It returns when stdin is closed.
func baselineMain(transport, to string, sinks int, stdin io.Reader, stdout io.Writer) error {
	burst := make([]byte, baselinePacket*baselineBurst*envInt("BARE_TIMES", 1))
	send, err := baselineTCP(to, sinks, burst)
	if transport == "udp" {
		send, err = baselineUDP(strings.Split(to, ","), burst)
	}
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	ended := make(chan struct{})
	wg.Go(func() {
		tick := time.NewTicker(baselineInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				send()
			case <-ended:
				return
			}
		}
	})
	fmt.Fprintln(stdout, "writing")
	_, err = io.Copy(io.Discard, stdin)
	close(ended)
	wg.Wait()
	return err
}

func baselineTCP(to string, sinks int, burst []byte) (send func(), err error) {
	if strings.Contains(to, ",") {
		return nil, nil
	}
	conns := make([]net.Conn, sinks)
	for i := range conns {
		if conns[i], err = net.Dial("tcp", to); err != nil {
			return nil, err
		}
	}
	return func() {
		for _, c := range conns {
			c.Write(burst) //nolint:errcheck // only CPU time is measured
		}
	}, nil
}

func baselineUDP(to []string, burst []byte) (send func(), err error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 8<<20) //nolint:errcheck // a smaller buffer works too
	if err := unix.SetsockoptInt(fd, unix.SOL_UDP, unix.UDP_SEGMENT, baselinePacket); err != nil {
		return nil, os.NewSyscallError("setsockopt UDP_SEGMENT", err)
	}
	var addrs []*unix.SockaddrInet4
	for _, s := range to {
		a, err := net.ResolveUDPAddr("udp4", s)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, &unix.SockaddrInet4{Port: a.Port, Addr: [4]byte(a.IP.To4())})
	}
	return func() {
		for _, a := range addrs {
			unix.Sendto(fd, burst, 0, a) //nolint:errcheck // only CPU time is measured
		}
	}, nil
}
