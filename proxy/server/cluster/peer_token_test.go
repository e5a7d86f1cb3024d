package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// nodeWithKeys returns an idle node with the given keys. The first one signs.
func nodeWithKeys(t *testing.T, name string, keys ...string) *testNode {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte(strings.Join(keys, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	p := nodeConfig{name: name, options: Options{KeyFile: file}}.build(t)
	t.Cleanup(func() { p.kill() })
	return p
}

func TestPeerToken(t *testing.T) {
	const old, fresh = "00112233445566778899aabbccddeeff", "ffeeddccbbaa99887766554433221100"
	const foreign = "0123456789abcdef0123456789abcdef"
	a, b, rotated, outsider := nodeWithKeys(t, "a", old), nodeWithKeys(t, "b", old), nodeWithKeys(t, "c", fresh, old),
		nodeWithKeys(t, "d", foreign)
	now := time.Now()
	f := func(from *testNode, path string, at time.Time, want bool) {
		t.Helper()
		if got := b.verifyPeerTokenAt(from.peerTokenAt("/cam", at), path, now); got != want {
			t.Errorf("token of %s for /cam, made %v ago, used for %s: verified %v, want %v", from.self.Name,
				now.Sub(at), path, got, want)
		}
	}
	f(a, "/cam", now, true)
	f(a, "/cam", now.Add(-20*time.Second), true)
	f(a, "/cam", now.Add(-40*time.Second), false)
	f(a, "/cam", now.Add(40*time.Second), false)
	f(a, "/cam2", now, false)
	f(outsider, "/cam", now, false)
	f(rotated, "/cam", now, false) // signs with a key that b does not have yet
	if !rotated.verifyPeerTokenAt(a.peerTokenAt("/cam", now), "/cam", now) {
		t.Error("the previous key no longer verifies")
	}
}

func TestForgedPeerToken(t *testing.T) {
	b := nodeWithKeys(t, "b", "00112233445566778899aabbccddeeff")
	good := b.PeerToken("/cam")
	for _, token := range []string{"", ",", ",,", "a", good[:len(good)-2], good + "00", "x" + good,
		strings.Replace(good, "b,", "c,", 1),
		strings.ToUpper(good[:1]) + good[1:], strings.Repeat("a", 1000) + good,
		"b,99999999999999999999," + good[len(good)-64:]} {
		if b.VerifyPeerToken(token, "/cam") {
			t.Errorf("verified %q", token)
		}
	}
}

func TestNoPeerTokenWithoutKeys(t *testing.T) {
	a := nodeConfig{name: "a"}.build(t)
	t.Cleanup(func() { a.kill() })
	if m := a.PeerToken("/cam"); m != "" || a.VerifyPeerToken("a,1,00", "/cam") {
		t.Errorf("without keys, the token is %q or a forged one verifies", m)
	}
}
