package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// getWithCookie returns the status and the Cache-Control of a response.
func getWithCookie(t *testing.T, url, cookie string) string {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	proxytest.Must(t, err)
	req.Header.Set("Cookie", cookie)
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	proxytest.ReadAll(t, res.Body)
	return strings.TrimSpace(fmt.Sprint(res.StatusCode, " ", res.Header.Get("Cache-Control")))
}

func TestProgramsShareMediaAmongAcceptedViewers(t *testing.T) {
	t.Parallel()
	var fills atomic.Int32
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Cookie")+r.URL.RawQuery, "good") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		if r.Header["Range"] == nil {
			fills.Add(1)
		}
		http.ServeContent(w, r, "a.mp4", time.Time{}, strings.NewReader("media"))
	}))
	defer origin.Close()
	a, b := startCluster(t, "-rule /paid#credential=cookie:id -origin "+origin.URL)
	const films = 8
	for n := range films {
		for i, edge := range []program{a, b, a, b} {
			film := fmt.Sprintf("%s/paid/%d.mp4", edge.http, n)
			stranger, member := getWithCookie(t, film, "id=bad"), getWithCookie(t, film, fmt.Sprint("id=good", i))
			if stranger != "403 no-store" || member != "200 private" {
				t.Errorf("a stranger gets %s, and a member %s", stranger, member)
			}
		}
	}
	if fills.Load() != films {
		t.Errorf("%d fills for %d films", fills.Load(), films)
	}

	explain := a.admin + "/api/v1/explain?url="
	wantBody(t, explain+"/paid/1.mp4", "origin_checks", "needs a verdict of its own")
	wantBody(t, a.http+"/other/1.ts?token=good")
	wantBody(t, a.http+"/other/1.ts?token=good2") // the first fill was its viewer's own, and has shown nothing
	wantBody(t, explain+url.QueryEscape("/other/1.ts?token=good"), "/other/1.ts?token=***", "the origin needs")
	wantBody(t, explain+url.QueryEscape("/other/2.ts?api_key=good"), "/other/2.ts?api_key=***")
}

func TestProgramDropsRequestHeaders(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header["Cookie"] != nil {
			t.Errorf("the origin gets %v", r.Header)
		}
		if r.URL.Path == "/a.jpg" {
			requests.Add(1)
		}
		fmt.Fprint(w, "image")
	}))
	defer origin.Close()
	p := startProgram(t, "-origin %s -rule /#ttl=1h,drop-request-header=cookie,response-header=Cache-Control:public",
		origin.URL)
	for i := range 10 {
		if got := getWithCookie(t, p.http+"/a.jpg", fmt.Sprint("_ga=", i)); got != "200 public" {
			t.Errorf("got %s", got)
		}
	}
	if requests.Load() != 1 {
		t.Errorf("10 viewers cost %d requests", requests.Load())
	}
}
