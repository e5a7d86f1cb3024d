//go:build e2e

package node

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// Viewers of the past are listed, count toward their stream and its limit, and can be disconnected.
func TestViewersOfThePast(t *testing.T) {
	t.Parallel()
	host := proxytest.Host()
	web, admin := "http://"+host+harness.HTTPPort+"/tv", harness.AdminClient{T: t, Host: host}
	urls := []string{
		web + "/index.m3u8?utc=0", web + "/manifest.mpd?utc=0", web + ".ts?utc=0",
		"rtsp://" + host + harness.RTSPPort + "/tv?utc=0",
	}
	harness.StartNode(t, "-http", host+harness.HTTPPort, "-rtsp", host+harness.RTSPPort, "-admin", host+harness.AdminPort,
		"-source", "/tv="+edgetest.Origin(t, origintest.Options{}).URL()+harness.LivePath, "-timeshift", "/tv=1h",
		"-timeshift.dir", t.TempDir(), "-admission.per-stream", fmt.Sprint(len(urls)+1),
		"-admission.session-timeout", "10m")
	proxytest.WaitFor(t, "the recording", func() bool {
		ok, _ := harness.ResponseContains(web+"/timeshift.json", "200", `"ranges":[{`)
		return ok
	})
	urls = append(urls, fmt.Sprintf("%s/clip.mp4?utc=%d&duration=600", web, time.Now().Unix()-598))
	var clients []string
	for _, url := range urls {
		client := proxytest.Host()
		proxytest.WaitFor(t, url, func() bool { return watchFrom(t, client, url) == nil })
		clients = append(clients, client+" /tv")
	}
	if got := admin.List("/viewers", "address", "path"); !slices.Equal(got, slices.Sorted(slices.Values(clients))) {
		t.Fatalf("the viewers are %q, want %q", got, clients)
	}
	if got := admin.List("/streams/tv", "viewers"); got[0] != fmt.Sprint(len(urls)) {
		t.Errorf("the stream has %s viewers, want %d", got[0], len(urls))
	}
	for _, url := range urls {
		if watchFrom(t, proxytest.Host(), url) == nil {
			t.Errorf("%s plays beyond the limit", url)
		}
	}
	for _, id := range admin.List("/viewers", "id") {
		admin.Do(http.MethodDelete, "/viewers/"+id+"?for=1h", "")
	}
	proxytest.WaitFor(t, "no viewers", func() bool { return len(admin.List("/viewers")) == 0 })
	for i, url := range urls {
		if watchFrom(t, strings.Fields(clients[i])[0], url) == nil {
			t.Errorf("%s plays for a disconnected viewer", url)
		}
	}
}

// watchFrom opens a URL from a client address. The viewer stays until the test ends.
func watchFrom(t *testing.T, client, url string) error {
	dial := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(client)}}).DialContext
	if strings.HasPrefix(url, "rtsp:") {
		w, err := edgetest.Open(rtspclient.Options{URL: url, Dial: dial, Timeout: proxytest.Timeout})
		if err == nil {
			t.Cleanup(w.Leave)
		}
		return err
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	proxytest.Must(t, err)
	res, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	proxytest.Must(t, err)
	if res.StatusCode != http.StatusOK {
		res.Body.Close()
		return fmt.Errorf("%s: %s", url, res.Status)
	}
	t.Cleanup(func() { res.Body.Close() })
	return nil
}
