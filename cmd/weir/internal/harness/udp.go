package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"

	"weir/proxy/proxytest"
)

// EvenUDP binds an even UDP port on host, as RTP requires (RFC 3550 §11). The port stays free when it is released:
// UDP clients bind all addresses, but neither the kernel nor ffmpeg nor gortsplib gives them a port below 5000.
func EvenUDP(host string) (c net.PacketConn, err error) {
	for range 100 {
		c, err = net.ListenPacket("udp", fmt.Sprint(host, ":", 4000+2*rand.N(500)))
		if err == nil {
			break
		}
	}
	return c, err
}

// FreeUDPAddr returns a loopback address that no other test uses.
func FreeUDPAddr(t testing.TB) string {
	c, err := EvenUDP(proxytest.Host())
	proxytest.Must(t, err)
	defer c.Close()
	return c.LocalAddr().String()
}
