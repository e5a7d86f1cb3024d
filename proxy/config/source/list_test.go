package source

import (
	"net/netip"
	"testing"
)

func TestCheckReferral(t *testing.T) {
	for _, c := range []struct {
		from, to  string
		isAllowed bool
	}{
		{"192.0.2.7", "10.0.0.1", true}, {"::1", "127.0.0.2", true}, {"fe80::1", "fe80::2", true},
		{"192.0.2.7", "127.0.0.2", false}, {"192.0.2.7", "::ffff:127.0.0.1", false}, {"192.0.2.7", "0.0.0.0", false},
		{"192.0.2.7", "::%lo", false}, {"192.0.2.7", "fe80::2%lo", false}, {"127.0.0.1", "fe80::2", false},
	} {
		if err := CheckReferral(netip.MustParseAddr(c.from), netip.MustParseAddr(c.to)); (err == nil) != c.isAllowed {
			t.Errorf("from %s to %s: %v", c.from, c.to, err)
		}
	}
}
