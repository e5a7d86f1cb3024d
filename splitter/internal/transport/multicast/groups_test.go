package multicast

import (
	"fmt"
	"net/netip"
	"testing"
)

func mustParseGroups(t *testing.T, s string) GroupRange {
	t.Helper()
	g, err := ParseGroups(s)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// Names get distinct groups, none of them flooded by switches, and a name gets the same group whenever that is free.
func TestGroupsAreDistinct(t *testing.T) {
	g := mustParseGroups(t, "239.128.0.0/22")
	has := map[netip.Addr]string{}
	taken := func(a netip.Addr) bool { return has[a] != "" }
	for i := range 3 * 256 {
		name := fmt.Sprint("/live/cam", i)
		again, _ := g.Choose(name, func(netip.Addr) bool { return false })
		free := has[again] == ""
		a, ok := g.Choose(name, taken)
		switch {
		case !ok || taken(a):
			t.Fatalf("%s gets %v, which %q has", name, a, has[a])
		case free && a != again:
			t.Errorf("%s gets %v, and alone %v", name, a, again)
		case !g.prefix.Contains(a) || isFlooded(a):
			t.Errorf("%s gets %v", name, a)
		case Port(a)%2 != 0 || Port(a) < 1024 || Port(a)+blockPorts > 32768:
			t.Errorf("%v has port %d", a, Port(a))
		}
		has[a] = name
	}
	if a, ok := g.Choose("one more", taken); ok {
		t.Errorf("there is another one, %v", a)
	}
}

func TestParseGroups(t *testing.T) {
	f := func(s string, ok bool) {
		t.Helper()
		if _, err := ParseGroups(s); (err == nil) != ok {
			t.Errorf("ParseGroups(%q): %v", s, err)
		}
	}
	f("239.20.0.0/16", true)
	f("239.20.1.2", true)
	f("232.1.0.0/16", true)
	f("224.0.0.0/4", true)
	f("239.20.1.2/16", true)
	f("224.0.0.0/24", false)
	f("239.128.0.7", false)
	f("10.0.0.0/8", false)
	f("224.0.0.0/3", false)
	f("ff0e::/16", false)
	f("239.20", false)
	f("", false)
}
