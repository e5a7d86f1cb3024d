package searchtest

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy/search"
)

// This file models HTTP origins and their viewers, for TestEdgeDoesNoHarm.

const (
	segmentDuration = 2 * time.Second
	segmentSize     = 20_000
	steps           = 40 // segments that a viewer plays
	fileServerHost  = "192.0.2.99"
)

// A check is what an origin identifies its viewers by.
type check string

const (
	noCheck        check = "nothing"
	byToken        check = "?token" // in -cache.ignore-query
	byKey          check = "?key"
	byCookie       check = "Cookie"
	byPassword     check = "Authorization"
	byTokenHeader  check = "X-Auth-Token"
	byCustomHeader check = "X-Viewer"
	byAddress      check = "address"
)

// A sessionKind is how the multivariant playlist gives each viewer a session. Most are named after a server.
type sessionKind string

const (
	noSessions sessionKind = ""
	restreamer sessionKind = "Restreamer" // private; ?session, for playlists
	mediaMTX   sessionKind = "MediaMTX"   // private; ?session, for all files and one address
	srs        sessionKind = "SRS"        // ?hls_ctx, which segments have but do not need
	go2rtc     sessionKind = "go2rtc"     // ?id; a request for a segment consumes it
	wowza      sessionKind = "Wowza"      // in the file names
	inCookie   sessionKind = "cookie"
)

// sessionCredentials has the value of the option credential for each kind.
var sessionCredentials = map[sessionKind]string{
	restreamer: "session", mediaMTX: "session", srs: "hls_ctx", go2rtc: "id", inCookie: "cookie:pass",
}

// sessionID matches a session, which ends in its client's address.
var sessionID = regexp.MustCompile(`_w\d+_([\d.]*)_`)

// A policy says how all origins of a site respond.
type policy struct {
	Check                    check
	OnManifests, OnSegments  bool
	Denial                   string // a status, or "bucket" for an object store's 403
	AdmitsEdge               bool   // by its own address
	Sessions                 sessionKind
	PassesOn                 bool // players send a parameter only for the first playlist, and manifests pass it on
	HasPreview               bool // anyone gets the first segments
	IgnoresRange             bool
	Redirects                bool // segments come from a file server that says public
	CacheControl             string
	Validators, Gzip, IsLive bool
	Delay                    time.Duration
	Origins, Holders         int           // only the last Holders have the stream
	FailsAt, FailsFor        time.Duration // an outage
	Failure                  string        // a status, or "down"
	FailsEverywhere          bool
}

func drawPolicy(r *rand.Rand) policy {
	p := policy{
		Check: pick(r, noCheck, byToken, byToken, byKey, byCookie, byPassword, byTokenHeader, byCustomHeader,
			byAddress),
		Denial: pick(r, "401", "403", "403", "404", "bucket"), AdmitsEdge: r.IntN(3) > 0,
		CacheControl: pick(r, "", "", "max-age=600", "max-age=600, must-revalidate", "no-cache", "private", "no-store",
			"public, max-age=600"),
		Redirects: r.IntN(5) == 0, Validators: r.IntN(3) > 0, Gzip: r.IntN(2) == 0, IsLive: r.IntN(2) == 0,
		Delay: pick(r, 0, 0, 100*time.Millisecond, 400*time.Millisecond), Origins: pick(r, 1, 1, 2, 3, 4, 16),
	}
	scope := r.IntN(3)
	p.OnManifests, p.OnSegments = scope != 0, scope != 1
	p.Holders = pick(r, 1, p.Origins, p.Origins)
	p.PassesOn, p.HasPreview, p.IgnoresRange = r.IntN(2) == 0, r.IntN(4) == 0, r.IntN(4) == 0
	if r.IntN(5) < 2 {
		p.Sessions = pick(r, restreamer, mediaMTX, srs, go2rtc, wowza, inCookie)
		p.CacheControl = strings.TrimPrefix(p.CacheControl, "public, ")
	}
	// If a denial looks like a missing file, the edge has no sign that its address is the cause, and too few attempts
	// to try a viewer's credential at every origin of a large pool.
	if p.Denial == "404" || p.Denial == "bucket" {
		p.AdmitsEdge = true
		if p.Origins > search.ExtraAttempts {
			p.Holders = p.Origins
		}
	}
	if r.IntN(2) == 0 {
		p.FailsAt, p.FailsFor = time.Duration(10+r.IntN(40))*time.Second, pick(r, 3*time.Second, 20*time.Second)
		p.Failure, p.FailsEverywhere = pick(r, "down", "500", "503", "429"), r.IntN(3) == 0
	}
	return p
}

// An account is a viewer as the origins know it.
type account struct {
	Secret     string // empty for a stranger
	Addr       netip.Addr
	ValidUntil time.Duration
	Joins      time.Duration
	IsBrowser  bool
}

