//go:build e2e

package cache

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

const (
	hitKeys     = "k1 0123456789abcdef0123456789abcdef"
	hitModified = "Wed, 01 Jan 2020 00:00:00 GMT"
)

// A hitWay is one way to send requests to an edge.
type hitWay struct {
	name, program string
	scheme        string
	http2Server   string // the value of -https.http2-server, or "" for HTTP/1.1
	isOneShot     bool   // each request has a connection of its own, and so goes to net/http
}

func (way hitWay) transport() *http.Transport {
	return &http.Transport{
		TLSClientConfig:    &tls.Config{InsecureSkipVerify: true},
		DisableCompression: true, DisableKeepAlives: way.isOneShot, ForceAttemptHTTP2: way.http2Server != "",
	}
}

// The same drawn requests get the same responses, and are counted alike, on the fast path, through net/http, over
// HTTP/2 from both servers, and at the last release.
func TestHitsAreTheSameEveryWay(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{
		"cache":         {"-mode=cache", "-admission.token-transport=query"},
		"default chain": {"-splitter.udp=", "-admission.token-transport=query", "-rule=/signed/#cors=https://tv.example"},
		"cookies, pacing and a proxy": {
			"-splitter.udp=", "-admission.token-transport=cookie", "-admission.download-rate=10Gbit/s",
			"-trusted-proxies=127.0.0.0/8", "-rule=/open/dropped/#cors=*",
		},
	} {
		t.Run(name, func(t *testing.T) { compareHits(t, newHitSite(t, flags)) })
	}
}

func compareHits(t *testing.T, s *hitSite) {
	current, release := harness.Binary(t), harness.NeedRelease(t, len(harness.Releases(t)))
	oracle := s.startEdge(hitWay{program: release, scheme: "http", isOneShot: true})
	edges := map[string]*cacheEdge{}
	for _, way := range []hitWay{
		{name: "fast path", program: current, scheme: "http"},
		{name: "fast path with TLS", program: current, scheme: "https"},
		{name: "net/http", program: current, scheme: "http", isOneShot: true},
		{name: "HTTP/2 of net/http", program: current, scheme: "https", http2Server: "go"},
		{name: "HTTP/2", program: current, scheme: "https", http2Server: "weir"},
	} {
		edges[way.name] = s.startEdge(way)
	}
	var plain, compressible []hitRequest
	random := rand.New(rand.NewPCG(1, 2))
	for range 900 {
		method, target, headers := s.draw(random)
		if strings.Contains(strings.Join(headers, " "), "gzip") {
			compressible = append(compressible, hitRequest{method, target, headers})
		} else {
			plain = append(plain, hitRequest{method, target, headers})
		}
	}
	// The length of a compressed body depends on the release's compressor, so only plain ones count the same bytes.
	statuses := map[int]int{}
	for _, request := range plain {
		statuses[request.compare(t, oracle, edges)]++
	}
	wantCounter(t, "ram_bytes", oracle, edges)
	for _, request := range compressible {
		statuses[request.compare(t, oracle, edges)]++
	}
	wantCounter(t, "ram_bytes", edges["net/http"], edges)
	for _, counter := range []string{"hits", "misses", "passed"} {
		wantCounter(t, counter, oracle, edges)
	}
	for _, status := range []int{200, 206, 304, 401} {
		if statuses[status] == 0 {
			t.Errorf("no response has the status %d: %v", status, statuses)
		}
	}
	for name, e := range edges {
		if n := e.fastPathResponses(t); (n >= 100) == strings.HasSuffix(name, "net/http") {
			t.Errorf("%s: %v responses on the fast path", name, n)
		}
		proxytest.WaitFor(t, name+" counts the same origin_requests", func() bool {
			return e.fills(t) == edges["net/http"].fills(t) // release 10 makes no checks
		})
	}
}

type hitRequest struct {
	method, target string
	headers        []string
}

