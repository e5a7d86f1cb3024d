package credentials

import (
	"testing"
	"time"

	"weir/proxy"
)

// What somebody may see besides is what their credentials say, and nothing that a hook would have to be asked for.
func TestCanAccess(t *testing.T) {
	f := func(name string, c *Authenticator, granted *Grant, path string, want bool) {
		t.Helper()
		v := &proxy.Viewer{Path: "/"}
		if granted != nil {
			v.Grant = granted
		}
		if got := c.CanAccess(v, path, time.Now()); got != want {
			t.Errorf("%s: may(%q) = %v, want %v", name, path, got, want)
		}
	}
	f("no credentials are asked", nil, nil, "/cam", true)
	asks := &Authenticator{}
	f("a peer, or nobody", asks, nil, "/cam", false)
	f("a token for all", asks, &Grant{scope: PathPrefixes{"/"}}, "/cam", true)
	f("a token for a folder", asks, &Grant{scope: PathPrefixes{"/a"}}, "/a/cam", true)
	f("a token for another folder", asks, &Grant{scope: PathPrefixes{"/a"}}, "/b/cam", false)
	f("a hook", &Authenticator{hook: &authHook{}}, &Grant{}, "/cam", false)
}
