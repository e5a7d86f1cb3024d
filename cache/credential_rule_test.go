package cache

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/sharing"
	"weir/cache/purge"
	"weir/proxy/policy/verdict"
	"weir/proxy/proxytest"
)

// A paywall is an origin with open manifests and private media.
type paywall struct {
	admits func(*http.Request) bool // by default, any request with "good" in its query or headers
	size   int                      // of a file; by default 100
	delay  atomic.Int64
	isDown atomic.Bool
}

const paywallMPD = `<MPD><Period><AdaptationSet><SegmentTemplate media="s-$Number%03d$-$RepresentationID$.m4s?key=x"/>
<Representation id="480"/><Representation id="1080"/></AdaptationSet></Period></MPD>`

func isGood(req *http.Request) bool { return strings.Contains(fmt.Sprint(req.URL, req.Header), "good") }

func (p *paywall) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	pass(time.Duration(p.delay.Load()))
	switch name := path.Base(req.URL.Path); {
	case p.isDown.Load():
		w.WriteHeader(http.StatusBadGateway)
	case path.Ext(name) == ".mpd":
		io.WriteString(w, paywallMPD)
	case path.Ext(name) == ".m3u8":
		io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MAP:URI=\"init.mp4\"\n")
		fmt.Fprintf(w, "#EXTINF:2,\nad.ts?%s\n", req.URL.RawQuery)
		for n := range 10 {
			fmt.Fprintf(w, "#EXTINF:2,\n%s-%d.ts?%s\n", strings.TrimSuffix(name, ".m3u8"), n, req.URL.RawQuery)
		}
		io.WriteString(w, ruleEnd)
	case p.admits == nil && !isGood(req), p.admits != nil && !p.admits(req):
		w.Header().Set("X-Reason", "unpaid")
		http.Error(w, "pay first", http.StatusPaymentRequired)
	default:
		w.Header().Set("Cache-Control", "private, max-age=3600")
		w.Header().Set("Etag", `"1"`)
		w.Header().Set("Content-Type", "video/mp4")
		w.Header().Set("Content-Location", req.URL.String())
		w.Header().Set("Vary", "Cookie, Authorization")
		http.ServeContent(w, req, "", time.Time{}, strings.NewReader(strings.Repeat("x", max(p.size, 100))))
	}
}

// startPaywall returns a cache with the rule, which holds the files.
func startPaywall(t bubble, p *paywall, files ...string) *testCache {
	r := startCache(t, p.ServeHTTP)
	r.setRules("/#credential=key")
	for _, name := range files {
		r.expect(r.get(name+"?key=good-first"), 200, "*", "")
		synctest.Wait()
	}
	return r
}

// fills returns the number of origin requests that are not checks.
func (r *testCache) fills(path string) (n int) {
	for _, req := range r.origin.requests(path) {
		if req.Header.Get("Range") != "bytes=0-0" {
			n++
		}
	}
	return n
}

func TestAcceptedViewersShareAFile(t *testing.T) {
	for declared, header := range map[string]string{
		"key": "", "cookie:id": "Cookie", "header:authorization": "Authorization", "header:X-Viewer": "X-Viewer",
	} {
		inBubble(t, func(t bubble) {
			r := startPaywall(t, &paywall{size: 3 << 20})
			r.setRules("/#credential=" + declared)
			get := func(secret string) testResponse {
				if header == "" {
					return r.get("/film.mp4?key="+secret, "Range", "bytes=0-")
				}
				return r.get("/film.mp4", "Range", "bytes=0-", header, "id="+secret)
			}
			first := get("good-first")
			fills := r.fills("")
			together(20, func(i int) {
				got := get(fmt.Sprint("good-", i))
				r.expect(got, 206, first.body, "hit")
				if text := fmt.Sprint(got.Header); strings.Contains(text, "good-first") {
					t.Errorf("%s: a viewer sees %s", declared, text)
				}
			})
			refusal := get("bad")
			r.expect(refusal, 402, "pay first\n", "")
			r.expectOriginRequests("", fills+21)
			if r.fills("") != fills || len(first.body) != 3<<20 || refusal.Header.Get("X-Reason") != "unpaid" {
				t.Errorf("%s: %d fills after %d; refusal: %v", declared, r.fills(""), fills, refusal.Header)
			}
		})
	}
}

