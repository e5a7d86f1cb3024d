//go:build e2e

package node

import (
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/crypto/bcrypt"

	"weir/admission/credentials"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// openURL returns the response to a GET, whose body is closed when the test ends.
func openURL(t *testing.T, url string) *http.Response {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(url)
	proxytest.Must(t, err)
	t.Cleanup(func() { res.Body.Close() })
	return res
}

func wantTS(t *testing.T, res *http.Response) {
	t.Helper()
	b := make([]byte, 100*188)
	if _, err := io.ReadFull(res.Body, b); err != nil || b[0] != 0x47 {
		t.Fatalf("%s: %s, %.200q, %v", res.Request.URL.Path, res.Status, b, err)
	}
}

func TestChannelListFromProvider(t *testing.T) {
	t.Parallel()
	clock := edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	var version atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch v := version.Load(); {
		case r.URL.Path != "/s3cret/list":
			http.Redirect(w, r, "/s3cret/\x7f", http.StatusFound)
		case v == 1:
			w.Header().Set("Content-Length", "1000")
			fmt.Fprint(w, "#EXTINF:-1,Truncated\n", clock, "\n")
		default:
			fmt.Fprintf(w, "#EXTINF:-1,One\n%s?s3cret=%d\n#EXTINF:-1,Two\n%[1]s\n#EXTINF:-1,V%[2]d\nbad/s3cret\n",
				clock, v)
		}
	}))
	t.Cleanup(provider.Close)
	core, logs := observer.New(zap.DebugLevel)
	n := harness.RunNode(t, zap.New(core), "-rtsp", "", "-splitter.udp", "127.0.0.1:0", "-http", "127.0.0.1:0",
		"-admin", "127.0.0.1:0", "-splitter.linger", "1h", "-m3u", "/tv="+provider.URL+"/s3cret/list#max=1,reload=1s")
	base, admin := "http://"+n.Front.HTTPAddr().String(), "http://"+n.Admin.Addr().String()
	has := func(url, text string) func() bool {
		return func() bool { return strings.Contains(proxytest.ReadAll(t, openURL(t, url).Body), text) }
	}
	proxytest.WaitFor(t, "the list", has(base+"/playlist.m3u", base+"/tv/v0.ts"))
	if has(admin+"/metrics", "/tv/")() {
		t.Error("idle channels have metrics")
	}
	if res := openURL(t, base+"/tv/v0.ts"); res.StatusCode == http.StatusOK {
		t.Error("a broken channel plays")
	}
	one := openURL(t, base+"/tv/one.ts")
	wantTS(t, one)
	if !has(base+"/tv/two.ts", "its limit is 1 at a time")() {
		t.Error("a second channel is not refused")
	}

	version.Store(1)
	proxytest.WaitFor(t, "a failed reload", has(admin+"/api/v1/channel-lists", "unexpected EOF"))
	if !has(base+"/playlist.m3u", "/tv/v0.ts")() {
		t.Error("a failed reload drops the channels")
	}
	version.Store(2)
	proxytest.WaitFor(t, "a reload", has(base+"/playlist.m3u", "/tv/v2.ts"))
	wantTS(t, one)
	if logs.FilterMessage("feed down").Len()+logs.FilterMessage("source disconnected").Len() > 0 {
		t.Error("a reload interrupts the pull")
	}
	one.Body.Close()
	proxytest.WaitFor(t, "the other channel", func() bool {
		return openURL(t, base+"/tv/two.ts").StatusCode == http.StatusOK
	})

	for _, path := range []string{
		"/status.json", "/api/v1/sources", "/api/v1/streams", "/api/v1/config", "/api/v1/events/recent",
	} {
		if has(admin+path, "s3cret")() {
			t.Errorf("%s reveals the password", path)
		}
	}
	for _, e := range logs.All() {
		if text := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(text, "s3cret") {
			t.Errorf("the log reveals the password: %s", text)
		}
	}
}

func TestPlaylistHasWhatTheViewerMayWatch(t *testing.T) {
	t.Parallel()
	clock := edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	hash, err := bcrypt.GenerateFromPassword([]byte("s3cret"), bcrypt.MinCost)
	proxytest.Must(t, err)
	users := fmt.Appendf(nil, "anna:%s path=/tv\nbob:weir:%x path=/tv\n", hash, md5.Sum([]byte("bob:weir:s3cret")))
	keys := []byte("k1 " + strings.Repeat("ab", 32))
	token, err := credentials.Sign(keys, "", credentials.Claim{Path: "/tv", Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-source", "/tv/a b="+clock+"#name=One",
		"-source", "/door="+clock,
		"-admission.users", proxytest.File(t, "users", users), "-admission.keys", proxytest.File(t, "keys", keys),
		"-admission.realm", "weir")
	host := n.Front.HTTPAddr().String()
	for _, login := range []string{"anna:s3cret@" + host + "/playlist.m3u", "bob:s3cret@" + host + "/playlist.m3u",
		host + "/playlist.m3u?token=" + token} {
		list := proxytest.ReadAll(t, openURL(t, "http://"+login).Body)
		url, ok := strings.CutPrefix(strings.TrimSpace(list), "#EXTM3U\n#EXTINF:-1 tvg-name=\"One\",One\n")
		if !ok || !strings.HasPrefix(url, "http://"+host+"/tv/a%20b.ts?token=") || strings.Contains(url, "s3cret") {
			t.Fatalf("%s: %q", login, list)
		}
		wantTS(t, openURL(t, url))
		if res := openURL(t, strings.Replace(url, "/tv/a%20b", "/door", 1)); res.StatusCode != http.StatusForbidden {
			t.Errorf("%s: %s for another stream", login, res.Status)
		}
		if res := openURL(t, url[:len(url)-4]); res.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s: %s for a damaged token", login, res.Status)
		}
	}
	if res := openURL(t, "http://"+host+"/playlist.m3u"); res.StatusCode != http.StatusUnauthorized {
		t.Errorf("%s without credentials", res.Status)
	}
}

func TestPlaylistGivesWay(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/has/playlist.m3u" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, "origin")
	}))
	t.Cleanup(origin.Close)
	for flag, want := range map[string]string{
		"-origin=" + origin.URL + "/has": "200 origin", "-origin=" + origin.URL: "200 #EXTM3U",
		"-front.index=off": "404",
	} {
		n := harness.StartNode(t, "-http", "127.0.0.1:0", "-source", "/cam=rtsp://"+proxytest.ClosedAddr(t), flag)
		for range 2 { // the second may come from the cache
			res := openURL(t, "http://"+n.Front.HTTPAddr().String()+"/playlist.m3u")
			if got := fmt.Sprint(res.StatusCode, " ", proxytest.ReadAll(t, res.Body)); !strings.HasPrefix(got, want) {
				t.Errorf("%s: %q, want %q", flag, got, want)
			}
		}
	}
}
