//go:build e2e

package cluster

import (
	"crypto/md5"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// startRedirecting starts n edges with -cluster.redirect in front of an HTTP origin, which must get no query.
func startRedirecting(t *testing.T, n int, flags ...string) []*harness.FleetEdge {
	return startRedirectingEach(t, slices.Repeat([][]string{flags}, n)...)
}

// startRedirectingEach is startRedirecting with the flags of each edge.
func startRedirectingEach(t *testing.T, edges ...[]string) []*harness.FleetEdge {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "" {
			t.Errorf("the origin got %s", r.URL)
		}
		io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n1.ts\n#EXT-X-ENDLIST\n")
	}))
	t.Cleanup(origin.Close)
	f := harness.StartFleet(t, 0)
	for _, flags := range edges {
		host := proxytest.Host()
		f.Add(host, append(flags, "-origin", origin.URL, "-cluster.redirect", "http://"+host+harness.HTTPPort,
			"-admission.shed-cpu=0", "-admission.shed-memory=0", "-admission.session-timeout=1h")...)
	}
	f.WaitForMembers()
	for _, e := range f.Edges {
		proxytest.WaitFor(t, "the rosters have met", func() bool { return rosterOf(e).Peers == len(edges)-1 })
	}
	return f.Edges
}

type rosterStatus struct{ Viewers, Peers int }

func rosterOf(e *harness.FleetEdge) rosterStatus {
	var status struct{ Parts struct{ Roster rosterStatus } }
	_, body, _ := harness.Loopback(e.T).Get("http://" + e.Host + harness.AdminPort + "/status.json")
	json.Unmarshal(body, &status) //nolint:errcheck // the caller checks the result
	return status.Parts.Roster
}

// requestAs makes one request from the address of viewer n. header has pairs of names and values.
func requestAs(t *testing.T, n int, url string, header ...string) *http.Response {
	req, _ := http.NewRequest(http.MethodGet, url, nil)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, byte(1+n/250), byte(1+n%250))}}
	transport := http.Transport{DialContext: dialer.DialContext}
	defer transport.CloseIdleConnections()
	res, err := transport.RoundTrip(req)
	if err != nil {
		t.Error(err)
		return &http.Response{}
	}
	defer res.Body.Close()
	io.Copy(io.Discard, res.Body)
	return res
}

func TestCrowdAtOneEdge(t *testing.T) {
	const viewers = 1000
	edges := startRedirecting(t, 3, "-admission.per-edge=400")
	var crowd sync.WaitGroup
	for n := range viewers {
		crowd.Go(func() {
			<-time.After(time.Duration(n) * 5 * time.Second / viewers)
			url := edges[0].HTTP + "/tv/index.m3u8"
			res := requestAs(t, n, url)
			if res.StatusCode == http.StatusFound {
				url = res.Header.Get("Location")
				res = requestAs(t, n, url)
			}
			folder, _, _ := strings.Cut(url, "index")
			if segment := requestAs(t, n, folder+"1.ts"); res.StatusCode != 200 || segment.StatusCode != 200 {
				t.Errorf("viewer %d: %s, then %s", n, res.Status, segment.Status)
			}
		})
	}
	crowd.Wait()
	var cluster api.Cluster
	proxytest.Must(t, json.Unmarshal(edges[1].Do("GET", "/cluster", ""), &cluster))
	for _, n := range cluster.Nodes {
		t.Logf("%s has %d viewers", n.Name, n.Load.Viewers)
		if n.Load.Viewers > 400 || cluster.Viewers != viewers {
			t.Errorf("%s has %d of %d viewers", n.Name, n.Load.Viewers, cluster.Viewers)
		}
	}
}

