package fetch

import (
	"net/netip"
	"testing"
)

// A remote origin cannot send the edge to a loopback, unspecified or link-local address.
func TestCheckDestination(t *testing.T) {
	const here = "10.0.0.5"
	f := func(origin, to string, want bool) {
		t.Helper()
		if err := checkDestination(netip.MustParseAddr(origin), netip.MustParseAddr(here),
			netip.MustParseAddr(to)); (err == nil) != want {
			t.Errorf("from %s to %s: %v", origin, to, err)
		}
	}
	for _, origin := range []string{"203.0.113.1", "10.0.0.1", "2001:db8::1"} {
		f(origin, "203.0.113.2", true)
		f(origin, "10.0.0.1", true)
		f(origin, "fd00::1", true)
		for _, to := range []string{
			"127.0.0.1", "127.8.8.8", "::1", "::ffff:127.0.0.1", "0.0.0.0", "::", "169.254.7.7",
			"::ffff:169.254.7.7", "fe80::7%eth0",
		} {
			f(origin, to, false)
		}
	}
	for _, origin := range []string{"127.0.0.1", "::1", "::ffff:127.0.0.1", here, "::ffff:" + here} {
		f(origin, "127.0.0.2", true)
		f(origin, "169.254.7.7", true)
	}
	for _, origin := range []string{"169.254.7.1", "fe80::1%eth0"} {
		f(origin, "169.254.7.7", true)
		f(origin, "127.0.0.1", false)
	}
	if checkDestination(netip.Addr{}, netip.Addr{}, netip.MustParseAddr("127.0.0.1")) == nil {
		t.Error("an origin without an address may redirect to loopback")
	}
}
