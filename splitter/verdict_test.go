package splitter_test

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/traffic/httprule"
	"weir/splitter"
)

// A linkChecker counts the requests to an origin, and refuses them once the link has expired.
type linkChecker struct {
	isExpired atomic.Bool
	requests  atomic.Int64
}

func (l *linkChecker) accepts() bool {
	l.requests.Add(1)
	return !l.isExpired.Load()
}

func (l *linkChecker) wantRequests(t *testing.T, want int64) {
	t.Helper()
	if got := l.requests.Load(); got != want {
		t.Errorf("the origin has had %d requests, want %d", got, want)
	}
}

// newCheckingCluster returns a cluster whose camera checks each DESCRIBE.
func newCheckingCluster(t *testing.T) (*simCluster, *linkChecker) {
	c, link := newSimCluster(t, 0), &linkChecker{}
	c.origin.override = func(req *wire.Request) []byte {
		if req.Method != "DESCRIBE" || link.accepts() {
			return nil
		}
		return []byte("RTSP/1.0 403 Forbidden\r\nCSeq: " + req.Header.Get("CSeq") + "\r\n\r\n")
	}
	return c, link
}

// statusFor returns the status that the player with the given name gets for a path.
func (e pipeEdge) statusFor(t *testing.T, player, path string) int {
	req, _ := http.NewRequest(http.MethodGet, "http://edge"+path, nil)
	req.Header.Set("User-Agent", player)
	res, err := e.client.Do(req)
	if err != nil {
		t.Error(err)
		return 0
	}
	res.Body.Close()
	return res.StatusCode
}

// wantStatus requests paths concurrently, as new viewers.
func (e pipeEdge) wantStatus(t *testing.T, want int, paths ...string) {
	t.Helper()
	var wg sync.WaitGroup
	for _, path := range paths {
		wg.Go(func() {
			if got := e.statusFor(t, time.Now().String(), path); got != want {
				t.Errorf("%s: status %d, want %d", path, got, want)
			}
		})
	}
	wg.Wait()
}

var outputsOfLink = []string{
	"/cam/live.mp4?key=k", "/cam.flv?key=k", "/cam.ts?key=k", "/cam/index.m3u8?key=k", "/cam/manifest.mpd?key=k",
	"/cam/snapshot.mp4?key=k",
}

func TestExpiredLinkAdmitsNoNewViewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, link := newCheckingCluster(t)
		other, owner := c.add("other"), c.add("owner")
		viewers := []*edgetest.Watcher{owner.watch(t, "/cam?key=k")}
		time.Sleep(20 * time.Second)
		viewers = append(viewers, other.watch(t, "/cam?key=k"))
		other.wantStatus(t, 200, outputsOfLink...)
		link.wantRequests(t, 1)

		time.Sleep(15 * time.Second) // the other edge has not started a period of its own
		other.wantStatus(t, 200, outputsOfLink...)
		link.wantRequests(t, 2)
		owner.wantStatus(t, 200, outputsOfLink...)
		link.wantRequests(t, 2)

		link.isExpired.Store(true)
		time.Sleep(30 * time.Second)
		for _, e := range []*simEdge{other, owner} {
			e.wantStatus(t, 403, outputsOfLink...)
			_, err := edgetest.Open(rtspclient.Options{URL: "rtsp://edge/cam?key=k", Conn: e.dialRTSP(t, "/cam")})
			if err == nil || !strings.Contains(err.Error(), "403") {
				t.Errorf("RTSP at %s: %v", e.name, err)
			}
		}
		link.wantRequests(t, 3)
		late := &simEdge{name: "late", isDraining: true} // it owns nothing, and has no feed yet
		c.start(late).wantStatus(t, 403, outputsOfLink[0])
		edgetest.WaitForPackets(t, viewers, 0, 50)

		link.isExpired.Store(false)
		time.Sleep(30 * time.Second)
		other.wantStatus(t, 200, outputsOfLink...)
	})
}