func drawAccounts(r *rand.Rand) (all []account) {
	for i := range 2 + r.IntN(5) {
		a := account{
			Secret: pick(r, fmt.Sprint("secret-", i), fmt.Sprint("secret-", i), fmt.Sprint("secret-", i), ""),
			Addr:   netip.AddrFrom4([4]byte{198, 51, 100, byte(i + 1)}), IsBrowser: r.IntN(3) > 0,
			ValidUntil: pick(r, 0, time.Duration(5+r.IntN(30))*time.Second, time.Hour, time.Hour, time.Hour),
			Joins:      pick(r, 0, 0, time.Duration(r.IntN(4000))*time.Millisecond, 40*time.Second),
		}
		if i > 0 && r.IntN(5) == 0 { // a link that has been passed on
			a.Secret, a.ValidUntil = all[0].Secret, all[0].ValidUntil
		}
		all = append(all, a)
	}
	return all
}

// A site is the state that the origins share during one run.
type site struct {
	policy
	accounts []account
	began    time.Time
	log      *testing.T // nil unless its requests are logged

	mu              sync.Mutex
	requests, bytes int
	sessions        int
	prefetched      string // a segment of a session that its viewer has not requested
	misdirected     string // a credential that the file server has received
}

func (s *site) elapsed() time.Duration { return time.Since(s.began) }

func (s *site) logf(format string, args ...any) {
	if s.log != nil {
		s.log.Logf("%v %s", s.elapsed(), fmt.Sprintf(format, args...))
	}
}

// isOut reports whether the n-th origin fails at a time.
func (s *site) isOut(n int, at time.Duration) bool {
	return at >= s.FailsAt && at < s.FailsAt+s.FailsFor && (s.FailsEverywhere || n == s.Origins-1)
}

// hasSession reports whether a request has the session that it needs.
func (s *site) hasSession(req *http.Request) bool {
	isOpen := path.Ext(req.URL.Path) == ".ts" && (s.Sessions == restreamer || s.Sessions == srs) || s.isPreview(req)
	if s.Sessions == noSessions || isOpen || path.Base(req.URL.Path) == "index.m3u8" {
		return true
	}
	id := sessionID.FindStringSubmatch(req.URL.String() + req.Header.Get("Cookie"))
	return id != nil && (s.Sessions != mediaMTX || id[1] == req.Header.Get("X-Forwarded-For"))
}

// withoutSession returns the path of a file as it is for all viewers.
func withoutSession(u *url.URL) string { return sessionID.ReplaceAllString(u.Path, "") }

var previews = regexp.MustCompile(`/([0-2]|9[7-9])\.ts`)

func (s *site) isPreview(req *http.Request) bool {
	return s.HasPreview && previews.MatchString(withoutSession(req.URL))
}

// admits reports whether the origins accept a request at a time.
func (s *site) admits(req *http.Request, at time.Duration) bool {
	isManifest := path.Ext(req.URL.Path) == ".m3u8"
	if s.isPreview(req) {
		return true
	}
	if s.Check == noCheck || isManifest && !s.OnManifests || !isManifest && !s.OnSegments {
		return true
	}
	client := req.Header.Get("X-Forwarded-For")
	if s.Check == byAddress && client == "" {
		return s.AdmitsEdge
	}
	given := req.Header.Get(string(s.Check)) + req.URL.Query().Get(strings.TrimPrefix(string(s.Check), "?"))
	return slices.ContainsFunc(s.accounts, func(a account) bool {
		isTheirs := strings.Contains(given, a.Secret)
		if s.Check == byAddress {
			isTheirs = client == a.Addr.String()
		}
		return isTheirs && a.Secret != "" && at < a.ValidUntil
	})
}

// handler returns the n-th origin, or the file server for -1.
func (s *site) handler(n int) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		time.Sleep(s.Delay)
		res := httptest.NewRecorder()
		if n < 0 {
			s.serveRedirected(res, req)
		} else {
			s.serve(res, req, n)
		}
		for name, values := range res.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(res.Code)
		w.Write(res.Body.Bytes()) //nolint:errcheck // it is a recorder
		s.mu.Lock()
		defer s.mu.Unlock()
		s.requests++
		s.logf("origin %d: %d for %s %s %v", n, res.Code, req.Method, req.URL, req.Header)
		if req.Method == http.MethodGet && path.Ext(req.URL.Path) == ".ts" {
			s.bytes += res.Body.Len()
			if s.Sessions == go2rtc && req.URL.Query().Has("id") && req.Header["X-Forwarded-For"] == nil {
				s.prefetched = req.URL.String()
			}
		}
	}
}

