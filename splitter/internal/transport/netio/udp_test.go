package netio

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// Two empty probation packets precede the first RTP packet, with the sequence numbers before it. A player needs two in
// a row to accept an SSRC (RFC 3550 §A.1).
func TestProbationPackets(t *testing.T) {
	t.Parallel()
	u, err := ListenUDP(nil, "127.0.0.1:0", &UDPDropCounters{})
	proxytest.Must(t, err)
	t.Cleanup(func() { u.Close() })
	player, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	t.Cleanup(func() { player.Close() })
	b, to := NewBatch(u), player.LocalAddr().(*net.UDPAddr)
	b.SendProbation()
	for seq := range byte(3) {
		b.AddRTP(append([]byte{0x80, 0xe0, 0, seq, 0, 0, 0, 1, 0, 0, 0, 2}, "video"...), to, netip.Addr{})
	}
	b.Send()
	proxytest.Must(t, player.SetReadDeadline(time.Now().Add(proxytest.Timeout)))
	for seq := uint16(0xfffe); seq != 3; seq++ {
		pkt := make([]byte, 2048)
		n, err := player.Read(pkt)
		proxytest.Must(t, err)
		pkt = pkt[:n]
		if !rtp.Valid(pkt) || rtp.Seq(pkt) != seq || rtp.SSRC(pkt) != 2 || (len(rtp.Payload(pkt)) > 0) != (seq < 3) {
			t.Errorf("packet %d is % x", seq, pkt)
		}
	}
}

// ListenUDP binds an even port and the next. Its errors name the flag.
func TestListenUDP(t *testing.T) {
	for range 10 {
		u, err := ListenUDP(nil, "127.0.0.1:0", &UDPDropCounters{})
		if err != nil {
			t.Fatal(err)
		}
		a, b := u.RTP.LocalAddr().(*net.UDPAddr).Port, u.RTCP.LocalAddr().(*net.UDPAddr).Port
		if a%2 != 0 || b != a+1 {
			t.Errorf("ports %d and %d, want an even port and the next", a, b)
		}
		if _, err := ListenUDP(nil, u.RTP.LocalAddr().String(), &UDPDropCounters{}); err == nil {
			t.Error("bound the same pair twice")
		} else if !strings.Contains(err.Error(), "-splitter.udp") {
			t.Errorf("the error does not name the flag: %v", err)
		}
		u.Close()
	}
	for _, bad := range []string{"127.0.0.1:20001", "nonsense", "127.0.0.1:99999"} {
		if u, err := ListenUDP(nil, bad, &UDPDropCounters{}); err == nil {
			u.Close()
			t.Errorf("%q: no error", bad)
		} else if !strings.Contains(err.Error(), "-splitter.udp") {
			t.Errorf("the error does not name the flag: %v", err)
		}
	}
}
