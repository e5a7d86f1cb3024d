package splitter_test

import (
	"crypto/md5"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"weir/admission"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// userHA1 is the digest HA1 of the user ann, whose password is "sesame".
var userHA1 = fmt.Sprintf("%x", md5.Sum([]byte("ann:weir:sesame")))

// digestHeader returns the Authorization header for a challenge. Like RTSP players, it uses no qop (RFC 2069 §2.1.2).
func digestHeader(challenge, method, uri string) string {
	nonce := regexp.MustCompile(`nonce="([^"]*)"`).FindStringSubmatch(challenge)[1]
	ha2 := fmt.Sprintf("%x", md5.Sum([]byte(method+":"+uri)))
	response := fmt.Sprintf("%x", md5.Sum([]byte(userHA1+":"+nonce+":"+ha2)))
	return fmt.Sprintf(`Authorization: Digest username="ann", realm="weir", nonce="%s", uri="%s", response="%s"`,
		nonce, uri, response)
}

// Players differ in the URI that they put in a digest. Each variant is accepted on the connection that was challenged.
func TestDigestURIVariants(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(file, []byte("ann:weir:"+userHA1+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	fs := flag.NewFlagSet("", flag.PanicOnError)
	o := admission.Flags(fs)
	fs.Parse([]string{"-admission.users", file, "-admission.realm", "weir"}) //nolint:errcheck // PanicOnError
	gate, err := admission.New(admission.Config{Options: *o, Peers: proxy.Alone,
		Metrics: prometheus.NewRegistry(), Log: proxytest.Logger(t)})
	if err != nil {
		t.Fatal(err)
	}
	proxytest.Background(t, gate.Run)
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdgeWithGate(t, edgeOptions(), newBalancer(t, origin.URL()), gate)
	url := e.url + clockPath
	// f plays the stream with the digest URIs that a player uses for DESCRIBE, SETUP and PLAY.
	f := func(what, describe, setup, play string) {
		t.Helper()
		c := dialRaw(t, e)
		challenge := c.digestChallenge(t, "DESCRIBE", url)
		if res := c.roundTrip("DESCRIBE", url, digestHeader(challenge, "DESCRIBE", describe)); res.Code != 200 {
			t.Fatalf("%s: DESCRIBE: status %d", what, res.Code)
		}
		res := c.roundTrip("SETUP", url+"/trackID=0", overTCP, digestHeader(challenge, "SETUP", setup))
		if res.Code != 200 {
			t.Fatalf("%s: SETUP: status %d", what, res.Code)
		}
		if res := c.roundTrip("PLAY", url+"/", sessionHeader(res),
			digestHeader(challenge, "PLAY", play)); res.Code != 200 {
			t.Errorf("%s: PLAY: status %d", what, res.Code)
		}
	}
	f("ffmpeg", url, url+"/trackID=0", url+"/")
	f("VLC", url, url+"/", url+"/")
	f("relative URIs", clockPath, clockPath+"/trackID=0", clockPath+"/")
	f("another host name", "rtsp://cameras.example"+clockPath, "rtsp://cameras.example"+clockPath+"/trackID=0",
		"rtsp://cameras.example"+clockPath)

	// SETUP may be the first request of a connection.
	c := dialRaw(t, e)
	challenge := c.digestChallenge(t, "SETUP", url+"/trackID=0")
	if res := c.roundTrip("SETUP", url+"/trackID=0", overTCP,
		digestHeader(challenge, "SETUP", url+"/")); res.Code != 200 {
		t.Errorf("SETUP as the first request: status %d", res.Code)
	}
	// An unknown nonce gets a new challenge, whose nonce is accepted.
	c = dialRaw(t, e)
	res := c.roundTrip("DESCRIBE", url, digestHeader(`nonce="0123456789abcdef"`, "DESCRIBE", url))
	challenge = res.Header.Get("WWW-Authenticate")
	if res.Code != 401 || !strings.HasPrefix(challenge, "Digest ") {
		t.Fatalf("unknown nonce: %q, want a new challenge", res.Raw)
	}
	if res := c.roundTrip("DESCRIBE", url, digestHeader(challenge, "DESCRIBE", url)); res.Code != 200 {
		t.Errorf("retry with the new nonce: status %d", res.Code)
	}
	// Credentials for one path do not cover another on the same connection.
	if res := c.roundTrip("DESCRIBE", e.url+"/live/radio"); res.Code != 401 ||
		res.Header.Get("WWW-Authenticate") == "" {
		t.Errorf("another path without credentials: %q", res.Raw)
	}
	if res := c.roundTrip("DESCRIBE", e.url+"/live/radio",
		digestHeader(challenge, "DESCRIBE", e.url+"/live/radio")); res.Code != 200 {
		t.Errorf("another path with credentials: status %d", res.Code)
	}
	if res := c.roundTrip("DESCRIBE", e.url+"/live/video", digestHeader(challenge, "DESCRIBE", url)); res.Code != 401 {
		t.Errorf("digest for another path: status %d, want 401", res.Code)
	}
}

// digestChallenge sends a request without credentials, and returns the Digest challenge of the 401 response.
func (c rawClient) digestChallenge(t testing.TB, method, url string) string {
	t.Helper()
	res := c.roundTrip(method, url, overTCP)
	if res.Code != 401 {
		t.Fatalf("%s without credentials: status %d, want 401", method, res.Code)
	}
	for _, f := range res.Header {
		if f.Name == "WWW-Authenticate" && strings.HasPrefix(f.Value, "Digest ") {
			return f.Value
		}
	}
	t.Fatalf("no Digest challenge: %q", res.Raw)
	return ""
}
