//go:build e2e

package node

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// startEdgeBefore runs an edge with the default modes behind a trusted proxy, and returns its URL and its admin
// address.
func startEdgeBefore(t *testing.T, origin http.HandlerFunc, flags ...string) (url, admin string) {
	admin = proxytest.ClosedAddr(t)
	n := harness.StartNode(t, append(flags, "-http", "127.0.0.1:0", "-admin", admin, "-trusted-proxies", "127.0.0.0/8",
		"-origin", startService(t, origin))...)
	return "http://" + n.Front.HTTPAddr().String(), admin
}

func startService(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(func() { s.Config.Close() })
	return s.URL
}

func serveSegment(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "max-age=600")
	http.ServeContent(w, r, r.URL.Path, time.Unix(1e9, 0), strings.NewReader("media"))
}

func fastPathResponses(t *testing.T, admin string) float64 {
	n, err := harness.Metric(admin, `weir_front_fast_path_responses_total{protocol="http"}`)
	proxytest.Must(t, err)
	return n
}

func TestForwardAuthRelaysCookiesToTheirViewer(t *testing.T) {
	t.Parallel()
	service := startService(t, func(w http.ResponseWriter, r *http.Request) {
		if user := r.Header.Get("X-User"); user != "bob" {
			w.Header().Add("Set-Cookie", "session="+user)
			w.Header().Add("Set-Cookie", "csrf="+user)
		}
	})
	edge, admin := startEdgeBefore(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/missing.ts" {
			http.NotFound(w, r)
			return
		}
		serveSegment(w, r)
	}, "-admission.hook", service, "-admission.hook-format", "forward", "-rule", "/#drop-request-header=X-User")
	transport := newTransport(t)
	proxytest.WaitFor(t, "the fast path serves them too", func() bool {
		for _, path := range []string{"/1.ts", "/missing.ts"} {
			for user, want := range map[string]string{"ann": "[session=ann csrf=ann]", "bob": "[]"} {
				res, _ := getOnce(t, transport, edge+path, "X-User: "+user)
				isPrivate := strings.Contains(res.Header.Get("Cache-Control"), "private")
				if got := fmt.Sprint(res.Header["Set-Cookie"]); got != want || !isPrivate {
					t.Fatalf("%s gets %v for %s", user, res.Header, path)
				}
			}
		}
		return fastPathResponses(t, admin) >= 8
	})
}

func TestForwardAuthRelaysTheLoginPage(t *testing.T) {
	t.Parallel()
	const page = "<p>Sign in"
	service := startService(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "https://login.example/")
		w.Header().Set("Set-Cookie", "state=1")
		w.Header().Set("Content-Type", "text/html")
		w.WriteHeader(map[string]int{"/401": 401, "/403": 403}[r.Header.Get("X-Original-URI")])
		io.WriteString(w, page)
	})
	edge, _ := startEdgeBefore(t, serveSegment, "-admission.hook", service, "-admission.hook-format", "forward")
	for _, status := range []int{401, 403} {
		res, body := getOnce(t, newTransport(t), fmt.Sprint(edge, "/", status), "Accept: text/html")
		h := res.Header
		got := fmt.Sprint(res.StatusCode, h["Location"], h["Set-Cookie"], h["Content-Type"], body)
		if got != fmt.Sprint(status, " [https://login.example/] [state=1] [text/html]", page) {
			t.Errorf("got %s", got)
		}
	}
}

func TestForwardAuthKeepsItsHeadersFromViewers(t *testing.T) {
	t.Parallel()
	service := startService(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Header.Get("Weir-Stream")+"/", "/live/paid/") {
			w.WriteHeader(http.StatusForbidden)
		}
		w.Header().Set("Remote-User", "guest")
		w.Header().Set("Accept-Language", "en")
	})
	edge, _ := startEdgeBefore(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header["Remote-User"], r.Header["Remote_user"], r.Header["Accept-Language"], r.Header["X-Own"])
	}, "-admission.hook", service, "-admission.hook-format", "forward")
	transport := newTransport(t)
	_, body := getOnce(t, transport, edge+"/api/me", "Remote-User: admin", "Remote_User: admin", "Accept-Language: de",
		"X-Own: 1")
	if body != "[] [] [de] [1]" {
		t.Errorf("the origin gets %s", body)
	}
	for path, want := range map[string]int{"/live/paid.flv": 403, "/live/paid/index.m3u8": 403, "/live/free.flv": 200} {
		if res, _ := getOnce(t, transport, edge+path, "Weir-Stream: /live/free"); res.StatusCode != want {
			t.Errorf("%s: %d, want %d", path, res.StatusCode, want)
		}
	}
}