// compare sends the request to the oracle and to each edge, and returns the status that all of them have answered.
func (r hitRequest) compare(t *testing.T, oracle *cacheEdge, edges map[string]*cacheEdge) int {
	released := oracle.do(t.Context(), r.method, r.target, r.headers...)
	want, encoded := summarize(released.decoded()), map[string]bool{}
	for name, e := range edges {
		res := e.do(t.Context(), r.method, r.target, r.headers...).forLowerTier()
		if got := summarize(res.decoded()); got != want {
			t.Fatalf("%q\n%s: %s\nrelease: %s", r, name, got, want)
		}
		encoded[summarize(res)] = true
	}
	if len(encoded) > 1 {
		t.Fatalf("%q is compressed differently: %v", r, encoded)
	}
	return released.status
}

// wantCounter waits until a counter of the cache is the same at each edge as at the reference.
func wantCounter(t *testing.T, counter string, reference *cacheEdge, edges map[string]*cacheEdge) {
	t.Helper()
	for name, e := range edges {
		proxytest.WaitFor(t, name+" counts the same "+counter, func() bool {
			return e.cacheCounter(t, counter) == reference.cacheCounter(t, counter)
		})
	}
}

// The splitter's files are named after their edge's muxer, so this compares the ways to one edge.
func TestLiveHitsAreTheSameEveryWay(t *testing.T) {
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{})
	s := newHitSite(t, []string{
		"-splitter.udp=", "-source=/signed/cam=" + camera.URL() + "/live/clock", "-splitter.hls-window=10m",
		"-admission.token-transport=query", "-trusted-proxies=127.0.0.0/8", "-rule=/signed/#cors=https://tv.example",
	})
	for _, http2Server := range []string{"", "go", "weir"} {
		e := s.startEdge(hitWay{program: harness.Binary(t), scheme: "https", http2Server: http2Server})
		oneShot := &cacheEdge{url: e.url, client: &http.Client{Transport: hitWay{isOneShot: true}.transport()}}
		list := e.get(t.Context(), "/signed/cam/weir_plain.m3u8?token="+s.token)
		s.paths = []string{"/signed/cam/weir_00000000_seg1.m4s"}
		for _, name := range regexp.MustCompile(`weir_\w+\.(m4s|mp4)`).FindAllString(string(list.body), -1) {
			s.paths = append(s.paths, "/signed/cam/"+name)
		}
		random, before := rand.New(rand.NewPCG(3, 4)), e.fastPathResponses(t)
		for range 300 {
			method, target, headers := s.draw(random)
			want, got := oneShot.do(t.Context(), method, target, headers...), e.do(t.Context(), method, target, headers...)
			if summarize(got) != summarize(want) {
				t.Fatalf("%s %s %q\nfast path: %s\nnet/http: %s", method, target, headers, summarize(got), summarize(want))
			}
		}
		hasHits := http2Server != "go"
		if n := e.fastPathResponses(t) - before; (n >= 30) != hasHits || len(s.paths) < 3 {
			t.Errorf("%v responses on the fast path, for %q", n, s.paths)
		}
		s.paths = nil
	}
}

func (e *cacheEdge) cacheCounter(t *testing.T, name string) float64 {
	n, err := harness.Metric(e.admin, "weir_cache_"+name+"_total")
	proxytest.Must(t, err)
	return n
}

// fills returns the requests to the origin without the checks, which are renewed by the clock.
func (e *cacheEdge) fills(t *testing.T) float64 {
	n := e.cacheCounter(t, "origin_requests")
	for _, answer := range []string{"none", "same", "other", "refused"} {
		checks, err := harness.Metric(e.admin, `weir_cache_checks_total{answer="`+answer+`"}`)
		proxytest.Must(t, err)
		n -= checks
	}
	return n
}

// fastPathResponses returns the count of the listener at e.url.
func (e *cacheEdge) fastPathResponses(t *testing.T) float64 {
	scheme, _, _ := strings.Cut(e.url, ":")
	n, err := harness.Metric(e.admin, `weir_front_fast_path_responses_total{protocol="`+scheme+`"}`)
	proxytest.Must(t, err)
	return n
}

var (
	edgeNameOrTTL = regexp.MustCompile(`weir-\w+|ttl=\d+|; Secure|SameSite=\w+`)
	edgeURL       = regexp.MustCompile(`^https?://127[\d.:]+`)
)