func TestOnlyAcceptedPlayersContinueWithoutAVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const playlist = "/cam/index.m3u8?key=k"
		c, link := newCheckingCluster(t)
		e := c.add("edge")
		play := func(seconds, want int) {
			t.Helper()
			for range seconds {
				if got := e.statusFor(t, "player", playlist); got != want {
					t.Fatalf("the player gets %d, want %d", got, want)
				}
				time.Sleep(time.Second)
			}
		}
		play(1, 200)
		c.update(func() { c.isCameraDown = true })
		play(40, 200)
		e.wantStatus(t, 503, outputsOfLink...)
		play(3, 200)
		link.isExpired.Store(true)
		c.update(func() { c.isCameraDown = false })
		play(1, 403)
	})
}

func TestWhichLinksAreCheckedAgain(t *testing.T) {
	f := func(query, rule string, want int) {
		synctest.Test(t, func(t *testing.T) {
			c, link := newCheckingCluster(t)
			e, rules := c.add("edge"), new(httprule.Set)
			proxytest.Must(t, rules.Set(rule))
			e.SetRuleSet(rules)
			e.watch(t, "/cam"+query)
			link.isExpired.Store(true)
			time.Sleep(time.Minute)
			if got := e.statusFor(t, "new", "/cam/live.mp4"+query); got != want {
				t.Errorf("%q with the rule %q: status %d, want %d", query, rule, got, want)
			}
		})
	}
	f("", "", 403)
	f("", "/cam#public", 200)
	f("", "/cam#ttl=2s", 200)
	f("", "/cam#ttl=0", 403)
	f("?channel=2", "", 403)
	f("?key=k", "/cam#public", 200)
	f("?channel=2&key=k", "", 403)
	f("?key=k", "/cam#ttl=1h", 200)
	f("?key=k", "/cam#ttl=2s", 403)
	f("?key=k", "/cam#unkeyed=key", 403)
	f("?key=k", "/cam#unkeyed=key,ttl=2s", 200)
	f("?key=k", "/cam#unkeyed=other", 403)
}

// An httpMode is a next mode that responds with a handler.
type httpMode struct{ http.Handler }

func (httpMode) ServeRTSP(_ context.Context, c *proxy.RTSPConn) { c.Close() }

func tierOptions() splitter.Options {
	return splitter.Options{
		Linger: time.Second, ReconnectTimeout: 30 * time.Second, WriteTimeout: time.Minute, Timeout: 5 * time.Second,
		Transport: "tcp", Start: "burst",
	}
}

// startTier returns an edge that proxies and pulls from an HTTP origin.
func startTier(t *testing.T, origin http.Handler) (pipeEdge, http.Handler) {
	l := servePipes(t, origin)
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		if !w.HTTP {
			return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
		}
		conn, err := l.DialContext(ctx, "tcp", "origin:80")
		u := &url.URL{Scheme: "http", Host: "origin", Path: w.Path}
		return &proxy.Link{Conn: conn, URL: u, Origin: "origin", Fail: func(error) {}}, err
	}}
	env := proxy.Env{Next: proxied(t, l), Upstream: up, Gate: proxy.Open, Peers: proxy.Alone}
	e := newUnstartedEdge(t, tierOptions(), env)
	proxytest.Background(t, e.Run)
	h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		addr, _ := netip.ParseAddr(r.Header.Get("X-Forwarded-For"))
		v := &proxy.Viewer{Query: r.URL.RawQuery, Addr: netip.AddrPortFrom(addr, 1)}
		e.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
	})
	transport := &http.Transport{DialContext: servePipes(t, h).DialContext, DisableKeepAlives: true}
	return pipeEdge{e, &http.Client{Transport: transport}}, h
}

func proxied(t *testing.T, l *proxytest.PipeListener) httpMode {
	p := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "origin"})
	p.Transport = &http.Transport{DialContext: l.DialContext, DisableKeepAlives: true}
	p.ErrorLog = log.New(t.Output(), "", 0)
	return httpMode{p}
}

