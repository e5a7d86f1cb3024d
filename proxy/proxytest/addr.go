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

// Host returns an IP address of this machine that no other test uses at this time. A port that is
// given back there stays free, while on 127.0.0.1 any connection may take it. Only Linux has such
// addresses; elsewhere it is 127.0.0.1.
func Host() string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	// Test binaries that run side by side have other process ids.
	pid := uint32(os.Getpid())
	return fmt.Sprintf("127.%d.%d.%d", 1+pid>>8%254, pid&0xff, 1+hosts.Add(1)%254)
}

// closed are the addresses that ClosedAddr has returned.
var usedAddrs sync.Map

// ClosedAddr returns an address on which nobody listens, and nobody will who was not given it;
// never the same one twice.
func ClosedAddr(t testing.TB) string {
	t.Helper()
	for {
		l, err := net.Listen("tcp", Host()+":0")
		if err != nil {
			t.Fatal(err)
		}
		addr := l.Addr().String()
		l.Close() //nolint:errcheck // nobody was there
		if _, twice := usedAddrs.LoadOrStore(addr, true); !twice {
			return addr
		}
	}
}
