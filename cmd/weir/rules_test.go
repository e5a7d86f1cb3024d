package main

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A rawClient sends requests as they are written, on one connection. All but the first can take the fast path.
type rawClient struct {
	t    *testing.T
	conn net.Conn
}

func dialRaw(t *testing.T, url string) rawClient {
	_, addr, _ := strings.Cut(url, "://")
	conn, err := net.Dial("tcp", addr)
	proxytest.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return rawClient{t, conn}
}

// want sends a request twice, and checks that each response contains the texts. request is a method and a target,
// followed by any header lines.
func (c rawClient) want(request string, texts ...string) (last http.Header) {
	c.t.Helper()
	line, header, _ := strings.Cut(request+"\n", "\n")
	for range 2 {
		fmt.Fprintf(c.conn, "%s HTTP/1.1\r\nHost: edge.test\r\n%s\r\n", line, strings.ReplaceAll(header, "\n", "\r\n"))
		var got strings.Builder
		sent := &http.Request{Method: strings.Fields(line)[0]}
		res, err := http.ReadResponse(bufio.NewReader(io.TeeReader(c.conn, &got)), sent)
		proxytest.Must(c.t, err)
		proxytest.ReadAll(c.t, res.Body)
		for _, text := range texts {
			if !strings.Contains(got.String(), text) {
				c.t.Errorf("%q: want %q in\n%.900s", request, text, &got)
			}
		}
		last = res.Header
	}
	return last
}

func startSegmentOrigin(t *testing.T) string {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, "media")
	}))
	t.Cleanup(origin.Close)
	return origin.URL
}

func TestRulesAnswerForCachedFiles(t *testing.T) {
	t.Parallel()
	config := proxytest.File(t, "weir.yaml", nil)
	p := startProgram(t, "-origin %s -config %s", startSegmentOrigin(t), config)
	c := dialRaw(t, p.http)
	for _, folder := range []string{"gone", "GONE", "old", "site", "secure"} {
		c.want("GET /"+folder+"/1.ts", "200 OK")
	}
	proxytest.Must(t, os.WriteFile(config, []byte(`rule:
  /gone: {status: 410, response-header: {X-A: b}}
  /gone/*.{m4s,vtt}: {status: off}
  /old: {redirect: /new}
  /site: {referer: [example.com, "*.example.com"]}
  /secure: {https-only: true}
  /health: {status: ready}
`), 0o600))
	run := func(command string) { proxytest.Must(t, exec.Command("weir", command, "-admin", p.admin).Run()) }
	run("reload")
	c.want("GET /gone/1.ts", "410 Gone", "no-store", "X-A: b")
	c.want("GET /GONE/1.ts", "410 Gone")
	c.want("GET /gone/1.m4s", "200 OK")
	c.want("GET /gone\nX-Sessioncookie: a\nAccept: application/x-rtsp-tunnelled", "410 Gone")
	c.want("GET /old/1.ts?a=b\nOrigin: https://a.test", "302 Found", "Location: /new/1.ts?a=b\r", "Allow-Origin: *")
	c.want("GET /secure/1.ts", "308 Permanent", "Location: https://edge.test/secure/1.ts\r")
	c.want("GET /secure/1.ts\nX-Forwarded-Proto: https", "403 Forbidden", "-trusted-proxies")
	c.want("GET /site/1.ts\nReferer: https://www.example.com/", "200 OK", "; hit", "private")
	c.want("GET /site/1.ts\nOrigin: https://example.com\nRange: bytes=1-", "206 Partial", "private")
	c.want("GET /site/1.ts\nReferer: https://example.org/", "403 Forbidden")
	c.want("GET /site/1.ts", "403 Forbidden")
	for query, text := range map[string]string{
		"/GONE/1.ts": "denies /gone, so the response is 410", "rtsp://edge/gone": "denies /gone", "/old/a": "to /new/a",
		"http://edge/secure": "to HTTPS", "https://edge/secure": "HTTP origin", "/health": "health check",
		"/site/a": "Referer", "/site/a&referer=https://example.com": "HTTP origin",
	} {
		wantBody(t, p.admin+"/api/v1/explain?url="+query, text)
	}
	c.want("GET /health", "200 OK", "ok\n")
	run("drain")
	c.want("OPTIONS /health", "503 Service")
}

