package credentials

import (
	"bytes"
	"encoding/base64"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weir/proxy"
)

// signedAt is the fixed current time of the signed-URL tests.
var signedAt = time.Unix(1_800_000_000, 0)

// keysText is the content of a signing key file for tests.
var keysText = []byte("k1 " + secretA + "\nk2 " + secretB + "\n")

// testRing returns the parsed keys of keysText.
func testRing(t testing.TB) keyring {
	t.Helper()
	k, err := parseKeys(keysText)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// signedToken signs c with the first test key. The token is valid for an hour unless c.Until is set.
func signedToken(t testing.TB, c Claim) string {
	t.Helper()
	if c.Until.IsZero() {
		c.Until = signedAt.Add(time.Hour)
	}
	token, err := Sign(keysText, "", c)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// signedBy signs an arbitrary payload, without validating it.
func signedBy(secret, payload string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(payload)) + "." +
		base64.RawURLEncoding.EncodeToString(signingKey{secret: []byte(secret)}.mac([]byte(payload)))
}

// reasonOf returns the reason of a refusal, or "" for any other error and for nil.
func reasonOf(err error) proxy.Reason {
	var r *proxy.Refusal
	if errors.As(err, &r) {
		return r.Reason
	}
	return ""
}

func TestSignedRoundTrip(t *testing.T) {
	f := func(c Claim, subject string) {
		t.Helper()
		c.Until = signedAt.Add(time.Hour)
		token := signedToken(t, c)
		if strings.ContainsAny(token, "/&;=+%? \n") || strings.Count(token, ".") != 1 {
			t.Errorf("token %s cannot stand in a URL", token)
		}
		g, err := testRing(t).verify(token, signedAt)
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		if subject != "" && strings.HasSuffix(subject, "…") {
			if n := strings.TrimSuffix(subject, "…"); !strings.HasPrefix(g.Subject, n) || len(g.Subject) != len(n)+12 {
				t.Errorf("%+v: subject %q, want %s", c, g.Subject, subject)
			}
		} else if g.Subject != subject {
			t.Errorf("%+v: subject %q, want %q", c, g.Subject, subject)
		}
		if g.class != c.Class || g.Max != c.Max || g.Path != c.Path || g.Token != token || !g.Until.Equal(c.Until) ||
			g.clientPrefix != c.Addr {
			t.Errorf("%+v gives %+v", c, g)
		}
		if !g.scope.Allows(c.Path) || !g.scope.Allows(strings.TrimSuffix(c.Path, "/")+"/x") {
			t.Errorf("%+v does not allow its own path", c)
		}
	}
	f(Claim{Path: "/vod/movie"}, "")
	f(Claim{Path: "/"}, "")
	f(Claim{Path: "/vod/ein schöner Movie;a=b&c"}, "")
	f(Claim{Path: "/cam", Class: "gold", Subject: "bob", Max: 2, Addr: netip.MustParsePrefix("10.0.0.0/8")}, "bob")
	f(Claim{Path: "/cam", Addr: netip.MustParsePrefix("2001:db8::/32")}, "")
	f(Claim{Path: "/cam", Max: 1}, "url-…")
	f(Claim{Path: "/" + strings.Repeat("x", 1000), Subject: strings.Repeat("s", 256), Class: strings.Repeat("c", 256)},
		strings.Repeat("s", 256))
}

func TestSignedKeys(t *testing.T) {
	c := Claim{Path: "/cam", Until: signedAt.Add(time.Hour)}
	second, err := Sign(keysText, "k2", c)
	if err != nil {
		t.Fatal(err)
	}
	f := func(keys, token string, want proxy.Reason) {
		t.Helper()
		k, err := parseKeys([]byte(keys))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := k.verify(token, signedAt); reasonOf(err) != want {
			t.Errorf("%v, want %q", err, want)
		}
	}
	f(string(keysText), second, "")
	f("k2 "+secretB, second, "")
	f("k1 "+secretA, second, proxy.Unauthorized)
	f("k2 "+secretA, second, proxy.Unauthorized)
}

func TestSignedRefusals(t *testing.T) {
	good := signedToken(t, Claim{Path: "/a"})
	payload, mac, _ := strings.Cut(good, ".")
	plain, _ := base64.RawURLEncoding.DecodeString(payload)
	f := func(name, token string, want proxy.Reason) {
		t.Helper()
		g, err := testRing(t).verify(token, signedAt)
		if reasonOf(err) != want || (g == nil) != (want != "") {
			t.Errorf("%s: %v %v, want %q", name, g, err, want)
		}
		if err != nil && token != "" && strings.Contains(err.Error(), token) {
			t.Errorf("%s: the token is in %v", name, err)
		}
	}
	tampered := func(old, new string) string {
		return base64.RawURLEncoding.EncodeToString(bytes.Replace(plain, []byte(old), []byte(new), 1)) + "." + mac
	}
	f("good", good, "")
	f("last second", signedToken(t, Claim{Path: "/a", Until: signedAt.Add(time.Second)}), "")
	f("expired now", signedToken(t, Claim{Path: "/a", Until: signedAt}), proxy.Forbidden)
	f("expired by a second", signedToken(t, Claim{Path: "/a", Until: signedAt.Add(-time.Second)}), proxy.Forbidden)
	f("another path", tampered("/a", "/b"), proxy.Unauthorized)
	f("a longer life", tampered("1800003600", "1900003600"), proxy.Unauthorized)
	f("another key's id", tampered("k1", "k2"), proxy.Unauthorized)
	f("unknown key", tampered("k1", "k9"), proxy.Unauthorized)
	f("no key", tampered("k1", ""), proxy.Unauthorized)
	f("expired and forged", tampered("1800003600", "1700003600"), proxy.Unauthorized)
	other := signedToken(t, Claim{Path: "/ab"})
	f("MAC of another token", payload+other[strings.Index(other, "."):], proxy.Unauthorized)
	f("MAC of another key", signedBy(secretB, string(plain)), proxy.Unauthorized)
	f("MAC cut", good[:len(good)-1], proxy.Unauthorized)
	f("MAC longer", good+"A", proxy.Unauthorized)
	f("no MAC", payload+".", proxy.Unauthorized)
	f("no payload", "."+mac, proxy.Unauthorized)
	f("padded", payload+"=."+mac, proxy.Unauthorized)
	f("line feed", "\n"+good, proxy.Unauthorized)
	f("line feed in the MAC", payload+"."+mac[:len(mac)-1]+"\n", proxy.Unauthorized)
	f("empty", "", proxy.Unauthorized)
	f("dots", "..", proxy.Unauthorized)
	f("overlong", signedBy(secretA, "weir1\nk1\n1800003600\n/a\n\n\n0\n"+strings.Repeat("x", 4096)), proxy.Unauthorized)
	f("other bits at the end", payload+"."+nonCanonicalBase64(mac), proxy.Unauthorized)
}

// nonCanonicalBase64 returns another encoding of the same bytes, by setting an unused trailing bit.
func nonCanonicalBase64(mac string) string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	last := strings.IndexByte(alphabet, mac[len(mac)-1])
	return mac[:len(mac)-1] + alphabet[last|1:last|1+1]
}