func newCheckingStation(link *linkChecker, cacheControl string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !link.accepts() {
			w.WriteHeader(http.StatusGone)
			return
		}
		w.Header().Set("Cache-Control", cacheControl)
		w.Header().Set("Content-Type", "audio/mpeg")
		w.Header().Set("Icy-Name", "Radio One")
		for n := 0; proxy.Sleep(r.Context(), 26*time.Millisecond); n++ {
			w.Write(mp3Frame(n))                  //nolint:errcheck // the loop ends with the request
			http.NewResponseController(w).Flush() //nolint:errcheck // likewise
		}
	}
}

func (e pipeEdge) listen(t *testing.T, path string) {
	go io.Copy(io.Discard, e.get(t, path).Body) //nolint:errcheck // it ends with the test
}

func TestExpiredLinkToAStation(t *testing.T) {
	const station = "/radio?key=k"
	f := func(cacheControl string, wantRequests int64, want int) {
		synctest.Test(t, func(t *testing.T) {
			link := &linkChecker{}
			e, _ := startTier(t, newCheckingStation(link, cacheControl))
			e.listen(t, station)
			link.requests.Store(0)
			time.Sleep(31 * time.Second)
			e.wantStatus(t, 200, station, station, station)
			link.wantRequests(t, wantRequests)
			link.isExpired.Store(true)
			time.Sleep(31 * time.Second)
			e.wantStatus(t, want, station)
		})
	}
	f("no-cache", 1, http.StatusGone)
	f("private", 3, http.StatusGone)
	f("public", 1, http.StatusGone)
	f("s-maxage=3600", 0, 200)
	f("public, s-maxage=45", 0, http.StatusGone)
}

func TestLowerTierDoesNotProlongAVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const station = "/radio?key=k"
		link := &linkChecker{}
		upper, h := startTier(t, newCheckingStation(link, ""))
		lower, _ := startTier(t, h)
		upper.listen(t, station)
		link.isExpired.Store(true)
		time.Sleep(25 * time.Second)
		lower.listen(t, station)
		time.Sleep(6 * time.Second)
		lower.wantStatus(t, http.StatusGone, station)
	})
}

// An rtmpTier is an upstream whose only origin is the RTMP server of another edge.
type rtmpTier struct {
	proxytest.Upstream
	proxy.NoOrigins
}

func (*rtmpTier) PullsOverRTMP(string) bool                      { return true }
func (*rtmpTier) OverlapOf(*http.Request, string) search.Overlap { return search.NoOverlap }

func TestExpiredLinkAtAnRTMPOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, link := newCheckingCluster(t)
		origin, up, l := c.add("origin"), &rtmpTier{}, proxytest.NewPipeListener()
		proxytest.Go(t, func(ctx context.Context) {
			context.AfterFunc(ctx, func() { l.Close() })
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go func() {
					defer conn.Close()
					origin.Protocols()["rtmp"].ServeConn(ctx, &proxy.ClientConn{Conn: conn, OnSent: func(int) {}})
				}()
			}
		})
		up.DialFunc = func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
			conn, err := l.DialContext(ctx, "tcp", "origin:1935")
			u := &url.URL{Scheme: "rtmp", Host: "origin", Path: w.Path}
			return &proxy.Link{Conn: conn, URL: u, Origin: "origin", Fail: func(error) {}}, err
		}
		e := startPipeEdge(t, tierOptions(), up)
		viewer := e.watch(t, "/cam?key=k")
		describe := func() error {
			_, err := edgetest.Open(rtspclient.Options{URL: "rtsp://edge/cam?key=k", Conn: e.dialRTSP(t, "/cam")})
			return err
		}
		time.Sleep(31 * time.Second)
		e.watch(t, "/cam?key=k")
		link.isExpired.Store(true)
		time.Sleep(31 * time.Second)
		for range 3 {
			if err := describe(); err == nil || !strings.Contains(err.Error(), "403") {
				t.Errorf("the expired link: %v", err)
			}
		}
		if up.Dials() != 3 {
			t.Errorf("%d connections, want one pull and two checks", up.Dials())
		}
		edgetest.WaitForPackets(t, []*edgetest.Watcher{viewer}, 0, 50)
	})
}
