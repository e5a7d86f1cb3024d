//go:build e2e

package credentials

import (
	"net/http/httptest"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// RSA, ECDSA and Ed25519 keys can be fetched from a real HTTP server.
func TestJWTFromURL(t *testing.T) {
	var s keyServer
	s.set(threeKeys(t))
	server := httptest.NewServer(&s)
	defer server.Close()
	j, err := newJWTVerifier(&Options{JWT: server.URL + "/keys", JWTAlgorithms: "RS256,ES256,EdDSA"},
		proxytest.Logger(t))
	if err != nil {
		t.Fatal(err)
	}
	_, err = j.verify(signedJWT(t, jwt.SigningMethodEdDSA, edKey, "d", goodClaims(nil)), jwtNow)
	wantReason(t, "before the first fetch", err, proxy.AuthUnavailable)
	if j.ready() == nil {
		t.Error("ready before the first fetch")
	}
	proxytest.Go(t, j.run)
	proxytest.WaitFor(t, "keys", func() bool { return j.ready() == nil })
	f := func(what, token string, want proxy.Reason) {
		t.Helper()
		_, err := j.verify(token, jwtNow)
		wantReason(t, what, err, want)
	}
	f("RS256", signedJWT(t, jwt.SigningMethodRS256, rsaKeys()[0], "r", goodClaims(nil)), "")
	f("ES256", signedJWT(t, jwt.SigningMethodES256, ecKey(), "e", goodClaims(nil)), "")
	f("EdDSA", signedJWT(t, jwt.SigningMethodEdDSA, edKey, "d", goodClaims(nil)), "")
	f("another key", signedJWT(t, jwt.SigningMethodRS256, rsaKeys()[1], "r", goodClaims(nil)), proxy.Unauthorized)
	f("none", signedJWT(t, jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, "r", goodClaims(nil)),
		proxy.Unauthorized)
	f("a public key as a secret", signedJWT(t, jwt.SigningMethodHS256, publicPEM(t, rsaKeys()[0]), "r",
		goodClaims(nil)), proxy.Unauthorized)
	if n := s.requests.Load(); n != 1 {
		t.Errorf("server got %d requests, want 1", n)
	}
}