// A correctly signed but invalid payload is rejected. Third-party signing code could produce one.
func TestSignedMalformedPayload(t *testing.T) {
	f := func(payload string, want proxy.Reason) {
		t.Helper()
		if _, err := testRing(t).verify(signedBy(secretA, payload), signedAt); reasonOf(err) != want {
			t.Errorf("%q: %v, want %q", payload, err, want)
		}
	}
	f("weir1\nk1\n1800003600\n/a\n\n\n0\n", "")
	f("weir1\nk1\n1800003600\n\n\n\n0\n", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\n/a/\n\n\n0\n", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\n/a/../b\n\n\n0\n", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\na\n\n\n0\n", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\n/a\n10.0.0.0\n\n0\n", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\n/a\n\n\n\n", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\n/a\n\n\n-1\n", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\n/a\n\n\n0", proxy.Unauthorized)
	f("weir1\nk1\n1800003600\n/a\n\n\n0\nbob\n", proxy.Unauthorized)
	f("weir1\nk1\n\n/a\n\n\n0\n", proxy.Unauthorized)
	f("weir1\nk1\n99999999999999999999\n/a\n\n\n0\n", proxy.Unauthorized)
	f("weir1\nk1\n9223372036854775807\n/a\n\n\n0\n", proxy.Unauthorized)
	f("weir2\nk1\n1800003600\n/a\n\n\n0\n", proxy.Unauthorized)
	f("", proxy.Unauthorized)
}

func TestSignErrors(t *testing.T) {
	f := func(keys []byte, kid string, c Claim, want string) {
		t.Helper()
		if c.Until.IsZero() {
			c.Until = signedAt
		}
		token, err := Sign(keys, kid, c)
		if err == nil || token != "" || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secretA) {
			t.Errorf("%+v: %q %v, want %s", c, token, err, want)
		}
	}
	f(keysText, "k9", Claim{Path: "/a"}, `unknown key ID "k9"; the file has k1, k2`)
	f(nil, "", Claim{Path: "/a"}, "no keys")
	f(keysText, "", Claim{}, `write it as "/"`)
	f(keysText, "", Claim{Path: "a"}, `write it as "/a"`)
	f(keysText, "", Claim{Path: "/a/"}, `write it as "/a"`)
	f(keysText, "", Claim{Path: "//a/./b"}, `write it as "/a/b"`)
	f(keysText, "", Claim{Path: "/100%//a"}, `write it as "/100%/a"`)
	f(keysText, "", Claim{Path: "/a/../b"}, "invalid path")
	f(keysText, "", Claim{Path: `/a\b`}, "invalid path")
	f(keysText, "", Claim{Path: "/a\nb"}, "invalid path")
	f(keysText, "", Claim{Path: "/a", Until: time.Unix(0, 0)}, "needs an expiry")
	f(keysText, "", Claim{Path: "/a", Until: time.Unix(1e15, 0)}, "needs an expiry")
	f(keysText, "", Claim{Path: "/a", Max: -1}, "viewer limit")
	f(keysText, "", Claim{Path: "/a", Class: "a\nb"}, "class")
	f(keysText, "", Claim{Path: "/a", Subject: strings.Repeat("x", 257)}, "subject")
	f(keysText, "", Claim{Path: "/a", Addr: netip.MustParsePrefix("::ffff:10.0.0.0/104")}, "write them as IPv4")
	if _, err := Sign(keysText, "", Claim{Path: "/a"}); err == nil {
		t.Error("a token without an end")
	}
}