func (s *site) serve(w http.ResponseWriter, req *http.Request, n int) {
	status := func(text string) {
		code := http.StatusForbidden
		if _, err := fmt.Sscan(text, &code); err != nil {
			w.Header().Set("Content-Type", "application/xml")
		}
		w.WriteHeader(code)
	}
	isSegment := path.Ext(req.URL.Path) == ".ts"
	switch {
	case s.isOut(n, s.elapsed()):
		status(strings.Replace(s.Failure, "down", "502", 1))
	case !s.admits(req, s.elapsed()):
		status(s.Denial)
	case n < s.Origins-s.Holders:
		status("404")
	case !s.hasSession(req):
		status("401")
	case isSegment && s.Redirects:
		w.Header().Set("Cache-Control", s.CacheControl)
		w.Header().Set("Location", "http://"+fileServerHost+req.URL.Path+"?signed")
		w.WriteHeader(http.StatusFound)
	case isSegment:
		s.serveSegment(w, req, s.CacheControl)
	default:
		s.serveManifest(w, req)
	}
}

func (s *site) serveRedirected(w http.ResponseWriter, req *http.Request) {
	if text := fmt.Sprint(req.Header); strings.Contains(text, "secret-") && req.URL.RawQuery == "signed" {
		s.mu.Lock()
		s.misdirected = text
		s.mu.Unlock()
	}
	if req.URL.RawQuery != "signed" {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	s.serveSegment(w, req, "public, max-age=86400")
}

func segmentAt(name string) []byte { return []byte(fmt.Sprintf("%*s", segmentSize, name)) }

func (s *site) serveSegment(w http.ResponseWriter, req *http.Request, directives string) {
	if directives != "" {
		w.Header().Set("Cache-Control", directives)
	}
	if s.Validators {
		w.Header().Set("Etag", `"1"`)
	}
	w.Header().Set("Content-Type", "video/mp2t")
	if s.IgnoresRange {
		req = req.Clone(req.Context())
		req.Header.Del("Range")
	}
	http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(segmentAt(withoutSession(req.URL))))
}

// serveManifest passes the parameter that it checks, and the session, on to the URIs.
func (s *site) serveManifest(w http.ResponseWriter, req *http.Request) {
	query, directives := url.Values{}, s.CacheControl
	if name := strings.TrimPrefix(string(s.Check), "?"); (s.OnManifests || s.PassesOn) && req.URL.Query().Has(name) {
		query.Set(name, req.URL.Query().Get(name))
	}
	isIndex, session, prefix := path.Base(req.URL.Path) == "index.m3u8", sessionID.FindString(req.URL.String()), ""
	if isIndex {
		s.mu.Lock()
		s.sessions++
		session = fmt.Sprintf("_w%d_%s_", s.sessions, req.Header.Get("X-Forwarded-For"))
		s.mu.Unlock()
	}
	switch {
	case s.Sessions == wowza:
		prefix = session
	case s.Sessions == inCookie && isIndex:
		w.Header().Set("Set-Cookie", "pass="+session)
	case s.Sessions != noSessions && s.Sessions != inCookie:
		query.Set(sessionCredentials[s.Sessions], session)
	}
	if s.Sessions == mediaMTX || s.Sessions == restreamer && isIndex {
		directives = "private"
	}
	text := "#EXTM3U\n" + s.mediaPlaylist(prefix, query.Encode())
	if isIndex {
		text = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=80000\n" + prefix + "v.m3u8?" + query.Encode() + "\n"
	}
	if directives != "" {
		w.Header().Set("Cache-Control", directives)
	}
	if s.Gzip && strings.Contains(req.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		defer z.Close()
		io.WriteString(z, text) //nolint:errcheck // it is a recorder
		return
	}
	io.WriteString(w, text) //nolint:errcheck // likewise
}

// newest returns the number of the last segment of the live stream.
func (s *site) newest() int { return 100 + int(s.elapsed()/segmentDuration) }

func (s *site) mediaPlaylist(prefix, query string) string {
	first, last, end := 0, steps-1, "#EXT-X-ENDLIST\n"
	if s.IsLive {
		first, last, end = s.newest()-7, s.newest(), ""
	}
	text := fmt.Sprintf("#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	for n := first; n <= last; n++ {
		text += strings.TrimSuffix(fmt.Sprintf("#EXTINF:2,\n%s%d.ts?%s", prefix, n, query), "?") + "\n"
	}
	return text + end
}

// direct answers a request as if the viewer knew the best origin, and follows a redirect as a browser does.
func (s *site) direct(req *http.Request, from netip.Addr) *http.Response {
	n := s.Origins - 1
	if s.isOut(n, s.elapsed()) && s.Holders > 1 {
		n--
	}
	req.Header.Set("X-Forwarded-For", from.String())
	w := httptest.NewRecorder()
	time.Sleep(roundTrip)
	s.handler(n)(w, req)
	if to := w.Header().Get("Location"); to != "" {
		w = httptest.NewRecorder()
		s.handler(-1)(w, httptest.NewRequest(http.MethodGet, to, nil))
	}
	return w.Result()
}

