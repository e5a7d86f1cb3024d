package splitter_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/policy/verdict"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/traffic/httprule"
)

const tokenRule = "/cam#credential=token"

var goodToken = regexp.MustCompile(`good\d+`)

// A tokenCluster has a camera that accepts the tokens good0, good1 and so on, in the query or a cookie.
type tokenCluster struct {
	*simCluster
	expired sync.Map // by token or address
	checks  atomic.Int64
	delay   atomic.Int64 // of a check
	isOpen  atomic.Bool
}

// withTokenCluster runs a test on simulated time. The camera checks the requests with the given method.
func withTokenCluster(t *testing.T, method string, test func(*testing.T, *tokenCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &tokenCluster{simCluster: newSimCluster(t, 0)}
		c.ignore = "token"
		c.origin.override = func(req *wire.Request) []byte {
			if req.Method != method || c.accepts(req) {
				return nil
			}
			return []byte("RTSP/1.0 403 Forbidden\r\nCSeq: " + req.Header.Get("CSeq") + "\r\n\r\n")
		}
		test(t, c)
	})
}

func (c *tokenCluster) accepts(req *wire.Request) bool {
	c.checks.Add(1)
	time.Sleep(time.Duration(c.delay.Load()))
	token := goodToken.FindString(req.URL + req.Header.Get("Cookie"))
	_, isExpired := c.expired.Load(token)
	_, isBanned := c.expired.Load(req.Header.Get("X-Forwarded-For"))
	return c.isOpen.Load() || token != "" && !isExpired && !isBanned
}

func (e pipeEdge) setRule(t *testing.T, rule string) {
	rules := new(httprule.Set)
	proxytest.Must(t, rules.Set(rule))
	e.SetRuleSet(rules)
}

func (c *tokenCluster) addWithRule(name, rule string) *simEdge {
	e := c.add(name)
	e.setRule(c.t, rule)
	return e
}

func (c *tokenCluster) wantPulls(want int) {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sessions != want {
		c.t.Errorf("%d lasting pulls, want %d", c.sessions, want)
	}
}

func outputsWith(query string) (all []string) {
	for _, path := range outputsOfLink[:5] {
		all = append(all, strings.Replace(path, "key=k", query, 1))
	}
	return all
}

func TestViewersWithTokensOfTheirOwn(t *testing.T) {
	f := func(query, rule string, isOpen bool, wantPulls int, wantAlert string) {
		withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
			c.isOpen.Store(isOpen)
			edges := []*simEdge{c.addWithRule("other", rule), c.addWithRule("owner", rule)}
			var viewers []*edgetest.Watcher
			for i := range 12 {
				viewers = append(viewers, edges[i%2].watch(t, fmt.Sprintf("/cam?"+query, i)))
				time.Sleep(3 * time.Second)
			}
			c.wantPulls(wantPulls)
			for _, e := range edges {
				e.wantStatus(t, 200, outputsWith(fmt.Sprintf(query, 1))...)
				for _, stranger := range []string{"", "token=bad", "key=bad", "weir-credential=token"} {
					if !isOpen {
						e.wantStatus(t, 403, outputsWith(stranger)...)
					}
				}
			}
			edgetest.WaitForPackets(t, viewers, 0, 50)
			time.Sleep(time.Minute) // for the players to time out
			alerts := edges[0].UnsharedAlerts()
			if (alerts == "") != (wantAlert == "") || !strings.Contains(alerts, wantAlert) {
				t.Errorf("%s: the alerts are %q, want %q", query, alerts, wantAlert)
			}
			if shown := fmt.Sprint(alerts, edges[1].Status()); strings.Contains(shown, "good") {
				t.Errorf("a token is in %s", shown)
			}
		})
	}
	f("token=good%d", "", false, 12, "-rule '/cam#credential=token'")
	f("key=good%d", "", false, 12, "-rule '/cam#credential=key'")
	f("id=good%d", "", false, 12, `unless it selects the stream, add "id"`)
	f("token=good1&channel=%d", tokenRule, false, 12, "")
	f("token=good%d", "", true, 1, "")
	f("token=good%d", tokenRule, false, 1, "")
	f("key=good%d", "/cam#credential=key", false, 1, "")
}

