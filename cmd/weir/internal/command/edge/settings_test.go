//go:build e2e

package edge

import (
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/traffic/roster"
)

func TestSharedSettings(t *testing.T) {
	digests := func(flags string) roster.Settings {
		c, r := NewConfig("weir"), &configReloader{effective: map[string]effectiveFlag{}}
		proxytest.Must(t, c.Parse(strings.Fields(flags)))
		r.recordEffective(c, reloadResult{})
		return r.sharedSettings.Load().digests()
	}
	f := func(a, b, want string) {
		t.Helper()
		got, other := "", digests(b)
		for name, digest := range digests(a) {
			if other[name] != digest {
				got += name
			}
		}
		if got != want {
			t.Errorf("%s and %s differ in %q, want %q", a, b, got, want)
		}
	}
	keys := func(text string) string { return "-admission.keys " + proxytest.File(t, "keys", []byte(text)) }
	f("-origin http://a -origin http://b", "-origin http://b/#weight=2,backup -origin http://a", "")
	f("-origin http://a", "-origin http://b", "origin")
	f("-origin http://ann:1@a", "-origin http://ann:2@a", "origin")
	f("-origin http://a -cluster.share off", "-origin http://b", "")
	f("-rule /a/#ttl=1m -rule /b/#ttl=1s", "-rule /b/#ttl=1s -rule /a/#ttl=1m", "")
	f("-rule /a/#ttl=1s", "-rule /a/#ttl=2s", "rule")
	f(keys("k1 a\nk2 b"), keys("# new\r\nk2\tb # June\r\n\r\nk1  a\r\n"), "")
	f(keys("k1 a#1"), keys("k1 a#2"), "admission.keys")
	f(keys("k1 a"), "", "admission.keys")
	f("-admission.per-edge 1 -cluster.redirect http://a -cache.memory 1GiB -http :1", "", "")
}
