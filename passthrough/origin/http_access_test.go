package origin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
)

// dialOnly makes b connect to s in place of any address. b must not run, or it would resolve its origins' names.
func dialOnly(t *testing.T, b *Balancer, s *httptest.Server) {
	b.Dial = func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", s.Listener.Addr().String())
	}
	t.Cleanup(func() {
		for _, o := range b.table.all() {
			o.closeIdle()
		}
	})
}

func wantProbesToPass(t *testing.T, b *Balancer) {
	t.Helper()
	b.opts.Timeout = proxytest.Timeout
	for _, o := range b.table.all() {
		b.monitor.probe(t.Context(), o)
		if s := b.status(o); s.Probes != 1 || s.ProbeFailures != 0 {
			t.Errorf("the probe of %s: %s", o.name, s.LastError)
		}
	}
}

func TestOriginsBehindAProxy(t *testing.T) {
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Host+r.RequestURI+r.Header.Get("Proxy-Authorization"))
	}))
	defer secure.Close()
	forwarder := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != proxytest.BasicAuth("u", "p") || r.URL.Host == "" {
			w.WriteHeader(http.StatusProxyAuthRequired)
		} else if r.RequestURI != "b.invalid:443" {
			io.WriteString(w, r.RequestURI)
		} else if server, err := net.Dial("tcp", secure.Listener.Addr().String()); err == nil {
			client, _, _ := http.NewResponseController(w).Hijack()
			defer client.Close()
			defer server.Close()
			io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
			go io.Copy(client, server)
			io.Copy(server, client)
		}
	}))
	defer forwarder.Close()
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"} {
		t.Setenv(name, "http://u:p@"+forwarder.Listener.Addr().String())
	}
	b := httpBalancer(t, "-origin", "http://a.invalid/base#proxy,probe=http:/up", "-origin",
		fmt.Sprintf("https://b.invalid#path=/b,proxy,probe=http:/up,fingerprint=%x",
			sha256.Sum256(secure.Certificate().Raw)))
	wantProbesToPass(t, b)
	proxytest.Background(t, b.Run)
	for request, want := range map[string]string{
		"GET /a%2Bb?c": "http://a.invalid/base/a%2Bb?c", "PUT /a": "http://a.invalid/base/a", "GET /b": "b.invalid/b",
	} {
		if res, got := exchangeWith(t, b, request); got != want {
			t.Errorf("%s: status %d, %q, want %q", request, res.StatusCode, got, want)
		}
	}
	direct := balancerAt(t, func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.RequestURI) },
		"-origin", "http://a.invalid")
	if _, got := exchangeWith(t, direct, "GET /a"); got != "/a" {
		t.Errorf("without the option, the request is for %q", got)
	}

	for _, name := range []string{"HTTP_PROXY", "http_proxy"} {
		t.Setenv(name, "http://u:wrong@"+forwarder.Listener.Addr().String())
	}
	b = httpBalancer(t, "-origin", "http://a.invalid#proxy")
	proxytest.Background(t, b.Run)
	_, err := b.RoundTrip(httptest.NewRequest(http.MethodGet, "/a", nil))
	if proxy.Refused(err).Reason != proxy.OriginBad || !strings.Contains(fmt.Sprint(err), "HTTP_PROXY") {
		t.Errorf("with a wrong password: %v", err)
	}
}