// Only the response tells the continuous cam1.ts of a refused stream from a segment.
func TestVetoOfAStreamThatIsNamedLikeASegment(t *testing.T) {
	t.Parallel()
	service := startService(t, func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Path string }
		if json.NewDecoder(r.Body).Decode(&q) != nil || strings.HasSuffix(q.Path, "1") {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	edge, _ := startEdgeBefore(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/live/cam") {
			serveSegment(w, r)
			return
		}
		io.WriteString(w, strings.Repeat("media", 10000))
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}, "-admission.hook", service)
	for path, want := range map[string]int{"/live/cam1.ts": 403, "/live/cam2.ts": 200, "/live/seg1.ts": 200} {
		res, err := http.Get(edge + path + "?token=t")
		proxytest.Must(t, err)
		body := proxytest.ReadAll(t, io.LimitReader(res.Body, 5))
		res.Body.Close()
		if res.StatusCode != want || (body == "media") != (want == 200) {
			t.Errorf("%s: %d %q, want %d", path, res.StatusCode, body, want)
		}
	}
}

func TestUnlistedAddressCannotWriteAtTheOrigin(t *testing.T) {
	t.Parallel()
	edge, _ := startEdgeBefore(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if direction := r.URL.Query().Get("answer"); direction != "" {
			body = []byte("v=0\r\nm=video 9 UDP/TLS/RTP/SAVPF 96\r\na=" + direction)
		}
		w.Header().Set("Location", "/sessions/7")
		w.WriteHeader(http.StatusCreated)
		w.Write(body)
	}, "-admission.publish-from", "192.0.2.1", "-rule", "/app/#allow-writes")
	const offer = "v=0\r\nm=video 9 UDP/TLS/RTP/SAVPF 96\r\na="
	f := func(addr, method, target, body string, want int) {
		t.Helper()
		req, err := http.NewRequest(method, edge+target, strings.NewReader(body))
		proxytest.Must(t, err)
		req.Header.Set("X-Forwarded-For", addr)
		res, err := newTransport(t).RoundTrip(req)
		proxytest.Must(t, err)
		defer res.Body.Close()
		if _, direction, ok := strings.Cut(target, "answer="); ok {
			body = offer + direction
		}
		if got := proxytest.ReadAll(t, res.Body); res.StatusCode != want || (want == 201 && got != body) {
			t.Errorf("%s %s from %s: %d %q, want %d", method, target, addr, res.StatusCode, got, want)
		}
	}
	const encoder, viewer = "192.0.2.1", "192.0.2.2"
	for _, method := range []string{"PUT", "DELETE", "COPY", "MOVE", "MKCOL", "PATCH", "PROPPATCH"} {
		f(encoder, method, "/live/a.m3u8", "x", 201)
		f(viewer, method, "/live/a.m3u8", "x", 403)
		f(viewer, method, "/app/favorites", "x", 201)
	}
	for _, target := range []string{"/live/a?direction=whip", "/rtc/v1/publish/", "/live/a/whep", "/app/rtc"} {
		f(encoder, "POST", target, offer+"sendonly", 201)
		f(viewer, "POST", target, offer+"sendonly", 403)
	}
	f(viewer, "POST", "/live/a.m3u8?_method=DELETE", "", 403)
	f(viewer, "POST", "/license", "\x08\x01", 201)
	f(viewer, "PROPFIND", "/live/", "", 201)
	f(viewer, "DELETE", "/sessions/7", "", 403) // so far an encoder's
	f(viewer, "POST", "/live/a?direction=whep", offer+"sendrecv", 201)
	f(viewer, "PATCH", "/sessions/7", "a=candidate", 201)
	f(viewer, "DELETE", "/sessions/7", "", 201)
	f(viewer, "DELETE", "/live/a/whep/of-another-edge", "", 201)
	f(viewer, "DELETE", "/files/whep/film.mp4", "", 403)
	f(viewer, "POST", "/live/a?answer=sendonly", offer+"recvonly", 201)
	f(viewer, "POST", "/live/a?answer=recvonly", offer+"sendrecv\r\na=msid:- track", 403)
	f(viewer, "POST", "/report?answer=inactive", `{"sdp":"m=video 9\r\na=setup:active\r\na=sendonly"}`, 201)
}