func TestRedirectKeepsTokenAndCORS(t *testing.T) {
	t.Parallel()
	const site, allowed = "https://tv.example", "Access-Control-Allow-Origin"
	keys := proxytest.File(t, "keys", []byte("k1 "+strings.Repeat("ab", 16)))
	users := proxytest.File(t, "users", fmt.Appendf(nil, "ann:Weir:%x", md5.Sum([]byte("ann:Weir:secret"))))
	edges := startRedirecting(t, 2, "-admission.keys", keys, "-admission.users", users,
		"-rule", "/tv/#cors="+site+",response-header=Cache-Control: max-age=60")
	var link struct{ Token string }
	proxytest.Must(t, json.Unmarshal(edges[0].Do("POST", "/tokens", `{"path":"/tv","for":"1h"}`), &link))
	edges[0].Do("PATCH", "/node", `{"draining":true}`)
	url, n := edges[0].HTTP+"/tv/index.m3u8", 0
	if res := requestAs(t, n, url); res.StatusCode != http.StatusUnauthorized {
		t.Errorf("without a token: %s", res.Status)
	}
	f := func(want, query string, header ...string) {
		t.Helper()
		n++
		first := requestAs(t, n, url+query, header...)
		second := requestAs(t, n, first.Header.Get("Location"), "Origin", "null")
		if kept := requestAs(t, n, first.Header.Get("Location"), header...); kept.StatusCode != http.StatusOK {
			t.Errorf("%s at both edges: %s", header[0], kept.Status)
		}
		got := fmt.Sprintf("%d %s [%s] %d [%s]", first.StatusCode, first.Header.Get("Cache-Control"),
			first.Header.Get(allowed), second.StatusCode, second.Header.Get(allowed))
		if strings.Replace(got, "private, ", "", 1) != want {
			t.Errorf("%v: %s, want %s", header[:2], got, want)
		}
	}
	f("302 no-store ["+site+"] 200 [null]", "?token="+link.Token, "Origin", site)
	f("302 no-store [] 200 []", "?token="+link.Token, "Origin", "https://other.example")
	f("302 no-store [] 200 []", "", "Cookie", "weir-token="+link.Token)
	f("302 no-store [] 200 []", "", "Authorization", "Bearer "+link.Token)
	f("302 no-store [] 200 []", "", "Authorization", proxytest.BasicAuth("ann", "secret"))
	marked := fmt.Sprintf("%s?weir-hop=%d&token=%s", url, time.Now().Add(time.Hour).Unix(), link.Token)
	if res := requestAs(t, 99, marked); res.StatusCode != http.StatusOK {
		t.Errorf("after a redirect: %s", res.Status)
	}
}

// Only an edge that takes tokens in paths gets a link of that form.
func TestRedirectKeepsPathToken(t *testing.T) {
	t.Parallel()
	keys := proxytest.File(t, "keys", []byte("k1 "+strings.Repeat("ab", 16)))
	wants := map[string]string{"path": "/token=TOKEN/tv/index.m3u8?", "query": "/tv/index.m3u8?token=TOKEN&"}
	for transport, want := range wants {
		edges := startRedirectingEach(t, []string{"-admission.keys", keys, "-admission.token-transport=path"},
			[]string{"-admission.keys", keys, "-admission.token-transport=" + transport})
		var link struct{ Token string }
		proxytest.Must(t, json.Unmarshal(edges[0].Do("POST", "/tokens", `{"path":"/tv","for":"1h"}`), &link))
		edges[0].Do("PATCH", "/node", `{"draining":true}`)
		to := requestAs(t, 1, edges[0].HTTP+"/token="+link.Token+"/tv/index.m3u8?token=other").Header.Get("Location")
		if !strings.HasPrefix(to, edges[1].HTTP+strings.Replace(want, "TOKEN", link.Token, 1)+"weir-hop=") {
			t.Fatalf("to an edge with %s: %s", transport, to)
		}
		if res := requestAs(t, 1, to); res.StatusCode != http.StatusOK {
			t.Errorf("at the edge with %s: %s", transport, res.Status)
		}
	}
}

func TestRTSPPlayersFollowRedirect(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "ffmpeg")
	harness.NeedGStreamer(t)
	origin := edgetest.Origin(t, origintest.Options{})
	for _, mode := range []string{"splitter", "passthrough"} {
		edges := startRedirecting(t, 2, "-mode", mode, "-origin", origin.URL())
		edges[0].Do("PATCH", "/node", `{"draining":true}`)
		proxytest.Must(t, exec.CommandContext(t.Context(), "ffmpeg", "-rtsp_transport", "tcp",
			"-i", edges[0].RTSP+"/live/clock", "-frames:v", "10", "-an", "-f", "null", "-").Run())
		proxytest.Must(t, harness.PlayGStreamer(t, edges[0].RTSP+"/live/clock", "tcp", 1, func() {}))
		if n, err := harness.Metric(edges[0].Host+harness.AdminPort, "weir_admission_redirected_total"); n < 2 {
			t.Errorf("%s: %v redirects (%v)", mode, n, err)
		}
	}
}

func TestUpgradeKeepsViewersOfCluster(t *testing.T) {
	t.Parallel()
	edges := startRedirecting(t, 2, "-admission.max-viewers=1")
	f := func(e *harness.FleetEdge, viewer, want int) {
		t.Helper()
		if res := requestAs(t, viewer, e.HTTP+"/tv/index.m3u8"); res.StatusCode != want {
			t.Errorf("viewer %d: %s, want %d", viewer, res.Status, want)
		}
	}
	f(edges[0], 1, http.StatusOK)
	proxytest.WaitFor(t, "the claim", func() bool { return rosterOf(edges[1]).Viewers == 1 })
	edges[0].Upgrade()
	for _, e := range edges {
		f(e, 2, http.StatusServiceUnavailable)
		f(e, 1, http.StatusOK)
	}
}