func TestHTTPSOnly(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), proxytest.ClosedAddr(t)
	proxytest.Must(t, harness.WriteKeyPair(dir, "edge", "127.0.0.1"))
	flags := fmt.Sprintf("-origin %s -rule /#https-only -rule /up#status=ready -rule /old#redirect=/new "+
		"-admission.users %s -trusted-proxies 127.0.0.0/8 -proxy-protocol 127.0.0.0/8 ",
		startSegmentOrigin(t), proxytest.File(t, "users", []byte("ann:Weir:"+strings.Repeat("0", 32))))
	p := startProgram(t, flags+"-https %s -tls.cert %s/cert.pem -tls.key %[2]s/key.pem", addr, dir)
	_, port, _ := net.SplitHostPort(addr)
	c := dialRaw(t, p.http)
	c.want("GET /a%2Fb?c", "308 Permanent", "Location: https://edge.test:"+port+"/a%2Fb?c\r")
	c.want("GET /a\nX-Forwarded-Proto: http\nX-Forwarded-Prefix: /video", "Location: https://edge.test/video/a\r")
	c.want("GET /old\nX-Forwarded-Proto: https\nX-Forwarded-Prefix: /video", "Location: /video/new\r")
	c.want("GET /a\nX-Forwarded-Proto: https", "401 Unauthorized")
	c.want("GET /up", "200 OK")

	c = dialRaw(t, "https://"+addr)
	c.conn = tls.Client(c.conn, harness.InsecureTLS())
	c.want("GET /a", "401 Unauthorized")

	c = dialRaw(t, p.http)
	header := proxyproto.HeaderProxyFromAddrs(2, c.conn.LocalAddr(), c.conn.RemoteAddr())
	ssl := proxyproto.TLV{Type: proxyproto.PP2_TYPE_SSL, Value: []byte("\x01\x00\x00\x00\x01\x21\x00\x07TLSv1.3")}
	proxytest.Must(t, header.SetTLVs([]proxyproto.TLV{ssl}))
	_, err := header.WriteTo(c.conn)
	proxytest.Must(t, err)
	c.want("GET /a", "401 Unauthorized")

	p = startProgram(t, "%s", flags)
	viaPort := func(port int, request string, want ...string) {
		t.Helper()
		c := dialRaw(t, p.http)
		fmt.Fprintf(c.conn, "PROXY TCP4 192.0.2.1 192.0.2.2 5000 %d\r\n", port)
		c.want(request, want...)
	}
	viaPort(80, "GET /a", "308 Permanent")
	viaPort(443, "GET /a", "401 Unauthorized")
	viaPort(8443, "GET /a\nX-Forwarded-Proto: https", "403 Forbidden", "send-proxy-v2-ssl")
	c = dialRaw(t, p.http)
	c.want("GET /a\nSec-Fetch-Site: none", "403 Forbidden", "X-Forwarded-Proto")
	c.want("GET http://edge.test:443/a", "403 Forbidden", "X-Forwarded-Proto")
	c.want("GET http://edge.test:80/a", "308 Permanent")
	c.want("GET http://localhost/a\nSec-Fetch-Site: none", "308 Permanent")

	p = startProgram(t, "%s -front.public-address https://example.com:444/tv", flags)
	dialRaw(t, p.http).want("GET /a", "Location: https://example.com:444/tv/a\r")
}

func TestDeniedStreamHasNoOtherURL(t *testing.T) {
	t.Parallel()
	camera, rtmp := edgetest.Origin(t, origintest.Options{}).URL()+harness.LivePath, proxytest.ClosedAddr(t)
	srt := harness.FreeUDPAddr(t)
	p := startProgram(t, "-source /hidden=%s -source /open=%[1]s -rtmp %s -srt %s -publish /hidden/in/ "+
		"-rule /hidden#status=403 -rule /open#referer=example.com", camera, rtmp, srt)
	c := dialRaw(t, p.http)
	for _, suffix := range []string{"/", "/index.m3u8", "/live.mp4", ".flv", ".ts", ".aac", ".m3u", ".m3u8"} {
		c.want("HEAD /hidden"+suffix, "403 Forbidden")
	}
	c.want("POST /hidden/whep", "403 Forbidden")
	c.want("GET /open/\nReferer: https://example.com/", "200 OK", "Referrer-Policy: strict-origin")
	if list := proxytest.ReadAll(t, openBody(t, p.http+"/playlist.m3u")); strings.Contains(list, "hidden") {
		t.Errorf("the stream is listed:\n%s", list)
	}
	for path, want := range map[string]string{"/hidden": " 403 ", "/HIDDEN;a": " 403 ", "/open": " 200 "} {
		conn := dialRaw(t, p.rtsp).conn
		fmt.Fprintf(conn, "DESCRIBE %s%s RTSP/1.0\r\nCSeq: 1\r\n\r\n", p.rtsp, path)
		if got, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(got, want) {
			t.Errorf("RTSP %s: %q, %v", path, got, err)
		}
	}
	startProgram(t, "-source /a=rtmp://%s/hidden/a#always -source /b=srt://%s?streamid=read:hidden#always "+
		"-source /c=%s -push /c=rtmp://%[1]s/hidden/in/c", rtmp, srt, camera)
	awaitBody(t, p.admin+"/api/v1/alerts", "a rule denies")
	awaitBody(t, p.admin+"/metrics", `protocol="srt",reason="forbidden"`)
	awaitBody(t, p.admin+"/metrics", `protocol="rtmp",reason="forbidden"`)
}