func TestPlaylistsHaveOnlyTheViewersToken(t *testing.T) {
	uris := regexp.MustCompile(`weir_[^"\n]+`)
	for _, rule := range []string{"", tokenRule} {
		withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
			for i, e := range []*simEdge{c.addWithRule("other", rule), c.addWithRule("owner", rule)} {
				for _, name := range []string{"index.m3u8", "plain.m3u8", "ts.m3u8", "manifest.mpd"} {
					query := fmt.Sprintf("?token=good%d&channel=1", i)
					for name += query; strings.Contains(name, ".m3u8") || strings.Contains(name, ".mpd"); {
						text, _ := io.ReadAll(e.get(t, "/cam/"+name).Body)
						all := uris.FindAllString(strings.ReplaceAll(string(text), "&amp;", "&"), -1)
						for _, uri := range all {
							if !strings.HasSuffix(uri, query) {
								t.Fatalf("%s has the URI %s", name, uri)
							}
						}
						name = all[0]
					}
					e.wantStatus(t, 200, "/cam/"+name)
					e.wantStatus(t, 403, "/cam/"+strings.Replace(name, "good", "bad", 1))
				}
			}
		})
	}
}

func TestStrangersAffectNoOtherViewer(t *testing.T) {
	for _, method := range []string{"DESCRIBE", "PLAY"} {
		withTokenCluster(t, method, func(t *testing.T, c *tokenCluster) {
			e := c.addWithRule("edge", tokenRule)
			c.delay.Store(int64(100 * time.Millisecond))
			e.wantStatus(t, 403, outputsWith("token=first")...)
			var wg sync.WaitGroup
			for i := range 5 {
				wg.Go(func() { e.wantStatus(t, 403, fmt.Sprint("/cam.flv?token=bad", i)) })
				wg.Go(func() { e.watch(t, fmt.Sprint("/cam?token=good", i)) })
			}
			wg.Wait()
			e.wantStatus(t, 403, append(outputsWith("token=last"), "/cam/snapshot.mp4?token=last")...)
			c.wantPulls(1)
		})
	}
}

func TestEdgeWithoutTheRuleAdmitsNoStranger(t *testing.T) {
	withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
		e, owner := c.addWithRule("edge", tokenRule), c.add("owner")
		viewers := []*edgetest.Watcher{e.watch(t, "/cam?token=good1"), e.watch(t, "/cam?token=good2")}
		c.wantPulls(1)
		req, _ := http.NewRequest(http.MethodGet, "http://edge/cam/index.m3u8?weir-credential=token", nil)
		req.Header.Set("Weir-Live", "1") // as an older edge passes on a viewer's request
		res, err := e.AskEdge("owner", req)
		proxytest.Must(t, err)
		res.Body.Close()
		if res.StatusCode != 403 {
			t.Errorf("an older edge gets %s", res.Status)
		}
		e.setRule(t, "")
		for _, e := range []*simEdge{e, owner} {
			e.wantStatus(t, 403, "/cam.flv", "/cam.flv?token=bad", "/cam.flv?weir-credential=token")
			e.wantStatus(t, 200, "/cam.flv?token=good3")
		}
		edgetest.WaitForPackets(t, viewers, 0, 50)
	})
}

func TestPullOutlivesItsCredential(t *testing.T) {
	for _, at := range []int{0, 1} {
		withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
			edges := []*simEdge{c.addWithRule("other", tokenRule), c.addWithRule("owner", tokenRule)}
			e := edges[at]
			first, second := e.watch(t, "/cam?token=good1"), e.watch(t, "/cam?token=good2")
			third := e.watch(t, "/cam?token=good3")
			first.Leave()
			c.expired.Store("good1", true)
			c.expired.Store("good3", true)
			time.Sleep(time.Minute)
			c.update(func() {
				for _, conn := range c.cameraConns {
					conn.Close()
				}
			})
			lost, count := time.Now(), len(second.Received(0))
			for len(second.Received(0)) < count+5 && time.Since(lost) < time.Minute {
				time.Sleep(frameInterval)
			}
			t.Logf("viewers at %s have paused for %v", e.name, time.Since(lost))
			time.Sleep(time.Minute)
			edgetest.WaitForPackets(t, []*edgetest.Watcher{second, third}, 0, 50)
			c.wantPulls(1)
		})
	}
}