func TestVerdictCoversOneRendition(t *testing.T) {
	for _, c := range []struct {
		paid, other string
		isOpen      bool // anyone gets the first file
		takesAnyKey bool // likewise, with any key
		want        int
	}{
		{paid: "/cam1-1.ts", other: "/cam1-2.ts", want: 200},
		{paid: "/s-001-480.m4s", other: "/s-002-480.m4s", want: 200},
		{paid: "/s-001-480.m4s", other: "/s-001-1080.m4s", want: 402},
		{paid: "/cam1-1.ts", other: "/cam2-1.ts", want: 402},
		{paid: "/cam1-1.ts", other: "/cam1-1.key", want: 402},
		{paid: "/cam1-1.ts", other: "/cam1-99.ts", want: 402},
		{paid: "/film1.mp4", other: "/film2.mp4", want: 402},
		{paid: "/ad.ts", other: "/cam2-1.ts", want: 402},
		{paid: "/cam1-1.ts", other: "/cam1-2.ts", isOpen: true, want: 402},
		{paid: "/cam1-1.ts", other: "/cam1-2.ts", takesAnyKey: true, want: 402},
		{paid: "/init.mp4", other: "/cam2-1.ts", isOpen: true, want: 402},
	} {
		t.Run(c.paid+c.other, func(t *testing.T) {
			inBubble(t, func(t bubble) {
				r := startPaywall(t, &paywall{admits: func(req *http.Request) bool {
					hasKey := req.URL.RawQuery == "key=anna" || c.takesAnyKey && req.URL.RawQuery != ""
					return isGood(req) || req.URL.Path == c.paid && (c.isOpen || hasKey)
				}}, "/cam1.m3u8", "/cam2.m3u8", "/a.mpd", c.paid, c.other)
				r.expect(r.get(c.paid+"?key=anna"), 200, "*", "hit")
				r.expect(r.get(c.other+"?key=anna"), c.want, "*", "")
			})
		})
	}
}

func TestVerdictIsBoundToAllThatWasSent(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startPaywall(t, &paywall{}, "/a.mp4")
		r.get("/a.mp4?key=good-first&CMCD=bl%3D100", "Cmcd-Request", "bl=100", "Cookie", "_ga_X=1")
		r.expectOriginRequests("", 1)
		r.get("/a.mp4?key=good-first&expires=1")
		for _, name := range []string{clientHeader, "Cookie", "Authorization", "Referer", "User-Agent", "X-Viewer"} {
			r.get("/a.mp4?key=good-first", name, "192.0.2.7")
		}
		r.expectOriginRequests("", 8)
		if got := r.origin.requests("")[2].Header.Get("X-Forwarded-For"); got != "192.0.2.7" {
			t.Errorf("the check names the client %q", got)
		}
	})
}

// playUntilRefused requests a cached segment every 2 s, and returns for how long that has worked without any wait.
func (r *testCache) playUntilRefused(limit time.Duration) (played time.Duration) {
	for ; played < limit; played += 2 * time.Second {
		began := time.Now()
		if r.get("/a-1.ts?key=good-first").StatusCode != 200 || time.Since(began) > 0 {
			break
		}
		pass(2 * time.Second)
	}
	return played
}

func TestVerdictIsRenewedInTheBackground(t *testing.T) {
	inBubble(t, func(t bubble) {
		var isRevoked atomic.Bool
		p := &paywall{admits: func(req *http.Request) bool { return isGood(req) && !isRevoked.Load() }}
		r := startPaywall(t, p, "/a.m3u8", "/a-1.ts")
		p.delay.Store(int64(3 * time.Second))
		if played := r.playUntilRefused(5 * time.Minute); played < 5*time.Minute || len(r.origin.requests("")) > 3*11 {
			t.Errorf("the viewer has played %v, for %d origin requests", played, len(r.origin.requests("")))
		}
		p.delay.Store(0)
		isRevoked.Store(true)
		if played := r.playUntilRefused(time.Hour); played > verdict.TTL {
			t.Errorf("a revoked viewer has played %v", played)
		}
		p.isDown.Store(true)
		r.expect(r.get("/a-1.ts?key=good-first"), 502, "*", "")
	})
}

func TestOnlyAcceptedViewersOutlastAnOutage(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Minute} {
		inBubble(t, func(t bubble) {
			p := &paywall{}
			r := startPaywall(t, p, "/a.m3u8", "/a-1.ts")
			p.isDown.Store(true)
			r.expect(r.get("/a-1.ts?key=good-new"), 502, "*", "")
			p.delay.Store(int64(delay))
			if played := r.playUntilRefused(time.Hour); played != verdict.TTL+verdict.Grace {
				t.Errorf("the viewer has played %v", played)
			}
		})
	}
}

func TestRefusedLeaderAffectsNoOther(t *testing.T) {
	inBubble(t, func(t bubble) {
		p := &paywall{}
		r := startPaywall(t, p)
		p.delay.Store(int64(time.Second))
		together(20, func(i int) {
			if i == 0 {
				r.expect(r.get("/a.mp4?key=bad"), 402, "*", "")
				return
			}
			pass(time.Millisecond)
			r.expect(r.get(fmt.Sprint("/a.mp4?key=good", i)), 200, "*", "")
		})
		if r.fills("") != 2 {
			t.Errorf("%d fills", r.fills(""))
		}
	})
}

func TestCredentialRuleSharesOnlyMedia(t *testing.T) {
	for target, mediaType := range map[string]string{
		"/key": "application/octet-stream", "/key.ts": "video/mp2t", "/a.key": "", "/me.json": "application/json",
		"/account": "text/html", "/list.php": "application/x-mpegurl", "/a.m3u8": "",
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				serveText(req.URL.RawQuery, "Content-Type", mediaType, "Cache-Control", "max-age=600")(w, req)
			})
			r.setRules("/#credential=key,ttl=1h")
			for _, query := range []string{"key=000000000001", "key=000000000002"} {
				r.expect(r.get(target+"?"+query), 200, query, "")
			}
		})
	}
}

