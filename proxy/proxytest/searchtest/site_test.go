package searchtest

import (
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
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/policy/search"
)

// This file models HTTP origins, for TestEdgeDoesNoHarm.

const (
	segmentDuration = 2 * time.Second
	segmentSize     = 20_000
	steps           = 40 // segments that a viewer plays
	window          = 8  // segments in a live playlist
	breakInterval   = 7  // segments between discontinuities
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
	layout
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
	Failure                  string        // a status, "down", or "frozen" for an encoder that stops
	FailsEverywhere          bool          // otherwise only the origin that has last served the media playlist
	HasOwnEncoders           bool          // the origins have different media under the same names

	// The rest is harmless, but resembles a credential, a session or a restart.
	HasBreaks         bool // discontinuities, as for ads
	HasBalancerCookie bool
	IsEncrypted       bool
	BustsCaches       bool // players add the time to each reload
	TrailerQuery      string
	AppCacheControl   string
}

func drawPolicy(r *rand.Rand) policy {
	p := policy{
		layout: plainLayout,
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
	if r.IntN(4) == 0 { // the most common site must not be a rare draw
		p.Check, p.Sessions, p.CacheControl = noCheck, noSessions, pick(r, "", "max-age=600")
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
	if p.IsLive && p.Holders > 1 && r.IntN(3) == 0 {
		p.Failure, p.FailsEverywhere = "frozen", false
		p.FailsAt, p.FailsFor = time.Duration(10+r.IntN(20))*time.Second, 40*time.Second
	}
	p.HasOwnEncoders = p.IsLive && r.IntN(3) > 0
	p.drawHarmless(r)
	return p
}

func (p *policy) drawHarmless(r *rand.Rand) {
	p.HasBreaks, p.HasBalancerCookie = r.IntN(2) == 0, r.IntN(3) == 0
	p.IsEncrypted, p.BustsCaches = r.IntN(2) == 0, r.IntN(4) == 0
	p.TrailerQuery = pick(r, "", "?t=1712345678", "?1712345678", "?download=1")
	p.AppCacheControl = pick(r, "private", "no-store", "no-cache")
}

// isPublic reports whether anyone may play the stream, and a cache may store it.
func (p policy) isPublic() bool {
	isStorable := p.CacheControl == "" || strings.Contains(p.CacheControl, "max-age")
	return p.Check == noCheck && p.Sessions == noSessions && isStorable
}

// servers returns the number of origins, with the file server.
func (p policy) servers() int {
	if p.Redirects {
		return p.Origins + 1
	}
	return p.Origins
}

// An account is a viewer as the origins know it.
type account struct {
	Secret     string // empty for a stranger
	Addr       netip.Addr
	ValidUntil time.Duration
	Joins      time.Duration
	IsBrowser  bool
}

func drawAccounts(r *rand.Rand, p policy) (all []account) {
	n := 2 + r.IntN(5)
	if p.isPublic() { // enough to tell whether playlists are shared
		n += 6
	}
	for i := range n {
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
	log      *testing.T   // nil unless its requests are logged
	edges    []*edge      // nil in the direct run
	failing  atomic.Int32 // the origin that the outage hits

	mu          sync.Mutex
	exchanges   []exchange
	sessions    int
	prefetched  string // a segment of a session that its viewer has not requested
	misdirected string // a credential that the file server has received
}

// An exchange is a request that an origin has answered.
type exchange struct {
	at           time.Duration
	method       string
	url          *url.URL
	client       string
	status, size int
}

func (s *site) history() []exchange {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.exchanges
}

// cost returns the number of requests for some kinds of file, and the bytes of the segments among them.
func (s *site) cost(kinds ...fileKind) (requests, bytes int) {
	for _, e := range s.history() {
		kind := kindOf(e.url)
		if !slices.Contains(kinds, kind) {
			continue
		}
		requests++
		if kind == segmentFile {
			bytes += e.size
		}
	}
	return requests, bytes
}

// folders returns the number of folders in which segments have been requested.
func (s *site) folders() int {
	all := map[string]bool{}
	for _, e := range s.history() {
		if kindOf(e.url) == segmentFile {
			all[path.Dir(e.url.Path)] = true
		}
	}
	return len(all)
}

func (s *site) elapsed() time.Duration { return time.Since(s.began) }

func (s *site) logf(format string, args ...any) {
	if s.log != nil {
		s.log.Logf("%v %s", s.elapsed(), fmt.Sprintf(format, args...))
	}
}

// isOut reports whether the n-th origin fails at a time.
func (s *site) isOut(n int, at time.Duration) bool {
	return at >= s.FailsAt && at < s.FailsAt+s.FailsFor && (s.FailsEverywhere || n == int(s.failing.Load()))
}

// hasSession reports whether a request has the session that it needs.
func (s *site) hasSession(req *http.Request) bool {
	isOpen := kindOf(req.URL) == segmentFile && (s.Sessions == restreamer || s.Sessions == srs) || s.isPreview(req)
	if s.Sessions == noSessions || isOpen || kindOf(req.URL) == indexFile {
		return true
	}
	id := sessionID.FindStringSubmatch(req.URL.String() + req.Header.Get("Cookie"))
	return id != nil && (s.Sessions != mediaMTX || id[1] == req.Header.Get("X-Forwarded-For"))
}

// previews has the first segments of the film, and of the live stream.
var previews = []int{0, 1, 2, 97, 98, 99}

func (s *site) isPreview(req *http.Request) bool {
	return s.HasPreview && kindOf(req.URL) == segmentFile && slices.Contains(previews, numberOf(req.URL))
}

// admits reports whether the origins accept a request at a time.
func (s *site) admits(req *http.Request, at time.Duration) bool {
	isManifest := kindOf(req.URL) == indexFile || kindOf(req.URL) == variantFile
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
		if s.HasBalancerCookie && !strings.Contains(req.Header.Get("Cookie"), "route=") {
			w.Header().Add("Set-Cookie", "route=a; Path=/")
		}
		w.WriteHeader(res.Code)
		w.Write(res.Body.Bytes()) //nolint:errcheck // it is a recorder
		s.mu.Lock()
		defer s.mu.Unlock()
		client := req.Header.Get("X-Forwarded-For")
		s.exchanges = append(s.exchanges, exchange{s.elapsed(), req.Method, req.URL, client, res.Code, res.Body.Len()})
		s.logf("origin %d: %d for %s %s %v", n, res.Code, req.Method, req.URL, req.Header)
		if req.Method == http.MethodGet && kindOf(req.URL) == segmentFile {
			seeksPermission := req.Header.Get("Range") == "bytes=0-0" && strings.Contains(s.CacheControl, "max-age")
			if s.Sessions == go2rtc && req.URL.Query().Has("id") && client == "" && !seeksPermission {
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
	isSegment := kindOf(req.URL) == segmentFile
	switch {
	case s.isOut(n, s.elapsed()) && s.Failure != "frozen":
		status(strings.Replace(s.Failure, "down", "502", 1))
	case kindOf(req.URL) == otherFile:
		s.serveApplication(w, req)
	case !s.admits(req, s.elapsed()):
		status(s.Denial)
	case n < s.Origins-s.Holders:
		status("404")
	case !s.hasSession(req):
		status("401")
	case isSegment && numberOf(req.URL) > s.newestAt(n):
		status("404")
	case isSegment && s.Redirects:
		w.Header().Set("Cache-Control", s.CacheControl)
		w.Header().Set("Location", "http://"+fileServerHost+req.URL.Path+"?signed="+s.encoderOf(n))
		w.WriteHeader(http.StatusFound)
	case isSegment:
		s.serveSegment(w, req, s.encoderOf(n), s.CacheControl)
	case kindOf(req.URL) == keyFile:
		w.Header().Set("Cache-Control", s.CacheControl)
		w.Header().Set("Content-Type", "application/octet-stream")
		fmt.Fprint(w, "0123456789abcdef")
	default:
		s.serveManifest(w, req, n)
	}
}

func (s *site) serveRedirected(w http.ResponseWriter, req *http.Request) {
	encoder := req.URL.Query().Get("signed")
	if text := fmt.Sprint(req.Header); strings.Contains(text, "secret-") && encoder != "" {
		s.mu.Lock()
		s.misdirected = text
		s.mu.Unlock()
	}
	switch {
	case req.URL.Path == deadLinkPath:
		w.WriteHeader(http.StatusForbidden)
	case req.URL.Path == trailerPath:
		s.serveApplication(w, req)
	case encoder == "":
		w.WriteHeader(http.StatusNotFound)
	default:
		s.serveSegment(w, req, encoder, "public, max-age=86400")
	}
}

// encoderOf names what makes the n-th origin's segments. That name is in their bodies, and their titles in playlists.
func (s *site) encoderOf(n int) string {
	if s.HasOwnEncoders {
		return fmt.Sprint("encoder", n)
	}
	return "shared"
}

// A segment consists of a label and padding.
const labelSize = 20

var padding = strings.Repeat(" ", segmentSize-labelSize)

func labelOf(encoder string, n int) string {
	return fmt.Sprintf("%-*s", labelSize, fmt.Sprint(encoder, " ", n))
}

func (s *site) serveSegment(w http.ResponseWriter, req *http.Request, encoder, directives string) {
	if directives != "" {
		w.Header().Set("Cache-Control", directives)
	}
	if s.Validators {
		w.Header().Set("Etag", `"`+encoder+`"`)
	}
	w.Header().Set("Content-Type", "video/mp2t")
	if s.isDASH() {
		w.Header().Set("Content-Type", "video/mp4")
	}
	if s.IgnoresRange {
		req = req.Clone(req.Context())
		req.Header.Del("Range")
	}
	http.ServeContent(w, req, "", time.Time{}, strings.NewReader(labelOf(encoder, numberOf(req.URL))+padding))
}

// serveManifest passes the parameter that it checks, and the session, on to the URIs.
func (s *site) serveManifest(w http.ResponseWriter, req *http.Request, n int) {
	query, directives := url.Values{}, s.CacheControl
	if name := strings.TrimPrefix(string(s.Check), "?"); (s.OnManifests || s.PassesOn) && req.URL.Query().Has(name) {
		query.Set(name, req.URL.Query().Get(name))
	}
	isIndex, session, prefix := kindOf(req.URL) == indexFile, sessionID.FindString(req.URL.String()), ""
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
	text := "#EXTM3U\n"
	switch {
	case isIndex:
		for i, r := range s.renditions() {
			text += fmt.Sprintf("#EXT-X-STREAM-INF:BANDWIDTH=%d\n", 80000+i)
			text += s.variantURI(prefix, r) + "?" + query.Encode() + "\n"
		}
	case s.isDASH():
		text = s.mpd(n, query.Encode())
	default:
		text += s.mediaPlaylist(n, prefix, renditionOf(req.URL), query.Encode())
	}
	if !isIndex && s.elapsed() < s.FailsAt {
		s.failing.Store(int32(n))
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

// newest returns the number of the stream's last segment at a time.
func (s *site) newest(at time.Duration) int {
	if !s.IsLive {
		return steps - 1
	}
	return 100 + int(at/segmentDuration)
}

// newestAt returns the number of the last segment that the n-th origin has.
func (s *site) newestAt(n int) int {
	if s.isOut(n, s.elapsed()) {
		return s.newest(s.FailsAt)
	}
	return s.newest(s.elapsed())
}

// breaksUpTo returns the discontinuity sequence number of a segment.
func (s *site) breaksUpTo(n int) int {
	if !s.HasBreaks {
		return 0
	}
	return n / breakInterval
}

func (s *site) mediaPlaylist(origin int, session, rendition, query string) string {
	first, last, end := 0, s.newestAt(origin), "#EXT-X-ENDLIST\n"
	if s.IsLive {
		first, end = last-window+1, ""
	}
	if query != "" {
		query = "?" + query
	}
	text := fmt.Sprintf("#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	if s.HasBreaks {
		text += fmt.Sprintf("#EXT-X-DISCONTINUITY-SEQUENCE:%d\n", s.breaksUpTo(first-1))
	}
	if s.IsEncrypted {
		text += fmt.Sprintf("#EXT-X-KEY:METHOD=AES-128,URI=%q\n", keyURI(session)+query)
	}
	for n := first; n <= last; n++ {
		if s.breaksUpTo(n) > s.breaksUpTo(n-1) {
			text += "#EXT-X-DISCONTINUITY\n"
		}
		text += fmt.Sprintf("#EXTINF:2,%s\n%s%s\n", s.encoderOf(origin), expand(s.Segment, session, rendition, n), query)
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