func TestOnlyReadsOfObjectsAreSigned(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "env")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_SESSION_TOKEN", "session")
	b := balancerAt(t, func(w http.ResponseWriter, r *http.Request) {
		key, isSigned := strings.CutPrefix(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential=")
		key, _, _ = strings.Cut(key, "/")
		if !isSigned || r.URL.Path == "/films/missing" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprint(w, key, r.Header["X-Amz-Security-Token"], r.Host, r.RequestURI)
	}, "-origin", "http://url:secret@a/films#s3=x,path=/a,strip,probe=http:/up", "-origin", "http://b#s3=x",
		"-origin.host", "preserve")
	wantProbesToPass(t, b)
	for request, want := range map[string]string{
		"GET /a/x+y%20(1)?acl": "url[]a/films/x%2By%20%281%29",
		"GET /1.mp4":           "env[session]b/1.mp4",
		"OPTIONS /a/1":         "[]a/films/1",
		"GET /a/missing":       "",
	} {
		if _, got := exchangeWith(t, b, request); got != want {
			t.Errorf("%s: %q, want %q", request, got, want)
		}
	}
	req := newRequest(t, "GET", "/a/1", nil)
	req.Host, req.Header["X-Amz-Security-Token"] = "other-bucket", []string{"viewer"}
	res, err := b.RoundTrip(req)
	proxytest.Must(t, err)
	if got := proxytest.ReadAll(t, res.Body); got != "url[]a/films/1" {
		t.Errorf("with a viewer's Host and header: %q", got)
	}
	for _, request := range []string{
		"GET /a", "GET /a/", "GET /a/.", "GET /a/%2F", "GET /a/x/", "GET /", "GET /films", "PUT /a/1", "DELETE /a/1",
	} {
		method, target, _ := strings.Cut(request, " ")
		if _, err := b.RoundTrip(newRequest(t, method, target, nil)); err == nil {
			t.Errorf("%s has reached the bucket", request)
		}
	}
}

func TestBucketShowsViewersNeitherRedirectNorMetadata(t *testing.T) {
	b := balancerAt(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Amz-Request-Id", "1")
		w.Header().Set("X-Amz-Meta-Owner", "finance")
		w.Header().Set("Location", "https://regional.example/films/1")
		code, _ := strconv.Atoi(path.Base(r.URL.Path))
		w.WriteHeader(code)
	}, "-origin", "http://k:s@a/films#s3=x,path=/private,strip", "-origin", "http://b#path=/public")
	for _, method := range []string{"GET", "HEAD", "OPTIONS"} {
		for _, code := range []int{200, 304, 403, 404, 307} {
			for folder, isPrivate := range map[string]bool{"/private/": true, "/public/": false} {
				res, err := b.RoundTrip(newRequest(t, method, fmt.Sprint(folder, code), nil))
				if isPrivate && code == http.StatusTemporaryRedirect {
					if err == nil || !strings.Contains(err.Error(), "region") {
						t.Errorf("%s with a redirect: %v", method, err)
					}
					continue
				}
				proxytest.Must(t, err)
				res.Body.Close()
				hasHeaders := res.Header["X-Amz-Request-Id"] != nil || res.Header["X-Amz-Meta-Owner"] != nil
				isLack := search.OfHTTP(res).Verdict == search.Lacks
				if res.StatusCode != code || hasHeaders == isPrivate || isLack != (code == 403 || code == 404) {
					t.Errorf("%s %s%d: %s with %v", method, folder, code, res.Status, res.Header)
				}
			}
		}
	}
}

func TestMirrorStandsInForAnObjectStore(t *testing.T) {
	film := strings.Repeat("film", 10_000)
	serve := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", "0x8D1")
		w.Header().Set("Content-Type", "application/xml")
		content := io.NewSectionReader(strings.NewReader(film), 0, int64(len(film)))
		switch r.Host + r.URL.Path {
		case "a/missing.mp4":
			w.WriteHeader(http.StatusForbidden)
			return
		case "a/throttled.mp4":
			w.WriteHeader(http.StatusTooManyRequests)
			return
		case "a/interrupted.mp4":
			content = io.NewSectionReader(strings.NewReader(film[:9000]), 0, int64(len(film)))
		}
		http.ServeContent(w, r, "", time.Unix(1e9, 0), content)
	}
	for _, name := range []string{"missing", "throttled", "interrupted"} {
		b := balancerAt(t, serve, "-origin", "http://a", "-origin", "http://b#backup")
		if res, got := exchangeWith(t, b, "GET /"+name+".mp4"); got != film {
			t.Errorf("%s: status %d, %d bytes", name, res.StatusCode, len(got))
		}
	}
}
