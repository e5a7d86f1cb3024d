package auth

import (
	"strings"
	"testing"

	"go.uber.org/goleak"

	"weir/proxy/format/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDigest(t *testing.T) {
	f := func(header, response string) {
		t.Helper()
		all := parseChallenges(header)
		if len(all) != 1 {
			t.Fatalf("challenge %q not read", header)
		}
		c := Client{User: "Mufasa", Password: "Circle Of Life", challenge: all[0], nonceCount: 1}
		got := c.digestResponse("GET", "/dir/index.html", "0a4f113b")
		if !strings.Contains(got, `response="`+response+`"`) ||
			!strings.Contains(got, `opaque="5ccc069c403ebaf9f0171e9517f40e41"`) {
			t.Errorf("%q yields %q, want response %s", header, got, response)
		}
	}
	common := `realm="testrealm@host.com", nonce="dcd98b7102dd2f0e8b11d0f600bfb0c093", ` +
		`opaque="5ccc069c403ebaf9f0171e9517f40e41"`
	f(`Digest qop="auth,auth-int", `+common, "6629fae49393a05397450978507c4ef1") // RFC 2617 §3.5
	f(`digest `+common+`, algorithm=MD5`, "670fd8c2df070c60b045671b8b24ff02")
}

func TestHandleChallenge(t *testing.T) {
	f := func(want string, headers ...string) {
		t.Helper()
		var h wire.Header
		for _, v := range headers {
			h.Add("WWW-Authenticate", v)
		}
		c := Client{User: "jo\"e", Password: "p"}
		ok := c.HandleChallenge(h)
		if got := c.Authorization("DESCRIBE", "rtsp://h/"); ok != (want != "") || !strings.HasPrefix(got, want) {
			t.Errorf("%q: %q, want %q", headers, got, want)
		}
	}
	f("Basic am8iZTpw", `Basic realm="x"`)
	f(`Digest username="jo\"e", realm="a, b"`, `Basic realm="x"`, `Digest realm="a, b",nonce="n"`)
	f(`Digest `, `Digest realm="x",nonce="n"`, `Basic realm="x"`)
	f("Basic ", `Digest realm="x",nonce="n",algorithm=SHA-1`, `Basic realm="x"`)
	// first one wins
	f(`Digest username="jo\"e", realm="a"`, `Digest realm="a",nonce="n",algorithm="SHA-256"`,
		`Digest realm="b",nonce="m"`)
	// in one header
	f(`Digest username="jo\"e", realm="a"`, `Basic realm="x", Digest realm = "a", nonce="n", qop="auth-int,auth"`)
	f("Basic ", `Negotiate, Basic realm="x, y"`)
	f(`Digest username="jo\"e", realm="a", nonce="n"`, `Digest realm="a" nonce="n" stale="FALSE"`) // without commas
	f("", `Digest realm="x",nonce="n",qop="auth-int"`)
	f("", `Digest realm="x"`)
	f("", `Bearer x`)
	f("")
}

// The expected values are the examples of RFC 7616 §3.9.1.
func TestHashes(t *testing.T) {
	f := func(algorithm, response string) {
		t.Helper()
		c := Client{User: "Mufasa", Password: "Circle of Life", nonceCount: 1}
		all := parseChallenges(`Digest realm="http-auth@example.org", qop="auth, auth-int", algorithm=` + algorithm +
			`, nonce="7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v", ` +
			`opaque="FQhe/qaU925kfnzjCev0ciny7QMkPqMAFRtzCUYo5tdS"`)
		c.challenge = all[0]
		got := c.digestResponse("GET", "/dir/index.html", "f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ")
		if !strings.Contains(got, `response="`+response+`"`) || !strings.Contains(got, "algorithm="+algorithm) {
			t.Errorf("%s: %q, want response %s", algorithm, got, response)
		}
	}
	f("MD5", "8ca523f5e9506fed4657c9700eebdbec")
	f("SHA-256", "753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1")
}

// No challenge causes a panic, and HandleChallenge succeeds exactly when Authorization then returns a value.
func FuzzHandleChallenge(f *testing.F) {
	f.Add(`Digest realm="a, b\"",nonce="n",qop="auth"`)
	f.Add(`Basic realm="x"`)
	f.Add(`Digest nonce=n,opaque=",="`)
	f.Fuzz(func(t *testing.T, s string) {
		c := Client{User: "u", Password: "p"}
		h := wire.Header{{Name: "WWW-Authenticate", Value: s}}
		if c.HandleChallenge(h) == (c.Authorization("DESCRIBE", "rtsp://h/") == "") {
			t.Errorf("%q: HandleChallenge and Authorization disagree", s)
		}
	})
}
