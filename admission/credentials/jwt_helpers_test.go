package credentials

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/MicahParks/jwkset"
	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// jwtNow is the fixed current time of the JWT tests.
var jwtNow = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// Test keys are generated once, because RSA key generation is slow.
var (
	rsaKeys = sync.OnceValue(func() [2]*rsa.PrivateKey { return [2]*rsa.PrivateKey{newRSA(2048), newRSA(2048)} })
	ecKey   = sync.OnceValue(func() *ecdsa.PrivateKey {
		k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			panic(err)
		}
		return k
	})
	edKey = ed25519.NewKeyFromSeed([]byte("a seed that is for tests, and so!"[:ed25519.SeedSize]))
)

func newRSA(bits int) *rsa.PrivateKey {
	k, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		panic(err)
	}
	return k
}

// jwkOf returns the public half of key as a JWK. algorithm and use may be empty.
func jwkOf(t testing.TB, key crypto.Signer, id, algorithm, use string) json.RawMessage {
	t.Helper()
	jwk, err := jwkset.NewJWKFromKey(key.Public(), jwkset.JWKOptions{Metadata: jwkset.JWKMetadataOptions{
		KID: id, ALG: jwkset.ALG(algorithm), USE: jwkset.USE(use),
	}})
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(jwk.Marshal())
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func jwksOf(t testing.TB, keys ...json.RawMessage) []byte {
	t.Helper()
	text, err := json.Marshal(map[string]any{"keys": keys})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// publicPEM returns the public half of key in PEM.
func publicPEM(t testing.TB, key crypto.Signer) []byte {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
}

// goodClaims returns a valid set of claims, overlaid with more.
func goodClaims(more jwt.MapClaims) jwt.MapClaims {
	c := jwt.MapClaims{"sub": "ann", "exp": jwtNow.Add(time.Hour).Unix()}
	for k, v := range more {
		c[k] = v
	}
	return c
}

func signedJWT(t testing.TB, m jwt.SigningMethod, key any, id string, c jwt.Claims) string {
	t.Helper()
	token := jwt.NewWithClaims(m, c)
	if id != "" {
		token.Header["kid"] = id
	}
	text, err := token.SignedString(key)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// fileJWT returns a verifier whose key file contains text.
func fileJWT(t testing.TB, text []byte, o Options) *jwtVerifier {
	t.Helper()
	o.JWT = proxytest.File(t, "keys", text)
	if o.JWTAlgorithms == "" {
		o.JWTAlgorithms = "RS256,ES256,EdDSA"
	}
	j, err := newJWTVerifier(&o, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	return j
}

// wantReason checks that err is a refusal with the given reason, or nil if want is empty.
func wantReason(t testing.TB, what string, err error, want proxy.Reason) {
	t.Helper()
	if err == nil {
		if want != "" {
			t.Errorf("%s: accepted, want %s", what, want)
		}
		return
	}
	r, ok := err.(*proxy.Refusal)
	if !ok {
		t.Fatalf("%s: error is a %T, want *proxy.Refusal: %v", what, err, err)
	}
	if r.Reason != want {
		t.Errorf("%s = %v, want %q", what, r, want)
	}
	if r.Reason == proxy.AuthUnavailable && r.RetryAfter <= 0 {
		t.Errorf("%s: refusal has no Retry-After", what)
	}
}

// A keyServer serves a replaceable JWKS and counts requests.
type keyServer struct {
	text     atomic.Pointer[[]byte] // nil causes status 500
	requests atomic.Int64
}

func (s *keyServer) set(text []byte) { s.text.Store(&text) }

func (s *keyServer) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	s.requests.Add(1)
	if text := s.text.Load(); text != nil {
		_, _ = w.Write(*text)
		return
	}
	http.Error(w, "not now", http.StatusInternalServerError)
}
