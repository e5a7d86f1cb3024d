package credentials

import (
	"fmt"
	"testing"

	"weir/proxy/proxytest"
)

// Each kind of file parses the same in every text encoding and line ending.
func TestFileEncodings(t *testing.T) {
	f := func(what, text string, read func([]byte) (string, error)) {
		t.Helper()
		want, err := read([]byte(text))
		if err != nil || want == "" {
			t.Fatalf("%s: %q, %v", what, want, err)
		}
		for as, saved := range proxytest.TextEncodings(text) {
			if got, err := read(saved); got != want || err != nil {
				t.Errorf("%s in %s: %q, %v, want %q", what, as, got, err, want)
			}
		}
	}
	keys := func(algorithm string) func([]byte) (string, error) {
		return func(b []byte) (string, error) {
			keys, err := jwtFileParser([]string{algorithm})(b)
			if err != nil {
				return "", err
			}
			return fmt.Sprint(keys[0]), nil
		}
	}
	const ha1 = "5d41402abc4b2a76b9719d911017c592"
	f("users", " anna : Weir:"+ha1+" \nzoë:Weir:"+ha1+" path=/live\n", func(b []byte) (string, error) {
		l, err := parseUsers(b, "Weir", nil, newPasswordHashLimiter(nil))
		if err != nil || l.byName["anna"] == nil || l.byName["zoë"] == nil {
			return "", err
		}
		return fmt.Sprint(l.byName["anna"].hash, l.byName["zoë"].grant.scope), nil
	})
	f("keys", "old 0123456789abcdef0123456789abcdef\nnew fedcba9876543210fedcba9876543210\n",
		func(b []byte) (string, error) {
			ring, err := parseKeys(b)
			return fmt.Sprintf("%q", ring), err
		})
	f("a JWKS", fmt.Sprintf("{\"keys\": [\n%s]}\n", jwkOf(t, edKey, "k1", "EdDSA", "")), keys("EdDSA"))
	f("a key in PEM", string(publicPEM(t, edKey)), keys("EdDSA"))
	f("a secret", "secret-that-is-long-enough-for-HS256\n", keys("HS256"))
	f("a secret of words", "ein Geheimnis für alle Kameras am Tor\n", keys("HS256"))
}

// A binary secret is used as it is, even if it starts with a byte order mark.
func TestBinarySecret(t *testing.T) {
	for _, begin := range []string{"\xff\xfe", "\xef\xbb\xbf", "a\x00", "\r\n"} {
		secret := begin + "\x01\x90\xc3\r\x00" + string(make([]byte, 32)) + "\x07"
		keys, err := parseJWTSecret([]byte(secret))
		if err != nil || len(keys) != 1 || string(keys[0].key.([]byte)) != secret {
			t.Errorf("%q is read as %q, %v", secret, keys, err)
		}
	}
}