func TestRulesCoverVODFilesAndLadders(t *testing.T) {
	t.Parallel()
	dir := writeFiles(t, t.TempDir(), map[string]string{"a.mp4": "a", "b.mp4": "b", "c.mp4": "c", "d.mp4": "d"})
	const rules = "rule:\n  /vod/a: {status: 403}\n  /vod/b.mp4: {status: 403}\n  /vod/c: {https-only: true}\n"
	config := proxytest.File(t, "weir.yaml", []byte(rules))
	p := startProgram(t, "-vod /vod/*=file://%s/*.mp4 -publish /in/ -abr /tv=/in/hi,/in/lo -config %s", dir, config)
	c := dialRaw(t, p.http)
	c.want("GET /vod/a.mp4", "403 Forbidden")
	c.want("GET /vod/c.mp4", "308 Permanent")
	c.want("GET /vod/d.mp4", "200 OK")
	proxytest.Must(t, os.WriteFile(config, []byte(rules+"  /in/hi: {status: 403}\n"), 0o600))
	proxytest.Must(t, exec.Command("weir", "reload", "-admin", p.admin).Run())
	for _, path := range []string{"/vod/b/", "/vod/b/index.m3u8", "/vod/b/film_0.m4s", "/tv/index.m3u8", "/tv.flv"} {
		c.want("GET "+path, "403 Forbidden")
	}
	for path, want := range map[string]string{"/vod/b": " 403 ", "/tv": " 403 ", "/in/lo": " 404 "} {
		conn := dialRaw(t, p.rtsp).conn
		fmt.Fprintf(conn, "DESCRIBE %s%s RTSP/1.0\r\nCSeq: 1\r\n\r\n", p.rtsp, path)
		if got, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(got, want) {
			t.Errorf("RTSP %s: %q, %v", path, got, err)
		}
	}
}

func TestRulesDoNotAnswerPeers(t *testing.T) {
	t.Parallel()
	a, b := startCluster(t, "-rule /#https-only,referer=example.com -trusted-proxies 127.0.0.0/8 -origin "+
		startSegmentOrigin(t))
	for _, edge := range []program{a, b} { // one of them fills through the other
		dialRaw(t, edge.http).want("GET /1.ts\nX-Forwarded-Proto: https\nReferer: https://example.com/", "200 OK")
	}
}

func TestCORSRuleAnswersPreflightsOfReads(t *testing.T) {
	t.Parallel()
	const asks = "\nAccess-Control-Request-Headers: authorization\nAccess-Control-Request-Method: "
	const site = "\nOrigin: https://a.test"
	for _, mode := range []string{"splitter,cache", "cache", "passthrough"} {
		p := startProgram(t, "-mode %s -origin %s -rule /tv#cors=https://a.test -rule /all#cors=*",
			mode, startSegmentOrigin(t))
		c := dialRaw(t, p.http)
		for name, method := range map[string]string{"a.m3u8": "GET", "a.key": "GET", "poster.jpg": "HEAD"} {
			c.want("OPTIONS /tv/"+name+site+asks+method, "204 No", "Allow-Origin: https://a.test",
				"Allow-Headers: authorization", "Allow-Credentials: true")
		}
		for path, want := range map[string]string{"/tv/a.key": "", "/all/a.key": "*"} {
			h := c.want("OPTIONS "+path+"\nOrigin: https://b.test"+asks+"GET", "204 No")
			if h.Get("Access-Control-Allow-Origin") != want || h["Access-Control-Allow-Credentials"] != nil {
				t.Errorf("%s: another site gets %v for %s", mode, h, path)
			}
		}
		c.want("OPTIONS /tv/api"+site+asks+"PUT", "200 OK", "media")
		c.want("OPTIONS /tv/api"+site, "200 OK", "media")
		c.want("OPTIONS /other/api"+site+asks+"GET", "200 OK", "media")
	}
}