func TestBoundLinkNeedsAllAddressesOfTheProxyHeaders(t *testing.T) {
	t.Parallel()
	keys := []byte("k1 " + strings.Repeat("0123456789abcdef", 2))
	edge, _ := startEdgeBefore(t, serveSegment, "-admission.keys", proxytest.File(t, "keys", keys))
	f := func(from netip.Prefix, forwarded string, want int) {
		t.Helper()
		token, err := admission.Sign(keys, "", admission.Claim{Path: "/", Until: time.Now().Add(time.Hour), Addr: from})
		proxytest.Must(t, err)
		res, _ := getOnce(t, newTransport(t), edge+"/1.ts?token="+token, "X-Forwarded-For: 192.0.2.1",
			"Forwarded: for="+forwarded)
		if res.StatusCode != want {
			t.Errorf("a link for %v gets %d at %s, want %d", from, res.StatusCode, forwarded, want)
		}
	}
	f(netip.MustParsePrefix("192.0.2.1/32"), "192.0.2.1", 200)
	f(netip.MustParsePrefix("192.0.2.1/32"), "192.0.2.2", 403)
	f(netip.MustParsePrefix("192.0.2.0/24"), "192.0.2.2", 200)
	f(netip.Prefix{}, "198.51.100.1", 200)
}

func TestRequestRateHoldsOnTheFastPath(t *testing.T) {
	t.Parallel()
	const burst = 40
	edge, admin := startEdgeBefore(t, serveSegment, "-rule", fmt.Sprint("/api/#rate=1/h,burst=", burst))
	transport := newTransport(t)
	get := func(path, addr string) *http.Response {
		res, _ := getOnce(t, transport, edge+path, "X-Forwarded-For: "+addr)
		return res
	}
	proxytest.WaitFor(t, "the connection is on the fast path", func() bool {
		return get("/1.ts", "192.0.2.1").StatusCode == 200 && fastPathResponses(t, admin) > 0
	})
	before := fastPathResponses(t, admin)
	for n := range burst {
		if status := get("/api/1.ts", "192.0.2.1").StatusCode; status != 200 {
			t.Fatalf("request %d gets %d", n, status)
		}
	}
	res := get("/api/1.ts", "192.0.2.1")
	if res.StatusCode != 429 || len(res.Header.Get("Retry-After")) != 4 || fastPathResponses(t, admin) == before {
		t.Errorf("got %d with %v, after %v responses on the fast path", res.StatusCode, res.Header, before)
	}
	if get("/api/1.ts", "192.0.2.2").StatusCode != 200 || get("/1.ts", "192.0.2.1").StatusCode != 200 {
		t.Error("the limit affects another address or path")
	}
}

func TestRequestRateCountsNoPeer(t *testing.T) {
	t.Parallel()
	fleet := harness.StartFleet(t, 2, "-origin", startService(t, serveSegment), "-rule", "/#rate=1/h,public",
		"-trusted-proxies", "127.0.0.0/8")
	fromPeer := 0
	for n := range 30 {
		res, _ := getOnce(t, newTransport(t), fmt.Sprintf("%s/%d/1.ts", fleet.Edges[0].HTTP, n),
			fmt.Sprint("X-Forwarded-For: 192.0.2.", n))
		fromPeer += strings.Count(strings.Join(res.Header["Cache-Status"], ","), "weir-") - 1
	}
	if fromPeer < 2 {
		t.Errorf("%d responses have come through the peer", fromPeer)
	}
}

func TestAPIRedactsTokenInAnyPartOfAPath(t *testing.T) {
	t.Parallel()
	edge, admin := startEdgeBefore(t, serveSegment)
	transport := newTransport(t)
	getOnce(t, transport, edge+"/pub/token=SECRET/film.mp4")
	for _, route := range []string{
		"/api/v1/viewers", "/api/v1/streams", "/api/v1/streams/pub/token=…/film.mp4", "/api/v1/cache/objects",
		"/api/v1/viewers?path=/pub/token=%E2%80%A6/film.mp4", "/admission/viewers", "/admission/streams",
	} {
		proxytest.WaitFor(t, route+" lists the film", func() bool {
			_, body := getOnce(t, transport, "http://"+admin+route)
			if strings.Contains(body, "SECRET") {
				t.Fatalf("%s: %s", route, body)
			}
			return strings.Contains(body, "/pub/token=…/film.mp4")
		})
	}
}