// forLowerTier returns the response as a lower tier reads it, which is how release 10 sends it to one.
func (a response) forLowerTier() response {
	if shared := a.header["Weir-Cache-Control"]; shared != nil {
		a.header["Cache-Control"] = shared
		delete(a.header, "Weir-Cache-Control")
	}
	return a
}

// decoded returns the response with the text of a compressed body, whose bytes depend on the release's compressor.
func (a response) decoded() response {
	if a.err != nil || a.header.Get("Content-Encoding") != "gzip" {
		return a
	}
	a.header = a.header.Clone()
	a.header.Del("Content-Length")
	if len(a.body) == 0 {
		return a
	}
	z, err := gzip.NewReader(bytes.NewReader(a.body))
	if err == nil {
		a.body, err = io.ReadAll(z)
	}
	a.err = err
	return a
}

// summarize describes a response, without what depends on the clock, the process or the connection.
func summarize(a response) string {
	if link := edgeURL.Find(a.body); link != nil { // in a playlist of Icecast
		a.body, a.header = bytes.TrimPrefix(a.body, link), a.header.Clone()
		a.header.Del("Content-Length")
	}
	text := fmt.Sprintf("%d, %d bytes, CRC %x, %v", a.status, len(a.body), crc32.ChecksumIEEE(a.body), a.err)
	for _, name := range slices.Sorted(maps.Keys(a.header)) {
		text += "\n" + name
		if !slices.Contains([]string{"Age", "Date", "X-Request-Id"}, name) {
			text += ": " + edgeNameOrTTL.ReplaceAllString(strings.Join(a.header[name], ", "), "")
		}
	}
	return text
}

// A hitSite is an origin with files, and the credentials of its edges.
type hitSite struct {
	t                  *testing.T
	files              map[string]string
	paths, flags       []string
	origin, dir, token string
}

func newHitSite(t *testing.T, flags []string) *hitSite {
	s := &hitSite{t: t, flags: flags, dir: t.TempDir(), files: map[string]string{}}
	for _, folder := range []string{"/open/", "/open/dropped/", "/signed/"} {
		for name, segments := range map[string]int{"short": 3, "long": 300, "longer": 1500} {
			s.files[folder+name+".m3u8"] = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n" +
				strings.Repeat("#EXTINF:2,\nlisted.ts\n", segments) + "#EXT-X-ENDLIST\n"
		}
		for name, size := range map[string]int64{"listed.ts": 600_000, "unlisted.ts": 2000, "vary.ts": 100} {
			s.files[folder+name] = string(harness.PatternBytes(name, 0, size))
		}
		s.files[folder+"film.mp4"] = string(harness.PatternBytes("film", 0, 50_000))
		s.files[folder+"page.html"] = "<p>A player's page"
		s.files[folder+"radio.m3u"] = "http://origin.example:8000" + folder + "radio\n"
		s.files[folder+"located.ts"] = "a segment with two names"
	}
	s.paths = slices.Sorted(maps.Keys(s.files))
	modified, err := http.ParseTime(hitModified)
	proxytest.Must(t, err)
	s.origin = harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=3600")
		w.Header().Set("Access-Control-Allow-Origin", "*") // CORS probes would add to the origin's requests
		w.Header().Set("Etag", `"a"`)
		switch path.Base(r.URL.Path) {
		case "vary.ts":
			w.Header().Set("Vary", "Accept-Language")
			w.Header()["Content-Language"] = r.Header["Accept-Language"]
		case "radio.m3u":
			w.Header().Set("Server", "Icecast 2.4.4")
		case "located.ts":
			w.Header().Set("Content-Location", "/open/listed.ts")
		}
		http.ServeContent(w, r, r.URL.Path, modified, strings.NewReader(s.files[r.URL.Path]))
	}).URL
	s.writeCredentials()
	return s
}