// verify returns only refusals as errors, and only grants with a canonical path and a future expiry.
func FuzzVerifySigned(f *testing.F) {
	f.Add(signedToken(f, Claim{Path: "/a"}), "")
	f.Add(signedToken(f, Claim{
		Path: "/a", Max: 2, Class: "gold", Subject: "bob", Addr: netip.MustParsePrefix("10.0.0.0/8"),
	}), "")
	f.Add("", "weir1\nk1\n1800003600\n/a\n\n\n0\n")
	f.Add("", "weir1\nk2\n1800003600\n/a\n10.1.2.3/8\n\n+1\nx")
	f.Add("a.b", "weir1\n\n")
	f.Fuzz(func(t *testing.T, token, payload string) {
		k := testRing(t)
		_, err := k.verify(token, signedAt)
		if err != nil && reasonOf(err) == "" {
			t.Errorf("%q: %v is no refusal", token, err)
		}
		g, err := k.verify(signedBy(secretA, payload), signedAt)
		if err != nil {
			return
		}
		if clean, err := proxy.CleanPath(g.Path); err != nil || clean != g.Path || g.Until.Unix() <= signedAt.Unix() {
			t.Errorf("%q is good for %q until %v", payload, g.Path, g.Until)
		}
	})
}

func BenchmarkVerifySigned(b *testing.B) {
	k, token := testRing(b), signedToken(b, Claim{Path: "/vod/movie", Class: "gold", Max: 2, Subject: "bob"})
	b.ReportAllocs()
	for b.Loop() {
		if _, err := k.verify(token, signedAt); err != nil {
			b.Fatal(err)
		}
	}
}
