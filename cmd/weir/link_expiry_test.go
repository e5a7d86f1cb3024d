package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/admission/credentials"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/proxytest"
)

func TestSharedLifetimeEndsWithTheToken(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60, s-maxage=86400")
		io.WriteString(w, "media")
	}))
	defer origin.Close()
	keys := []byte("k1 " + strings.Repeat("0123456789abcdef", 4))
	p := startProgram(t, "-origin %s -admission.keys %s", origin.URL, proxytest.File(t, "keys", keys))
	const day = 24 * time.Hour
	for _, life := range []time.Duration{time.Hour, 2 * day} {
		token, err := credentials.Sign(keys, "k1", credentials.Claim{Path: "/", Until: time.Now().Add(life)})
		proxytest.Must(t, err)
		for range 3 { // a miss, and hits on the fast path
			res, err := http.Get(fmt.Sprintf("%s/%d/film.mp4?token=%s", p.http, life, token))
			proxytest.Must(t, err)
			proxytest.ReadAll(t, res.Body)
			res.Body.Close()
			got, want := cachecontrol.SharedLifetime(res.Header), min(life, day)
			if got > want || got < want-10*time.Minute {
				t.Errorf("a token for %v: %s, %v", life, res.Status, res.Header)
			}
		}
	}
}
