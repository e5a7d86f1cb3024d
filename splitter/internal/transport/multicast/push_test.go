package multicast

import (
	"net/netip"
	"strings"
	"testing"
)

func TestParsePushes(t *testing.T) {
	f := func(s, want string) {
		t.Helper()
		all, err := ParsePushes(s)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("ParsePushes(%q): %v, %v, want %q", s, all, err, want)
		}
	}
	f("", "")
	f("/live/cam=udp://239.1.1.1:5004", "")
	f("/live/cam=udp://@239.1.1.1:5004#ttl=15,interface=eth1,rate=8Mbit/s,name=Front%20door,silent", "")
	f("/live/cam=rtp://10.0.0.9:5004#plain", "")
	f("/live/cam=udp://10.0.0.255:5004#broadcast", "")
	f("/live/cam=udp://255.255.255.255:5004", "#broadcast")
	f("/live/cam=udp://239.1.1.1:5004#broadcast", "is a multicast group")
	f("/live/cam=udp://239.0.0.1:5004", "switches")
	f("/live/cam=udp://239.1.1.1:5004#plain", "plain requires rtp")
	f("/live/cam=rtp://239.1.1.1:5005", "even")
	f("/live/cam=rtp://239.1.1.1:65534#plain", "at most 65472")
	f("/live/cam=rtp://239.1.1.1:5004#ttl=0", "TTL 0")
	f("/live/cam=rtp://239.1.1.1:5004#loud", "loud: unknown option")
	f("/live/cam=srt://239.1.1.1:5004", "must be PATH=")
	f("/live/cam=udp://example.com:5004", "IPv4")
	f("udp://239.1.1.1:5004", "must be PATH=")
	f("/a=udp://239.1.1.1:5004 /b=udp://239.1.1.1:5004", "/a is already pushed")
	if all, err := ParsePushes("/a=udp://239.1.1.1:5004#ttl=2,rate=1M,/b=rtp://239.1.1.2:5004"); err != nil ||
		len(all) != 2 || all[0].Rate != 1e6 || all[1].Path != "/b" {
		t.Errorf("%+v, %v", all, err)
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
