package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestReady(t *testing.T) {
	f := func(code int, want string, errs ...error) {
		t.Helper()
		var parts []NamedPart
		for i, err := range errs {
			parts = append(parts, NamedPart{fmt.Sprintf("p%d", i), fakePart{ready: err}})
		}
		addr := start(t, Options{}, config(parts...)).Addr().String()
		got := request(t, "GET", addr, "/readyz?verbose", "")
		if got.code != code || got.body != want {
			t.Errorf("readyz of %v = %d %q, want %d %q", errs, got.code, got.body, code, want)
		}
		if got := request(t, "GET", addr, "/readyz", ""); got.code != code || strings.Contains(got.body, "p0") {
			t.Errorf("terse readyz of %v = %d %q, want %d and no parts", errs, got.code, got.body, code)
		}
	}
	f(200, "")
	f(200, "[+] p0 ok\n", nil)
	f(200, "[+] p0 ok\n[~] p1 degraded: no origin answers\n", nil, proxy.DegradedError("no origin answers"))
	f(200, "[~] p0 degraded: feeds: slow\n", fmt.Errorf("feeds: %w", proxy.DegradedError("slow")))
	f(503, "[-] p0: no origin\n[+] p1 ok\n", errors.New("no origin"), nil)
	f(503, "[-] p0: it said  [+] p0 ok\n", errors.New("it said\r\n[+] p0 ok"))
}

func TestReadyExcludesChecks(t *testing.T) {
	failed := fakePart{ready: errors.New("no")}
	a := start(t, Options{}, config(NamedPart{"a", failed}, NamedPart{"b", failed}))
	f := func(query string, code int, want string) {
		t.Helper()
		if got := request(t, "GET", a.Addr().String(), "/readyz?"+query, ""); got.code != code || got.body != want {
			t.Errorf("%s: %d %q, want %d %q", query, got.code, got.body, code, want)
		}
	}
	f("exclude=a&exclude=b", 200, "ok\n")
	f("exclude=a&verbose", 503, "[+] a excluded\n[-] b: no\n")
	f("exclude=a&exclude=c%0A&exclude=b&verbose", 200,
		"[+] a excluded\n[+] b excluded\nwarning: no check to exclude is named [\"c\\n\"]\n")
	a.Drain()
	f("exclude=a&exclude=b&exclude=draining", 503, "not ready\n")
}

func TestReadyExcludesOverloadAlone(t *testing.T) {
	f := func(query string, code int, errs ...error) {
		t.Helper()
		a := start(t, Options{}, config(NamedPart{"admission", fakePart{ready: errors.Join(errs...)}}))
		got := request(t, "GET", a.Addr().String(), "/readyz?verbose&"+query, "")
		if got.code != code || strings.Contains(got.body, "warning") {
			t.Errorf("%s, %v: %d %q, want %d", query, errs, got.code, got.body, code)
		}
	}
	overloaded := &proxy.Refusal{Reason: proxy.Overloaded}
	f("", 503, overloaded)
	f("exclude=overload", 200, overloaded)
	f("exclude=overload", 503, errDraining)
	f("exclude=overload", 503, overloaded, errors.New("no keys"))
}

func TestDrain(t *testing.T) {
	a := start(t, Options{}, config(NamedPart{"splitter", fakePart{}}))
	get200(t, a, "/readyz")
	a.Drain()
	a.Drain()
	addr := a.Addr().String()
	expectStatus(t, addr, []string{"/readyz"}, 503)
	if got := request(t, "GET", addr, "/readyz?verbose", ""); got.code != 503 ||
		got.body != "[+] splitter ok\n[-] draining\n" {
		t.Errorf("verbose = %d %q", got.code, got.body)
	}
	expectStatus(t, addr, []string{"/livez", "/healthz", "/status.json"}, 200)
	if page := get200(t, a, "/").body; !strings.Contains(page, "[-] draining") {
		t.Error("the page does not show the draining state")
	}
}

func TestCheck(t *testing.T) {
	ctx := context.Background()
	f := func(base, token, want string) {
		t.Helper()
		got := ""
		if err := Check(ctx, base, token); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("Check(%q, %q) = %q, want %q", base, token, got, want)
		}
	}
	parts := []NamedPart{{"splitter", fakePart{ready: proxy.DegradedError("slow")}}, {"passthrough", fakePart{}}}
	up := start(t, Options{}, config(parts...))
	addr := up.Addr().String()
	_, port, _ := net.SplitHostPort(addr)
	f(addr, "", "")
	f("http://"+addr, "", "")
	f("http://user:pass@"+addr+"/", "", "")
	f(":"+port, "", "")
	up.Drain()
	f(addr, "", "node at http://"+addr+" is not ready: draining")

	parts[1].Part = fakePart{ready: errors.New("no origin is up")}
	down := start(t, Options{Token: "s3cret"}, config(parts...)).Addr().String()
	f(down, "", "node at http://"+down+" is not ready: passthrough")
	f(down, "s3cret", "node at http://"+down+" is not ready: passthrough: no origin is up")
	f("http://"+addr+"/elsewhere", "",
		"check http://"+addr+"/elsewhere: status 404: is this the address of Weir's admin API?")
	f("http://", "", `check: "http://" is neither host:port nor a URL`)
}

func TestCheckUnreachableNode(t *testing.T) {
	ln, err := net.Listen("tcp", proxytest.Host()+":0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := Check(ctx, addr, ""); !proxytest.TimedOut(err) { // accepts, but never responds
		t.Errorf("Check of a silent node = %v, want deadline exceeded", err)
	}
	ln.Close()
	if err := Check(context.Background(), "http://u:secret@"+addr, ""); err == nil ||
		strings.Contains(err.Error(), "secret") {
		t.Errorf("Check of a closed port = %v, want an error without the password", err)
	}
}

func TestOptionsIsAHealthCheck(t *testing.T) {
	a := start(t, Options{}, config())
	for _, want := range []int{200, 503} {
		if got := sendRaw(t, a, "", "OPTIONS *"); got != want {
			t.Errorf("OPTIONS * = %d, want %d", got, want)
		}
		a.Drain()
	}
}

func TestStartingPartRaisesNoAlert(t *testing.T) {
	parts := []NamedPart{{Name: "cluster", Part: fakePart{ready: errors.New("joining")}}}
	for age, want := range map[time.Duration]int{0: 0, startupDelay: 1} {
		a := &Admin{conf: Config{Parts: parts}, probes: newProbes(parts), started: time.Now().Add(-age)}
		if got := a.Alerts(); len(got) != want || a.Ready() == nil {
			t.Errorf("after %v: alerts %v, and readiness %v", age, got, a.Ready())
		}
	}
}
