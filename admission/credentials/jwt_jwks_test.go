package credentials

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// inProcessClient returns an HTTP client that calls h directly, for use under synctest.
func inProcessClient(h http.Handler) *http.Client {
	return &http.Client{Transport: handlerTransport{h}}
}

type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, req)
	return w.Result(), nil
}

// withFakeClockJWKS runs f under synctest with a verifier that fetches its keys from s. It returns the log.
func withFakeClockJWKS(t *testing.T, s *keyServer, f func(t *testing.T, j *jwtVerifier)) *observer.ObservedLogs {
	rsaKeys() // generate the shared keys outside the bubble
	ecKey()
	core, logs := observer.New(zap.DebugLevel)
	synctest.Test(t, func(t *testing.T) {
		j, err := newJWTVerifier(&Options{JWT: "https://me:hush@id.example/keys?hush",
			JWTAlgorithms: "RS256,ES256,EdDSA"}, zap.New(core))
		if err != nil {
			t.Fatal(err)
		}
		j.remote.client = inProcessClient(s)
		proxytest.Go(t, j.run)
		synctest.Wait()
		f(t, j)
	})
	for _, e := range logs.All() {
		if text := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(text, "hush") {
			t.Errorf("log has a secret: %s", text)
		}
	}
	return logs
}

// Until the first fetch succeeds, tokens get AuthUnavailable, and the fetch is retried with backoff.
func TestJWKSDownAtStart(t *testing.T) {
	var s keyServer
	token := signedJWT(t, jwt.SigningMethodEdDSA, edKey, "d", goodClaims(nil))
	logs := withFakeClockJWKS(t, &s, func(t *testing.T, j *jwtVerifier) {
		_, err := j.verify(token, jwtNow)
		wantReason(t, "down", err, proxy.AuthUnavailable)
		if err := j.ready(); err == nil || !strings.Contains(err.Error(), "HTTP status 500") ||
			strings.Contains(err.Error(), "hush") {
			t.Errorf("ready() = %v, want why not", err)
		}
		time.Sleep(10 * time.Minute)
		if n := s.requests.Load(); n < 10 || n > 20 {
			t.Errorf("%d requests in ten minutes", n)
		}
		s.set(threeKeys(t))
		time.Sleep(jwksRetryMax)
		synctest.Wait()
		_, err = j.verify(token, jwtNow)
		wantReason(t, "up again", err, "")
		if err := j.ready(); err != nil {
			t.Errorf("ready() = %v", err)
		}
	})
	if n := logs.FilterMessage("JWKS fetch failed").Len(); n != 1 {
		t.Errorf("%d lines about one failure, want 1", n)
	}
	if n := logs.FilterMessage("JWKS fetch has recovered").Len(); n != 1 {
		t.Errorf("%d lines about its end, want 1", n)
	}
}

// The last good keys stay in use when the server fails or sends an invalid or oversized JWKS.
func TestJWKSKeepsLastGoodKeys(t *testing.T) {
	var s keyServer
	s.set(threeKeys(t))
	token := signedJWT(t, jwt.SigningMethodEdDSA, edKey, "d", goodClaims(nil))
	withFakeClockJWKS(t, &s, func(t *testing.T, j *jwtVerifier) {
		for _, bad := range [][]byte{nil, []byte("{}"), bytes.Repeat([]byte(" "), maxJWKS+1)} {
			if s.set(bad); bad == nil {
				s.text.Store(nil)
			}
			asked := s.requests.Load()
			time.Sleep(2 * jwksInterval)
			if s.requests.Load() == asked {
				t.Error("no fetch in ten minutes")
			}
			_, err := j.verify(token, jwtNow)
			wantReason(t, "down", err, "")
			proxytest.WantDegraded(t, "down", j.ready(), "JWKS", "id.example")
			if strings.Contains(j.ready().Error(), "hush") {
				t.Errorf("ready() has a secret: %v", j.ready())
			}
		}
		s.set(threeKeys(t))
		time.Sleep(jwksRetryMax)
		synctest.Wait()
		if err := j.ready(); err != nil {
			t.Errorf("ready() = %v", err)
		}
	})
}

func TestOneFailedJWKSFetchIsNoProblem(t *testing.T) {
	var s keyServer
	s.set(threeKeys(t))
	withFakeClockJWKS(t, &s, func(t *testing.T, j *jwtVerifier) {
		s.text.Store(nil)
		time.Sleep(jwksInterval + jwksRetryMin/2)
		if err := j.ready(); err != nil || s.requests.Load() != 2 {
			t.Errorf("ready() = %v after %d requests", err, s.requests.Load())
		}
	})
}

// The first token with a new key ID triggers a fetch and succeeds. The removed key then fails.
func TestJWKSRotation(t *testing.T) {
	var s keyServer
	s.set(jwksOf(t, jwkOf(t, rsaKeys()[0], "old", "", "sig")))
	before := signedJWT(t, jwt.SigningMethodRS256, rsaKeys()[0], "old", goodClaims(nil))
	after := signedJWT(t, jwt.SigningMethodRS256, rsaKeys()[1], "new", goodClaims(nil))
	withFakeClockJWKS(t, &s, func(t *testing.T, j *jwtVerifier) {
		changes := 0
		j.changed = func() { changes++ }
		_, err := j.verify(before, jwtNow)
		wantReason(t, "the key there is", err, "")

		time.Sleep(jwksMinInterval)
		s.set(jwksOf(t, jwkOf(t, rsaKeys()[1], "new", "", "sig")))
		began := time.Now()
		_, err = j.verify(after, jwtNow)
		wantReason(t, "the new key", err, "")
		_, err = j.verify(before, jwtNow)
		wantReason(t, "the withdrawn key", err, proxy.Unauthorized)
		if d := time.Since(began); d != 0 {
			t.Errorf("that took %v", d)
		}
		if n := s.requests.Load(); n != 2 {
			t.Errorf("%d requests, want 2", n)
		}
		time.Sleep(3 * jwksInterval)
		if changes != 1 {
			t.Errorf("%d change notifications, want 1", changes)
		}
	})
}