func (s *hitSite) writeCredentials() {
	cert := proxytest.Certificate(s.t, "127.0.0.1")
	proxytest.WriteCertificate(s.t, filepath.Join(s.dir, "cert"), cert)
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	proxytest.Must(s.t, err)
	key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	proxytest.Must(s.t, os.WriteFile(filepath.Join(s.dir, "key"), key, 0o600))
	proxytest.Must(s.t, os.WriteFile(filepath.Join(s.dir, "keys"), []byte(hitKeys), 0o600))
	until := time.Now().Add(48 * time.Hour) // an earlier end would shorten the lifetimes, second by second
	s.token, err = admission.Sign([]byte(hitKeys), "", admission.Claim{Path: "/", Until: until})
	proxytest.Must(s.t, err)
}

// startEdge starts an edge that has all files in RAM.
func (s *hitSite) startEdge(way hitWay) *cacheEdge {
	t := s.t
	addr, admin := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
	cmd := exec.Command(way.program, "-rtsp=", "-admin", admin, "-"+way.scheme, addr,
		"-origin", s.origin, "-origin.health-interval=0", "-drain.delay=0s", "-log.level=warn", "-cache.prefetch=0",
		"-admission.keys=keys", "-admission.anonymous=/open/",
		"-admission.shed-cpu=0", "-admission.shed-memory=0",
		"-rule=/open/dropped/#drop-request-header=If-None-Match,drop-request-header=Accept-Encoding",
		"-rule=/open/long.m3u8#ttl=1h,hide-header=Date")
	cmd.Args = append(cmd.Args, s.flags...)
	if way.scheme == "https" {
		cmd.Args = append(cmd.Args, "-http=", "-tls.cert=cert", "-tls.key=key")
	}
	if way.http2Server != "" {
		cmd.Args = append(cmd.Args, "-https.http2-server", way.http2Server)
	}
	cmd.Dir = s.dir
	e := runCache(t, addr, cmd, "http://"+admin+"/readyz")
	e.client.CloseIdleConnections()
	e.admin = admin
	e.url = way.scheme + "://" + addr
	e.client.Transport = way.transport()
	for _, path := range s.paths {
		for _, language := range []string{"en", "de"} {
			e.get(t.Context(), path+"?token="+s.token, "Accept-Language", language)
			proxytest.WaitFor(t, path+" is stored", func() bool {
				return e.cacheCounter(t, "stored") == e.cacheCounter(t, "misses")
			})
		}
	}
	return e
}

// draw returns a random request. Its ranges end within the file, since the response to others depends on the clock.
func (s *hitSite) draw(random *rand.Rand) (method, target string, headers []string) {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	add := func(percent int, name string, values ...string) {
		if random.IntN(100) < percent {
			headers = append(headers, name, pick(values...))
		}
	}
	target = pick(s.paths...)
	size := max(len(s.files[target]), 1)
	from := random.IntN(size)
	bounded := fmt.Sprintf("bytes=%d-%d", from, from+random.IntN(size-from))
	add(40, "Range", bounded, bounded, fmt.Sprintf("bytes=%d-", from), "bytes=0-", "bytes=-10", "lines=1-2")
	add(5, "If-Range", `"a"`, `"b"`)
	add(30, "If-None-Match", `"a"`, `W/"a"`, `"b"`, `"b", "a"`, "*", "")
	add(30, "If-Modified-Since", hitModified, "Tue, 01 Jan 2019 00:00:00 GMT", "yesterday")
	add(60, "Accept-Encoding", "gzip, deflate, br, zstd", "gzip", "identity", "gzip;q=0")
	add(15, "Cache-Control", "no-cache", "no-store", "max-age=3000", "only-if-cached")
	add(30, "Via", "1.1 Caddy", "2.0 cdn, 1.1 lb", "1.1 weir-lowertier")
	add(20, "TE", "trailers")
	add(50, "Origin", "https://tv.example")
	add(100, "Accept-Language", "en", "de")
	add(15, "Accept", "text/html,*/*;q=0.8", "*/*")
	add(30, "X-Forwarded-Prefix", "/video")
	add(30, "Cookie", "weir-token="+s.token)
	if random.IntN(2) == 0 {
		target += "?token=" + s.token
	} else {
		add(85, "Authorization", "Bearer "+s.token)
	}
	return pick("GET", "GET", "GET", "GET", "HEAD"), target, headers
}
