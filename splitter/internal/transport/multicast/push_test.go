package multicast

import (
	"net/netip"
	"net/url"
	"strings"
	"testing"
)

func TestPushOptions(t *testing.T) {
	p, err := ParsePushURL(&url.URL{Scheme: "udp", Host: "239.1.1.1:5004"}, "ttl=2,rate=1M")
	if err != nil || p.Rate != 1e6 || p.Way.TTL != 2 {
		t.Errorf("%+v, %v", p, err)
	}
}

// A subnet's broadcast address is recognized from this machine's interfaces, and refused without the broadcast option.
func TestLocalBroadcast(t *testing.T) {
	t.Parallel()
	for addr, want := range map[string]bool{"127.255.255.255": true, "127.0.0.1": false, "239.1.1.1": false} {
		if got := isLocalBroadcast(netip.MustParseAddr(addr)); got != want {
			t.Errorf("%s: %v, want %v", addr, got, want)
		}
	}
	if _, err := (SocketConfig{TTL: 1}).Open(netip.MustParseAddr("127.255.255.255")); err == nil ||
		!strings.Contains(err.Error(), "#broadcast") {
		t.Errorf("%v, want how to have a broadcast", err)
	}
}