// A fetch is one request of a viewer, and its response.
type fetch struct {
	req       *http.Request
	from, to  time.Duration
	status    int
	isFailure bool   // the response does not say whether another origin would serve it
	text      string // the header and the decoded body
	body      []byte
}

// A play is the record of one viewer. Its fetches have the same indexes in both runs.
type play struct {
	account
	site    *site
	send    func(*http.Request, netip.Addr) *http.Response
	fetches []fetch
	cookie  string // as the origin has set it
}

var segmentNumber = regexp.MustCompile(`\d+\.ts`)

// run plays the stream. A viewer who gets no playlist guesses the URLs.
func (p *play) run() {
	s := p.site
	time.Sleep(p.Joins)
	variant, segment := "/live/v.m3u8", "/live/0.ts"
	numbered := func(n int) string { return segmentNumber.ReplaceAllString(segment, fmt.Sprint(n, ".ts")) }
	for step := range steps {
		time.Sleep(p.Joins + time.Duration(step)*segmentDuration - s.elapsed())
		n := step
		if s.IsLive {
			n = 97 + int(p.Joins/segmentDuration) + step
		}
		if step%10 == 0 { // as after a reload of the page
			if f := p.get("/live/index.m3u8"); f.status/100 == 2 {
				variant = "/live/" + strings.Fields(string(f.body))[2]
			}
		}
		if s.IsLive || step%10 == 0 {
			if f := p.get(variant); f.status/100 == 2 {
				segment = "/live/" + strings.Fields(string(f.body))[4]
			}
		}
		p.get(numbered(n))
		if step%10 == 9 && !s.IsLive { // a seek back
			p.get(numbered(0))
		}
	}
}

func (p *play) get(target string) fetch {
	f := fetch{req: p.request(target), from: p.site.elapsed()}
	res := p.send(f.req.Clone(f.req.Context()), p.Addr)
	body := io.Reader(res.Body)
	if res.Header.Get("Content-Encoding") == "gzip" {
		body, _ = gzip.NewReader(body)
	}
	f.body, _ = io.ReadAll(body)
	f.status, f.text, f.to = res.StatusCode, fmt.Sprint(res.Header)+strings.TrimSpace(string(f.body)), p.site.elapsed()
	f.isFailure = search.OfHTTP(res).Verdict < search.Refuses
	p.site.logf("viewer %v: %d for %s, %s", p.Addr, f.status, f.req.URL, res.Header.Get("Cache-Status"))
	f.req.Header.Set("X-Forwarded-For", p.Addr.String())
	p.cookie = cmp.Or(res.Header.Get("Set-Cookie"), p.cookie)
	p.fetches = append(p.fetches, f)
	return f
}

// request returns a request with the viewer's credential.
func (p *play) request(target string) *http.Request {
	req := httptest.NewRequest(http.MethodGet, strings.TrimSuffix(target, "?"), nil)
	h := req.Header
	h.Set("User-Agent", "Lavf/61")
	h.Set("Range", "bytes=0-")
	if p.IsBrowser {
		h.Del("Range")
		h.Set("User-Agent", "Mozilla/5.0 "+p.Addr.String())
		h.Set("Accept", "*/*")
		h.Set("Accept-Encoding", "gzip, deflate, br")
		h.Set("Origin", "https://tv.example")
		h.Set("Referer", "https://tv.example/watch/a")
		h.Set("Cookie", "visitor="+p.Addr.String())
	}
	if p.cookie != "" {
		h.Set("Cookie", strings.TrimPrefix(h.Get("Cookie")+"; "+p.cookie, "; "))
	}
	name, isParameter := strings.CutPrefix(string(p.site.Check), "?")
	switch query := req.URL.Query(); {
	case p.Secret == "", p.site.Check == noCheck, p.site.Check == byAddress:
	case isParameter && p.site.PassesOn && !strings.Contains(target, "index"):
	case isParameter:
		query.Set(name, p.Secret)
		req.URL.RawQuery = query.Encode()
	case p.site.Check == byCookie:
		h.Set(name, strings.TrimPrefix(h.Get(name)+"; id="+p.Secret, "; "))
	default:
		h.Set(name, p.Secret)
	}
	return req
}

// runAudience plays the stream for all accounts at once. send is called concurrently.
func (s *site) runAudience(send func(*http.Request, netip.Addr) *http.Response) (plays []*play) {
	var all sync.WaitGroup
	for _, a := range s.accounts {
		p := &play{account: a, site: s, send: send}
		plays = append(plays, p)
		all.Go(p.run)
	}
	all.Wait()
	return plays
}
