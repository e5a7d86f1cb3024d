package main

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func TestShortPlaylistURL(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "hang" {
			<-r.Context().Done()
		}
		http.Error(w, "from the origin", cmp.Or(int(status.Load()), http.StatusNotFound))
	}))
	defer web.Close()
	const stream = harness.LivePath
	rtsp, rtmp := edgetest.Origin(t, origintest.Options{}).URL(), proxytest.ClosedAddr(t)
	p := startProgram(t, "-mode splitter,passthrough -origin %s -origin %s -rtmp %s -publish /in/", rtsp, web.URL, rtmp)
	alone := startProgram(t, "-source /cam=%s -push /cam=rtmp://%s/in/a", rtsp+stream, rtmp)
	dialRaw(t, alone.http).want("GET /cam.m3u8?a=b", "302 Found", "Location: cam/ts.m3u8?a=b\r", "Allow-Origin: *")
	awaitBody(t, p.http+"/in/a.m3u8", "#EXT-X-STREAM-INF")
	c := dialRaw(t, p.http)
	c.want("GET "+stream+".m3u8", "302 Found")
	began := time.Now()
	c.want("GET /in/a.m3u8?hang", "302 Found")
	if waited := time.Since(began); waited > 25*time.Second {
		t.Errorf("a published stream has waited %v for an origin that hangs", waited)
	}
	c.want("GET /unknown.m3u8", "404 Not", "from the origin")
	c.want("GET "+stream+"/a/...m3u8", "404 Not")

	status.Store(http.StatusForbidden)
	c.want("GET "+stream+".m3u8", "403 Forbidden", "from the origin")
	c.want("GET /in/a.m3u8", "302 Found") // a bucket hides that it lacks a file
	status.Store(http.StatusOK)
	c.want("GET "+stream+".m3u8", "200 OK", "from the origin")
	c.want("GET /in/a.m3u8", "200 OK", "from the origin")
}

func TestPlaylistBesideAnonymousStreamAsksForLogin(t *testing.T) {
	t.Parallel()
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(proxytest.ReadAll(t, r.Body), `"ann"`) {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer hook.Close()
	users := proxytest.File(t, "users", []byte("ann:Weir:0c7f2c4684fe16d9ea72ccd209116c95")) // the password is pw
	for _, flag := range []string{"-admission.users " + users, "-admission.hook " + hook.URL} {
		p := startProgram(t, "-origin %s -source /cam=rtsp://%s/a -admission.anonymous /pub "+
			"-admission.anonymous /cam %s", startSegmentOrigin(t), proxytest.ClosedAddr(t), flag)
		c := dialRaw(t, p.http)
		c.want("GET /pub.m3u8", "401 Unauthorized", "Basic realm")
		c.want("GET /pub.m3u8\nAuthorization: Basic YW5uOnB3", "200 OK", "media")
		c.want("GET /cam.m3u8", "302 Found")
	}
}
