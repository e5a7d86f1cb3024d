package catalog

import (
	"net/netip"
	"slices"
	"testing"

	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

func newCatalog(t *testing.T, sources ...string) *Catalog {
	t.Helper()
	groups, err := ParseGroups("239.1.0.0/16")
	proxytest.Must(t, err)
	entries, err := ParseSources(sources)
	proxytest.Must(t, err)
	c := New(groups)
	c.SetConfigured(entries)
	return c
}

func TestPrecedence(t *testing.T) {
	const own, group = "rtsp://own#always,backup=rtsp://spare", "/udp/239.1.2.3:5004"
	c := newCatalog(t, "/tv/a="+own)
	if _, ok := c.Group(group); !ok || c.Has(group) {
		t.Error("an allowed group is missing, or counts as a source")
	}
	c.SetListed(map[string]string{"/tv/a": "rtsp://a", "/tv/b": "rtsp://b#always", group: "rtsp://c"},
		[]source.List{{Path: "/tv"}})
	if target, _ := c.Listed("/tv/a"); target != "" || c.Target("/tv/a") != own {
		t.Errorf("the list replaces a -source with %q", target)
	}
	if _, ok := c.Group(group); ok {
		t.Error("a group replaces a listed source")
	}
	if got := c.Paths(); !slices.Equal(got, []string{"/tv/a", "/tv/b", group}) {
		t.Errorf("Paths = %q", got)
	}
	if got := c.Always(); !slices.Equal(got, []string{"/tv/a"}) {
		t.Errorf("Always = %q", got)
	}
	c.SetConfigured(nil)
	if target, list := c.Listed("/tv/a"); target != "rtsp://a" || list.Path != "/tv" {
		t.Errorf("without the -source: %q of %+v", target, list)
	}
}

func TestListedEntriesGoStale(t *testing.T) {
	f := func(what string, want bool, change func(*Catalog)) {
		t.Helper()
		c := newCatalog(t)
		c.SetListed(map[string]string{"/tv/a": "rtsp://a#backup=rtsp://b"}, nil)
		entries, err := c.ParseListed("/tv/a")
		if err != nil || len(entries) != 2 {
			t.Fatalf("%d entries, %v", len(entries), err)
		}
		change(c)
		for _, e := range entries {
			if !e.IsListed() || e.IsProbed() || c.IsCurrent(e) != want {
				t.Errorf("%s: %+v, want current = %v", what, e, want)
			}
		}
	}
	same := map[string]string{"/tv/a": "rtsp://a#backup=rtsp://b", "/tv/b": "rtsp://b"}
	f("another channel", true, func(c *Catalog) { c.SetListed(same, nil) })
	f("removed", false, func(c *Catalog) { c.SetListed(nil, nil) })
	f("another target", false, func(c *Catalog) { c.SetListed(map[string]string{"/tv/a": "rtsp://a"}, nil) })
	f("another server", false, func(c *Catalog) {
		c.SetListed(same, []source.List{{Path: "/tv", Server: netip.MustParseAddr("192.0.2.7")}})
	})
	f("configured", false, func(c *Catalog) { c.SetConfigured([]*Entry{{Source: "/tv/a"}}) })
}

func TestListWithLimitPullsOneVariant(t *testing.T) {
	c := newCatalog(t)
	c.SetListed(map[string]string{"/tv/a": "http://a", "/tv/b": "http://b#variants=3", "/free/a": "http://a"},
		[]source.List{{Path: "/tv", MaxPulls: 1}, {Path: "/free"}})
	for path, want := range map[string]int{"/tv/a": 1, "/tv/b": 3, "/free/a": 0} {
		if entries, err := c.ParseListed(path); err != nil || entries[0].Variants != want {
			t.Errorf("%s: %+v, %v; want %d variants", path, entries, err, want)
		}
	}
}
