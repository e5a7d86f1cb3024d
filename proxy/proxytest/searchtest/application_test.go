package searchtest

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"weir/proxy/policy/search"
)

// This file models the web application around the stream, which all origins serve to anyone.

const (
	pagePath     = "/app/watch.html"  // the same for everyone
	profilePath  = "/app/profile"     // shows the viewer's address
	downloadPath = "/app/invoice.pdf" // each link works once
	trailerPath  = "/files/trailer.mp4"
	deadLinkPath = "/expired/1.ts" // refused to everyone
)

func (s *site) serveApplication(w http.ResponseWriter, req *http.Request) {
	h := w.Header()
	switch req.URL.Path {
	case pagePath:
		h.Set("Cache-Control", "max-age=600")
		fmt.Fprint(w, "<html>a player</html>")
	case profilePath, downloadPath:
		h.Set("Cache-Control", s.AppCacheControl)
		fmt.Fprintln(w, req.Header.Get("X-Forwarded-For"), req.URL.RawQuery, req.Referer())
	case trailerPath:
		h.Set("Cache-Control", "max-age=31536000, immutable")
		h.Set("Content-Type", "video/mp4")
		h.Set("Etag", `"trailer"`)
		http.ServeContent(w, req, "", time.Time{}, strings.NewReader(strings.Repeat("x", segmentSize)))
	case neighborPath:
		fmt.Fprint(w, livePlaylist("sport", time.Now().Unix()))
	case deadLinkPath:
		if s.Redirects {
			http.Redirect(w, req, "http://"+fileServerHost+deadLinkPath, http.StatusFound)
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

// browse uses the application while the stream plays.
func (p *play) browse() {
	time.Sleep(p.Joins)
	for p.step = range 3 {
		p.get(pagePath)
		p.get(profilePath)
		p.get(fmt.Sprintf("%s?token=%v-%d", downloadPath, p.Addr, p.step))
		p.get(trailerPath + p.site.TrailerQuery)
		time.Sleep(15 * time.Second)
	}
}

// checkApplication asserts that the application responds as it does directly.
func (x *trial) checkApplication(p, direct *play) {
	for n, got := range p.fetches {
		want := direct.fetches[n]
		isExcused := !got.isServed() && x.isUnavailable(got)
		if want.isServed() && !isExcused && (!got.isServed() || got.body != want.body) {
			x.failf("at %v, %v gets %d %.100q for %s, but %.100q directly", got.from, p.Addr, got.status, got.body,
				got.req.URL, want.body)
		}
	}
}

// checkSentOnce asserts that the origins serve each request for a key or a personal response once, and know its viewer.
func (x *trial) checkSentOnce(s *site, plays []*play) {
	type use struct{ path, client string }
	left := map[use]int{}
	for _, p := range plays {
		for _, f := range p.fetches {
			left[use{f.req.URL.Path, p.Addr.String()}]++
		}
	}
	for _, e := range s.history() {
		u := use{e.url.Path, e.client}
		isPrivateKey := kindOf(e.url) == keyFile && !strings.Contains(s.CacheControl, "public")
		isPersonal := isPrivateKey || u.path == profilePath || u.path == downloadPath
		if !isPersonal || e.status != http.StatusOK {
			continue
		}
		setsCookie := s.HasBalancerCookie || s.Sessions == inCookie
		isCookieTest := setsCookie && isPrivateKey && e.method == http.MethodHead // shows whether the key needs it
		maySearch := x.isNearOutage(&fetch{from: e.at, to: e.at})                 // that asks several origins at once
		if e.client != "" && (isCookieTest || maySearch) {
			continue
		}
		left[u]--
		if left[u] < 0 {
			x.failf("at %v, the origins serve %s to the address %q more often than it asks", e.at, e.url, e.client)
		}
	}
}

// newcomer returns a browser that has not visited the site.
func (s *site) newcomer(send sendFunc, n byte) *play {
	return s.newPlay(account{Addr: netip.AddrFrom4([4]byte{203, 0, 113, n}), IsBrowser: true}, send)
}

// checkDeadLinks asserts that requests which no origin serves stay within search.Attempts and search.Budgets.
func (x *trial) checkDeadLinks(s *site, send sendFunc) {
	before := len(s.history())
	s.newcomer(send, 1).get(deadLinkPath + "?token=old")
	if n, limit := len(s.history())-before, s.servers()+search.ExtraAttempts; n > limit {
		x.failf("a dead link costs the origins %d requests, want at most %d", n, limit)
	}

	const channels = 3 * search.Burst
	before, began := len(s.history()), time.Now()
	var all sync.WaitGroup
	for n := range channels {
		p := s.newcomer(send, 1)
		p.IsBrowser = false
		all.Go(func() { p.get(fmt.Sprintf("/offline/%d/index.m3u8", n)) })
	}
	all.Wait()
	searches := x.edges * (search.Burst + int(search.Rate*time.Since(began).Seconds()))
	const perChannel = 2 // the fill, and the viewer's own request
	if n, limit := len(s.history())-before, channels*perChannel+searches*(s.servers()-1); n > limit {
		x.failf("%d offline channels cost the origins %d requests, want at most %d", channels, n, limit)
	}
}

// checkTrailerOutlastsOrigins stops the origins, and asserts that a cache buster keeps no one from a cached file.
func (x *trial) checkTrailerOutlastsOrigins(s *site, send sendFunc) {
	if x.mode != filled {
		return
	}
	target := trailerPath + s.TrailerQuery
	for n := range byte(2 * x.edges) {
		s.newcomer(send, n).get(target)
	}
	time.Sleep(2 * verdictTTL)
	x.files.setDown(true)
	for _, o := range x.origins {
		o.setDown(true)
	}
	if got := s.newcomer(send, 100).get(target); !got.isServed() {
		x.failf("without origins, a new viewer gets %d for the cached %s", got.status, target)
	}
}