func TestJWKSRotationUnderTheSameKeyID(t *testing.T) {
	var s keyServer
	s.set(jwksOf(t, jwkOf(t, rsaKeys()[0], "k", "", "sig")))
	after := signedJWT(t, jwt.SigningMethodRS256, rsaKeys()[1], "k", goodClaims(nil))
	withFakeClockJWKS(t, &s, func(t *testing.T, j *jwtVerifier) {
		s.set(jwksOf(t, jwkOf(t, rsaKeys()[1], "k", "", "sig")))
		_, err := j.verify(after, jwtNow)
		wantReason(t, "within the rate limit", err, proxy.Unauthorized)
		time.Sleep(jwksMinInterval)
		_, err = j.verify(after, jwtNow)
		wantReason(t, "after it", err, "")
	})
}

// Tokens with made-up key IDs cause at most one fetch per jwksMinInterval.
func TestJWKSUnknownKey(t *testing.T) {
	var s keyServer
	s.set(threeKeys(t))
	withFakeClockJWKS(t, &s, func(t *testing.T, j *jwtVerifier) {
		var tokens []string
		for i := range 100 {
			tokens = append(tokens, signedJWT(t, jwt.SigningMethodEdDSA, edKey, fmt.Sprint("made up ", i),
				goodClaims(nil)))
		}
		all := func() {
			var wg sync.WaitGroup
			for _, token := range tokens {
				wg.Go(func() {
					_, err := j.verify(token, jwtNow)
					wantReason(t, "an unknown key", err, proxy.Unauthorized)
				})
			}
			wg.Wait()
		}
		f := func(want int64) {
			t.Helper()
			if all(); s.requests.Load() != want {
				t.Errorf("%d requests, want %d", s.requests.Load(), want)
			}
		}
		f(1) // the initial fetch has just happened
		time.Sleep(jwksMinInterval)
		f(2)
		f(2)
		time.Sleep(jwksMinInterval - time.Nanosecond)
		f(2)
		time.Sleep(time.Nanosecond)
		f(3)
	})
}

// While the JWKS server hangs, a token with an unknown key ID waits at most jwksWaitTimeout, and known keys keep
// working.
func TestJWKSHangs(t *testing.T) {
	var s keyServer
	s.set(threeKeys(t))
	unknown := signedJWT(t, jwt.SigningMethodEdDSA, edKey, "x", goodClaims(nil))
	withFakeClockJWKS(t, &s, func(t *testing.T, j *jwtVerifier) {
		j.remote.client.Transport = hangingTransport{}
		time.Sleep(jwksMinInterval)
		began := time.Now()
		_, err := j.verify(unknown, jwtNow)
		wantReason(t, "an unknown key", err, proxy.Unauthorized)
		if d := time.Since(began); d != jwksWaitTimeout {
			t.Errorf("waited %v, want %v", d, jwksWaitTimeout)
		}
		_, err = j.verify(signedJWT(t, jwt.SigningMethodEdDSA, edKey, "d", goodClaims(nil)), jwtNow)
		wantReason(t, "a key that is known", err, "")
	})
}

type hangingTransport struct{}

func (hangingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	<-req.Context().Done()
	return nil, req.Context().Err()
}

// A JWKS redirect is not followed, because it could lead to plain HTTP.
func TestJWKSRedirect(t *testing.T) {
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("followed") }))
	defer elsewhere.Close()
	server := httptest.NewServer(http.RedirectHandler(elsewhere.URL, http.StatusFound))
	defer server.Close()
	s, err := newJWKSFetcher(server.URL, nil, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.fetch(t.Context()); errorText(err) != "HTTP status 302" {
		t.Errorf("fetch = %v", err)
	}
}

// A changed key file takes effect, and an invalid one is ignored.
func TestJWTFileChanges(t *testing.T) {
	one := signedJWT(t, jwt.SigningMethodRS256, rsaKeys()[0], "", goodClaims(nil))
	two := signedJWT(t, jwt.SigningMethodRS256, rsaKeys()[1], "", goodClaims(nil))
	synctest.Test(t, func(t *testing.T) {
		j := fileJWT(t, publicPEM(t, rsaKeys()[0]), Options{})
		changes := 0
		j.changed = func() { changes++ }
		proxytest.Go(t, j.run)
		f := func(text []byte, token string, want proxy.Reason) {
			t.Helper()
			if err := os.WriteFile(j.file.Name, text, 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * reload.PollInterval)
			synctest.Wait()
			_, err := j.verify(token, jwtNow)
			wantReason(t, "file of keys", err, want)
		}
		f(append(publicPEM(t, rsaKeys()[1]), '\n'), two, "")
		f([]byte("rubbish"), two, "")
		f([]byte(strings.Repeat("a secret, but algorithms are not for it", 2)), two, "")
		f([]byte(strings.Repeat("another", 9)), one, proxy.Unauthorized)
		if changes != 1 {
			t.Errorf("%d change notifications, want 1", changes)
		}
	})
}

func TestJWTRunStopsOnCancel(t *testing.T) {
	j, err := newJWTVerifier(&Options{JWT: "https://id.example/", JWTAlgorithms: "EdDSA"}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	j.remote.client.Transport = hangingTransport{}
	cancel()
	j.run(ctx)
}
