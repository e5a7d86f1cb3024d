package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// requestID sends a request with pairs of header names and values, and returns the IDs in its response.
func requestID(t *testing.T, url string, header ...string) string {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	proxytest.Must(t, err)
	for h := range slices.Chunk(header, 2) {
		req.Header.Set(h[0], h[1])
	}
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	if res.Header["Cache-Status"] != nil && res.Header["Traceparent"] != nil {
		t.Errorf("%s: the cache shares a trace context", url)
	}
	proxytest.ReadAll(t, res.Body)
	return strings.Join(res.Header.Values("X-Request-ID"), " ")
}

// awaitLine waits until p has printed a line that contains each of the texts.
func awaitLine(t *testing.T, p *proxytest.Process, texts ...string) {
	t.Helper()
	proxytest.WaitFor(t, fmt.Sprintf("a line with %q", texts), func() bool {
		return slices.ContainsFunc(strings.Split(p.Output(), "\n"), func(line string) bool {
			return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) })
		})
	})
}

func TestProgramReportsFailingViewers(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"splitter,cache", "passthrough"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			var isBroken atomic.Bool
			origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/cut/1.ts" {
					w.Header().Set("Content-Length", "1000")
				} else if isBroken.Load() && r.URL.Path != "/" {
					w.WriteHeader(http.StatusBadGateway)
				}
				io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:60\n") //nolint:errcheck // the edge reports it
			}))
			defer origin.Close()
			name := origin.Listener.Addr().String()
			p := startProgram(t, "-mode %s -origin %s", mode, origin.URL)
			wantBody(t, p.http+"/live/i.m3u8")
			isBroken.Store(true)
			awaitDuringOutage := func(route, text string) {
				proxytest.WaitFor(t, text, func() bool {
					requestID(t, p.http+"/live/1.ts")
					ok, _ := harness.ResponseContains(p.admin+route, "200", text)
					return ok
				})
			}
			awaitDuringOutage("/api/v1/alerts", `"kind":"viewers_failing","reason":"origin-status"`)
			awaitDuringOutage("/api/v1/alerts",
				`"path":"/live","message":"viewers fail: the origin responds with status 502 (`+name+`)`)
			awaitDuringOutage("/api/v1/streams/live", `"state":"failed","reason":"viewers_fail"`)
			awaitDuringOutage("/api/v1/origins", `"first_byte_seconds"`)
			awaitBody(t, p.admin+"/metrics", `{protocol="http",reason="origin-status",result="failed",status="5xx"}`)
			awaitBody(t, p.admin+"/metrics", `{origin="`+name+`",result="failed",status="5xx"}`)
			if mode != "passthrough" {
				wantBody(t, p.admin+"/api/v1/cache", `"hits":0,`, `"hit_ratio":0}`)
			}

			// The origin of the edge's configuration is no filter.
			config := proxytest.File(t, "weir.yaml", []byte("origin: http://other.test\n"))
			tail := proxytest.Start(t, exec.Command("weir", "tail", "-failed", "-admin", p.admin, "-config", config))
			awaitLine(t, tail, "502 HTTP/1.1 GET /live/1.ts", "reason=origin-status")
			id := requestID(t, p.http+"/live/2.ts", "User-Agent", "Box\u009b2J")
			awaitLine(t, tail, "/live/2.ts", "origin="+name, "id="+id, "agent=Box\ufffd2J")

			harness.ResponseContains(p.http+"/cut/1.ts", "200", "")
			awaitLine(t, tail, "/cut/1.ts")
			awaitBody(t, p.admin+"/metrics", `{origin="`+name+`",result="failed",status="none"}`)
		})
	}
}

