package proxytest

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

var hosts atomic.Uint32

// Host returns a loopback address that no other running test uses. A port released there stays free, whereas on
// 127.0.0.1 any outgoing connection may take it. On systems other than Linux it returns 127.0.0.1.
func Host() string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	// The process ID separates test binaries that run in parallel.
	pid := uint32(os.Getpid())
	return fmt.Sprintf("127.%d.%d.%d", 1+pid>>8%254, pid&0xff, 1+hosts.Add(1)%254)
}

// usedAddrs holds the addresses that ClosedAddr has returned.
var usedAddrs sync.Map

// ClosedAddr returns an address with no listener, which no other test will use. It never returns the same one twice.
func ClosedAddr(t testing.TB) string {
	t.Helper()
	for {
		l, err := net.Listen("tcp", Host()+":0")
		if err != nil {
			t.Fatal(err)
		}
		addr := l.Addr().String()
		l.Close() //nolint:errcheck // nothing was accepted
		if _, twice := usedAddrs.LoadOrStore(addr, true); !twice {
			return addr
		}
	}
}