func TestPlaceholderIsARefusal(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(map[bool]string{true: "film", false: "trailer"}[isGood(req)])(w, req)
		})
		r.setRules("/#credential=key")
		r.expect(r.get("/a.mp4?key=good"), 200, "film", "stored")
		r.expect(r.get("/a.mp4?key=bad"), 200, "trailer", "")
		r.expect(r.get("/b.mp4?key=good;file=a"), 200, "film", "fwd=bypass")
	})
}

func TestCheckedFilesStayProtectedWithoutTheRule(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startPaywall(t, &paywall{}, "/a.mp4")
		r.expect(r.get("/a.mp4", sharing.CheckedHeader, "accepted"), 402, "*", "")
		r.expect(r.get("/a.mp4", "Weir-Peer", "without the rule"), 402, "*", "")
		r.setRules("/#credential=key /a.mp4#credential=off")
		r.expect(r.get("/a.mp4", sharing.CheckedHeader, "1"), 402, "*", "")
	})
}

func TestCredentialsAreNeitherStoredNorListed(t *testing.T) {
	dir := t.TempDir()
	r := startCache(t, new(paywall).ServeHTTP, func(o *Options) { o.Dir, o.Disk = dir, 64<<20 })
	r.setRules("/#credential=key")
	r.expect(r.get("/a.mp4?key=good-key&sig=good-sig", "Cookie", "id=good-cookie"), 200, "*", "")
	var text string
	proxytest.WaitFor(t, "the file is on disk", func() bool {
		objects, _ := r.ListObjects("/", 10)
		text = fmt.Sprint(objects)
		return len(objects) == 1 && objects[0].Disk > 0
	})
	proxytest.Must(t, filepath.WalkDir(dir, func(name string, _ os.DirEntry, err error) error {
		data, _ := os.ReadFile(name) // it fails for a directory
		text += string(data)
		return err
	}))
	if strings.Contains(text, "good") || !strings.Contains(text, "xxxx") {
		t.Errorf("the list and the disk have %q", text)
	}
	if n := r.purge(purge.Order{URL: "/a.mp4?key=other"}); n != 1 {
		t.Errorf("a viewer's URL purges %d objects", n)
	}
}

// SRS has open segments, and MediaMTX protected ones with parts. Neither supports ranges. A viewer of open
// segments is checked once, with and without its credential.
func TestChecksAreCheapWithoutRanges(t *testing.T) {
	const parts = "#EXT-X-PART:DURATION=1,URI=\"part1.ts\"\n#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"part2.ts\"\n"
	for isOpen, most := range map[bool]int{true: 2*20 + 5, false: 20} {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if !isOpen && !isGood(req) {
					w.WriteHeader(http.StatusUnauthorized)
				}
				serveText(numberedPlaylist(1, "")+parts, "Cache-Control", "max-age=600")(w, req)
			})
			r.setRules("/#credential=key")
			r.get("/i.m3u8?key=good")
			for range 60 {
				for viewer := range 20 {
					r.expect(r.get(fmt.Sprint("/1.ts?key=good", viewer)), 200, "*", "")
					synctest.Wait()
				}
				pass(2 * time.Second)
			}
			isRefused := func(req *http.Request) bool { return !isOpen && !isGood(req) }
			if n := len(slices.DeleteFunc(r.origin.requests("/1.ts"), isRefused)); n > most {
				t.Errorf("open: %v; 20 viewers have cost %d segments in two minutes", isOpen, n)
			}
		})
	}
}

func TestDroppedViewerGetsNoGraceWhileOthersAreServed(t *testing.T) {
	inBubble(t, func(t bubble) {
		var isRevoked atomic.Bool
		r := startCacheWith(t, dropping(func(req *http.Request) bool {
			return isRevoked.Load() && req.URL.RawQuery == "key=good1"
		}), new(paywall).ServeHTTP)
		r.setRules("/#credential=key")
		r.expect(r.get("/a.mp4?key=good1"), 200, "*", "")
		isRevoked.Store(true)
		pass(verdict.TTL + time.Second)
		r.expect(r.get("/a.mp4?key=good2"), 200, "*", "")
		r.expect(r.get("/a.mp4?key=good1"), 502, "*", "")
	})
}

func TestPreviewOpensNothingThatAnAddressHasOpened(t *testing.T) {
	inBubble(t, func(t bubble) {
		const office = "198.51.100.1"
		r := startPaywall(t, &paywall{admits: func(req *http.Request) bool {
			return req.URL.Path == "/a-0.ts" || req.Header.Get("X-Forwarded-For") == office
		}}, "/a.m3u8")
		for n, want := range []int{200, 402, 402} {
			r.expect(r.get(fmt.Sprintf("/a-%d.ts", n), clientHeader, office), 200, "*", "")
			synctest.Wait()
			r.expect(r.get(fmt.Sprintf("/a-%d.ts", n), clientHeader, "198.51.100.2"), want, "*", "")
		}
	})
}