// The ID and the trace context reach the origin, directly or through a peer, and with each slice. They split no object,
// even if the origin echoes the ID and varies by it.
func TestProgramsPassTheRequestIDOn(t *testing.T) {
	t.Parallel()
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	var seen sync.Map // the trace context, by ID
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen.Store(r.Header.Get("X-Request-ID"), r.Header.Get("Traceparent"))
		w.Header().Set("X-Request-ID", r.Header.Get("X-Request-ID"))
		w.Header().Set("Traceparent", r.Header.Get("Traceparent"))
		w.Header().Set("Vary", "X-Request-ID")
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Etag", `"1"`)
		size := map[bool]int64{true: 64 << 20, false: 188}[r.URL.Path == "/movie.mp4"]
		http.ServeContent(w, r, "", time.Time{}, harness.NewPattern("", size))
	}))
	defer origin.Close()
	a, b := startCluster(t, "-mode cache -trusted-proxies 127.0.0.0/8 -log.access - -origin "+origin.URL)
	f := func(url, id string, isFetched bool, header ...string) {
		t.Helper()
		got := requestID(t, url, append(header, "X-Request-ID", id, "Traceparent", parent)...)
		if context, _ := seen.Load(id); got != id || (context == parent) != isFetched {
			t.Fatalf("%s: the response has the ID %q, and the origin has the context %v", id, got, context)
		}
	}
	n := 0
	proxytest.WaitFor(t, "a fill through b", func() bool {
		n++
		url := fmt.Sprintf("%s/%d/1.ts", a.http, n)
		f(url, fmt.Sprint("miss-", n), true)
		f(url, fmt.Sprint("hit-", n), false)
		return strings.Contains(a.Output(), `"edge":"a","peer":"b"`)
	})
	awaitLine(t, b.Process, `"request_id":"miss-`, `"edge":"b","origin":"127.`, `"from_peer":true`)
	f(a.http+"/movie.mp4", "start", true, "Range", "bytes=100-199")
	f(a.http+"/movie.mp4", "seek", true, "Range", "bytes=60000000-60000099")

	relay := startProgram(t, "-mode passthrough -origin %s", origin.URL)
	id := requestID(t, relay.http+"/1.ts", "X-Request-ID", "forged")
	if _, ok := seen.Load(id); !ok || len(id) != 32 {
		t.Errorf("an untrusted client gets the ID %q; the origin has it: %v", id, ok)
	}
}

func TestProgramRecordsSessions(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string]struct{ missing, end string }{
		"splitter":    {"not-found", `"failed","reason":"truncated"`},
		"passthrough": {"origin-status", `"reason":"origin-closed"`},
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			origin := edgetest.Origin(t, origintest.Options{})
			name := `"origin":"` + strings.TrimPrefix(origin.URL(), "rtsp://")
			p := startProgram(t, "-mode %s -origin %s -log.access - -admission.max-viewers 1 "+
				"-splitter.reconnect-timeout 1s", mode, origin.URL())
			url := p.rtsp + harness.LivePath
			awaitMedia(t, edgetest.Watch(t, url, "tcp"))
			proxytest.Dial(t, url).Request(404, "DESCRIBE", url+"x")
			second := proxytest.Dial(t, url)
			second.Request(200, "DESCRIBE", url)
			second.Request(453, "SETUP", url+"/trackID=0", "Transport", proxytest.OverTCP)
			awaitLine(t, p.Process, `"status":404`, `"rejected","reason":"`+want.missing, name)
			awaitLine(t, p.Process, `"status":453`, `"limited","reason":"full"`, "-admission.max-viewers")
			origin.Die()
			awaitLine(t, p.Process, `"method":"PLAY"`, want.end, name)
			if n := strings.Count(p.Output(), `"request_id"`); n != 3 {
				t.Errorf("%d records, want 3:\n%s", n, p.Output())
			}
		})
	}
}

func TestProgramNamesTheOriginOfVOD(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer origin.Close()
	name := origin.Listener.Addr().String()
	p := startProgram(t, "-vod /vod/*=%s/*.mp4", origin.URL)
	id := requestID(t, p.http+"/vod/a/index.m3u8")
	awaitBody(t, p.admin+"/api/v1/requests?follow=false&result=failed&origin="+name, id)
	awaitBody(t, p.admin+"/metrics", `{origin="`+name+`",result="failed",status="5xx"}`)
}

func TestProgramReportsIneffectiveSetups(t *testing.T) {
	t.Parallel()
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	camera := edgetest.Origin(t, origintest.Options{}).URL()
	for mode, unused := range map[string]string{"cache": camera, "splitter": web.URL} {
		p := startProgram(t, "-mode %s -origin %s -origin %s", mode, camera, web.URL)
		wantBody(t, p.admin+"/api/v1/alerts", `"total":1`, "-mode "+mode+" cannot use the origin "+unused)
		for i := range 3 {
			requestID(t, p.http+"/a.txt", "X-Forwarded-For", fmt.Sprint("192.0.2.", i))
		}
		wantBody(t, p.admin+"/api/v1/alerts", `"total":2`, "add it to -trusted-proxies")
	}
}