func TestVerdictOfAPlayer(t *testing.T) {
	withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
		const playlist = "/cam/index.m3u8?token=good1"
		e := c.addWithRule("edge", tokenRule)
		play := func(limit time.Duration) (played time.Duration) {
			for ; played < limit; played += 2 * time.Second {
				began := time.Now()
				if e.statusFor(t, "player", playlist) != 200 {
					break
				}
				if time.Since(began) > 0 {
					t.Errorf("the player has waited for %v", time.Since(began))
				}
				time.Sleep(2 * time.Second)
			}
			return played
		}
		e.statusFor(t, "player", playlist)
		c.checks.Store(0)
		c.delay.Store(int64(time.Second))
		if d := play(2 * time.Minute); d < 2*time.Minute || c.checks.Load() > 5 {
			t.Errorf("it has played for %v with %d checks", d, c.checks.Load())
		}
		c.update(func() { c.isCameraDown = true })
		e.wantStatus(t, 503, outputsWith("token=good2")...)
		if d := play(time.Hour); d < verdict.Grace || d > verdict.Grace+verdict.TTL {
			t.Errorf("it has played for %v without a verdict", d)
		}
		c.update(func() { c.isCameraDown = false })
		time.Sleep(verdict.RetryDelay)
		e.statusFor(t, "player", playlist)
		c.expired.Store("good1", true)
		if d := play(time.Hour); d == 0 || d > verdict.TTL {
			t.Errorf("it has played for %v with an expired token", d)
		}
	})
}

func (e pipeEdge) playlistFor(addr, cookie string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/cam/index.m3u8", nil)
	r.Header.Set("Cookie", cookie)
	v := &proxy.Viewer{Addr: netip.MustParseAddrPort(addr + ":1"), Protocol: "http"}
	e.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
	return w
}

func TestVerdictIsBoundToAddressAndCookie(t *testing.T) {
	withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
		e := c.addWithRule("edge", "/cam#credential=cookie:id")
		c.expired.Store("192.0.2.2", true)
		w := e.playlistFor("192.0.2.1", "a=b; id=good1")
		if w.Code != 200 || !strings.HasPrefix(w.Header().Get("Cache-Control"), "private") {
			t.Errorf("status %d with %v", w.Code, w.Header())
		}
		for addr, cookie := range map[string]string{"192.0.2.2": "id=good1", "192.0.2.1": "id=bad"} {
			if code := e.playlistFor(addr, cookie).Code; code != 403 {
				t.Errorf("%s with %s: status %d", addr, cookie, code)
			}
		}
	})
}

func TestPendingChecksAreBounded(t *testing.T) {
	withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
		e := c.addWithRule("edge", "/cam#credential=cookie:id")
		c.delay.Store(int64(4 * time.Second))
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() { e.playlistFor("192.0.2.1", fmt.Sprint("id=bad", i)) })
		}
		synctest.Wait()
		if n := c.checks.Load(); n != 48 {
			t.Errorf("%d checks for one client, want 48", n)
		}
		c.delay.Store(0)
		if code := e.playlistFor("192.0.2.2", "id=good1").Code; code != 200 {
			t.Errorf("another client gets %d", code)
		}
		wg.Wait()
	})
}

func TestPersonalPullsAreBounded(t *testing.T) {
	withTokenCluster(t, "DESCRIBE", func(t *testing.T, c *tokenCluster) {
		e := c.add("edge")
		for i := range 256 {
			e.watch(t, fmt.Sprint("/cam?token=good", i))
		}
		want, _ := (&proxy.Refusal{Reason: proxy.TooMany}).HTTP()
		e.wantStatus(t, want, "/cam.flv?token=good256")
	})
}

func TestListenersWithPasswordsOfTheirOwn(t *testing.T) {
	const rule = "/radio#credential=header:Authorization"
	f := func(isDeclared bool, wantConns int64) {
		synctest.Test(t, func(t *testing.T) {
			var conns atomic.Int64
			station := newCheckingStation(&linkChecker{}, "public")
			e, _ := startTier(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if _, password, _ := r.BasicAuth(); !goodToken.MatchString(password) {
					w.WriteHeader(http.StatusUnauthorized)
					return
				}
				conns.Add(1)
				defer conns.Add(-1)
				station(w, r)
			}))
			if isDeclared {
				e.setRule(t, rule)
			}
			listen := func(login string, want int) {
				res, err := e.client.Get("http://" + login + "edge/radio")
				proxytest.Must(t, err)
				t.Cleanup(func() { res.Body.Close() })
				go io.Copy(io.Discard, res.Body) //nolint:errcheck // it ends with the test
				if res.StatusCode != want {
					t.Errorf("%q: %s", login, res.Status)
				}
			}
			for i := range 5 {
				listen("anna:bad@", 401)
				listen("", 401)
				listen(fmt.Sprintf("anna:good%d@", i), 200)
				time.Sleep(10 * time.Second)
			}
			if conns.Load() != wantConns || strings.Contains(e.UnsharedAlerts(), rule) == isDeclared {
				t.Errorf("%d connections, want %d; alerts: %s", conns.Load(), wantConns, e.UnsharedAlerts())
			}
		})
	}
	f(false, 5)
	f(true, 1)
}
