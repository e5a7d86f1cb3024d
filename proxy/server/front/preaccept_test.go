package front

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// addrRecorder returns a handler that sends each client's address to the channel.
func addrRecorder() (fakeHandler, chan netip.AddrPort) {
	got := make(chan netip.AddrPort, 10)
	return fakeHandler{
		rtsp: func(_ context.Context, c *proxy.RTSPConn) { got <- addrPort(c.RemoteAddr()) },
		http: func(_ http.ResponseWriter, r *http.Request) { got <- proxy.ViewerFrom(r.Context()).Addr },
	}, got
}

func prefixes(t *testing.T, s string) (p Prefixes) {
	t.Helper()
	if err := p.Set(s); err != nil {
		t.Fatal(err)
	}
	return p
}

func proxyV2Header(t *testing.T, remote string, cmd proxyproto.ProtocolVersionAndCommand) string {
	t.Helper()
	a := netip.MustParseAddrPort(remote)
	h := proxyproto.HeaderProxyFromAddrs(2, net.TCPAddrFromAddrPort(a),
		net.TCPAddrFromAddrPort(netip.MustParseAddrPort("10.0.0.1:80")))
	if a.Addr().Is6() {
		h = proxyproto.HeaderProxyFromAddrs(2, net.TCPAddrFromAddrPort(a),
			net.TCPAddrFromAddrPort(netip.MustParseAddrPort("[2001:db8::1]:80")))
	}
	h.Command = cmd
	b, err := h.Format()
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// The client's address comes from the PROXY header of a trusted load balancer.
func TestPROXY(t *testing.T) {
	t.Parallel()
	l, got := addrRecorder()
	gate := &recordingGate{Admitter: proxy.Open, from: make(chan netip.Addr, 10)}
	d := startFront(t, l, func(c *Config) { c.ProxyProtocol, c.Gate = prefixes(t, "127.0.0.0/8"), gate })
	rtsp := func(before, want string) {
		t.Helper()
		d.sendRTSP(t, before+describe)
		checkClientAddr(t, before, want, <-got, <-gate.from)
	}
	web := func(before, want string) {
		t.Helper()
		d.sendHTTP(t, before+get)
		checkClientAddr(t, before, want, <-got, <-gate.from)
	}
	for _, f := range []func(string, string){rtsp, web} {
		f("PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\n", "192.0.2.9:4711")
		f("PROXY TCP6 2001:db8::9 2001:db8::1 4711 80\r\n", "[2001:db8::9]:4711")
		f("PROXY TCP6 ::ffff:192.0.2.9 ::ffff:10.0.0.1 4711 80\r\n", "192.0.2.9:4711")
		f("PROXY UNKNOWN\r\n", "127.0.0.1")
		f(proxyV2Header(t, "192.0.2.9:4711", proxyproto.PROXY), "192.0.2.9:4711")
		f(proxyV2Header(t, "[2001:db8::9]:4711", proxyproto.PROXY), "[2001:db8::9]:4711")
		f(proxyV2Header(t, "192.0.2.9:4711", proxyproto.LOCAL), "127.0.0.1")
		f("", "127.0.0.1") // a health check without a header
	}
}

func checkClientAddr(t *testing.T, before, want string, got netip.AddrPort, requested netip.Addr) {
	t.Helper()
	if got.String() != want && got.Addr().String() != want {
		t.Errorf("after %q: viewer %s, want %s", before, got, want)
	}
	if requested != got.Addr() {
		t.Errorf("after %q: the gate checked %s", before, requested)
	}
}

// A PROXY header from an untrusted source is a malformed request, and a malformed header closes the connection.
func TestPROXYRefused(t *testing.T) {
	t.Parallel()
	l, got := addrRecorder()
	const header = "PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\n"
	d := startFront(t, l)
	if res := d.sendRTSP(t, header+describe).readRTSP(); res.Code != 400 {
		t.Errorf("RTSP: %s", res.Raw)
	}
	if res, _ := d.sendHTTP(t, header+get).readHTTP(); res.StatusCode != 400 {
		t.Errorf("HTTP: %d", res.StatusCode)
	}
	d = startFront(t, l, func(c *Config) { c.ProxyProtocol = prefixes(t, "192.0.2.0/24") })
	if res := d.sendRTSP(t, header+describe).readRTSP(); res.Code != 400 {
		t.Errorf("RTSP, others are trusted: %s", res.Raw)
	}
	d = startFront(t, l, func(c *Config) { c.ProxyProtocol = prefixes(t, "127.0.0.1") })
	for _, invalid := range []string{"PROXY TCP4 192.0.2.9\r\n", "PROXY TCP4 a b c d\r\n",
		"PROXY " + strings.Repeat("x", 200) + "\r\n", "PROXY TCP4 192.0.2.9 10.0.0.1 99999 80\r\n",
		"\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x04abcd"} {
		if status := d.sendRTSP(t, invalid+describe).readUntilClosed(); status != "" {
			t.Errorf("RTSP after %q: %q", invalid, status)
		}
	}
	if len(got) > 0 {
		t.Errorf("%s was served", <-got)
	}
}

func TestPROXYAtNamedListeners(t *testing.T) {
	t.Parallel()
	l, got := addrRecorder()
	const header = "PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\n"
	start := func(value string) func(*Config) {
		return func(c *Config) {
			proxytest.Must(t, proxyProtocolFlag{&c.ProxyProtocol, &c.ProxiedListeners}.Set(value))
		}
	}
	want := func(client string) {
		t.Helper()
		if a := (<-got).Addr().String(); a != client {
			t.Errorf("the client is %s, want %s", a, client)
		}
	}
	d := startFront(t, l, start("127.0.0.1#rtsps,rtsp 127.0.0.0/8"))
	if status := d.sendRTSP(t, describe).readUntilClosed(); status != "" {
		t.Errorf("RTSP without a header: %q", status)
	}
	if res, _ := d.sendHTTP(t, header+get).readHTTP(); res.StatusCode != 400 {
		t.Errorf("HTTP with a header: %d", res.StatusCode)
	}
	d.sendRTSP(t, header+describe)
	want("192.0.2.9")
	d.sendHTTP(t, get)
	want("127.0.0.1")
	startFront(t, l, start("192.0.2.7#rtsp")).sendRTSP(t, describe)
	want("127.0.0.1")

	o := Options{ProxiedListeners: []ProxiedListener{{Name: "rtps"}}}
	if err := o.Validate(); !strings.Contains(err.Error(), "must be among http, https, rtsp, rtsps") {
		t.Errorf("a misspelled listener: %v", err)
	}
}

// A load balancer that sends nothing delays no other connection, and times out.
func TestSlowPROXY(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, got := addrRecorder()
		d := startFrontOnPipes(t, l, func(c *Config) { c.ProxyProtocol = prefixes(t, "192.0.2.7") })
		silent := d.client(t, d.dialRTSP)
		// a version 1 header must arrive whole
		if status := d.sendRTSP(t, "PROXY TCP4 192.0.2.9").readUntilClosed(); status != "" {
			t.Errorf("half a header: %q", status)
		}
		d.sendRTSP(t, "PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\n"+describe)
		if a := <-got; a.String() != "192.0.2.9:4711" {
			t.Errorf("viewer %s", a)
		}
		began := time.Now()
		silent.readUntilClosed()
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("closed after %v, want 10 s", took)
		}
		d.client(t, d.dialRTSP) // a pending connection does not block shutdown
	})
}

// The client is the address that a trusted proxy reports, whatever the client itself puts into the headers.
func TestForwarded(t *testing.T) {
	t.Parallel()
	l, got := addrRecorder()
	f := func(trusted, headers, want string) {
		t.Helper()
		d := startFront(t, l, withForwarded(t, trusted))
		d.sendHTTP(t, "GET /cam HTTP/1.1\r\nHost: edge\r\n"+headers+"\r\n")
		if a := (<-got).Addr().String(); a != want {
			t.Errorf("trusted %q, %q: viewer %s, want %s", trusted, headers, a, want)
		}
	}
	const mine = "127.0.0.1"
	f("", "X-Forwarded-For: 192.0.2.9\r\n", mine)
	f("192.0.2.0/24", "X-Forwarded-For: 192.0.2.9\r\n", mine)
	f(mine, "", mine)
	f(mine, "X-Forwarded-For: 192.0.2.9\r\n", "192.0.2.9")
	f(mine, "X-Forwarded-For: 192.0.2.9:4711\r\n", "192.0.2.9")
	f(mine, "X-Forwarded-For: [2001:db8::9]:4711\r\n", "2001:db8::9")
	f(mine, "X-Forwarded-For: ::ffff:192.0.2.9\r\n", "192.0.2.9")
	f(mine, "X-Forwarded-For: 192.0.2.9, 198.51.100.1\r\n", "198.51.100.1")
	f(mine, "X-Forwarded-For: 192.0.2.9\r\nX-Forwarded-For: 198.51.100.1\r\n", "198.51.100.1")
	f(mine+",198.51.100.0/24", "X-Forwarded-For: 192.0.2.9, 198.51.100.1\r\n", "192.0.2.9")
	f(mine+",198.51.100.0/24", "X-Forwarded-For: nonsense, 198.51.100.1\r\n", "198.51.100.1")
	f(mine, "X-Forwarded-For: nonsense\r\n", mine)
	f(mine, "X-Forwarded-For: 192.0.2.9,\r\n", mine)
	f(mine, "Forwarded: for=192.0.2.9;proto=http\r\n", "192.0.2.9")
	f(mine, "Forwarded: by=10.0.0.1;For=\"[2001:db8::9]:4711\"\r\n", "2001:db8::9")
	f(mine, "Forwarded: for=192.0.2.9, for=198.51.100.1\r\n", "198.51.100.1")
	f(mine, "Forwarded: for=unknown\r\n", mine)
	f(mine, "Forwarded: for=192.0.2.9\r\nX-Forwarded-For: 198.51.100.1\r\n", "198.51.100.1")
	// With a header configured for the proxy, the other one is ignored.
	f(mine+"#forwarded", "Forwarded: for=192.0.2.9\r\nX-Forwarded-For: 198.51.100.1\r\n", "192.0.2.9")
	f(mine+"#forwarded", "X-Forwarded-For: 198.51.100.1\r\n", mine)
	f(mine+"#x-forwarded-for", "Forwarded: for=192.0.2.9\r\nX-Forwarded-For: 198.51.100.1\r\n", "198.51.100.1")
	f(mine+"#X-Forwarded-For", "Forwarded: for=192.0.2.9\r\n", mine)
	f("127.0.0.0/8#x-forwarded-for,"+mine+"#forwarded",
		"Forwarded: for=192.0.2.9\r\nX-Forwarded-For: 198.51.100.1\r\n", "192.0.2.9")
}

// If a request has both forwarding headers and neither is configured, the gate gets both addresses.
func TestConflictingForwardedHeaders(t *testing.T) {
	t.Parallel()
	got := make(chan *proxy.Viewer, 1)
	l := fakeHandler{http: func(_ http.ResponseWriter, r *http.Request) { got <- proxy.ViewerFrom(r.Context()) }}
	f := func(trusted, headers, want string) {
		t.Helper()
		d := startFront(t, l, withForwarded(t, trusted))
		d.sendHTTP(t, "GET /cam HTTP/1.1\r\nHost: edge\r\n"+headers+"\r\n")
		if v := <-got; fmt.Sprint(v.Otherwise) != want {
			t.Errorf("trusted %q, %q: otherwise %s, want %s", trusted, headers, v.Otherwise, want)
		}
	}
	const mine, none = "127.0.0.1", "<nil>"
	const both = "Forwarded: for=192.0.2.9\r\nX-Forwarded-For: 198.51.100.1\r\n"
	f(mine, both, "192.0.2.9")
	f("", both, none)
	f(mine+"#forwarded", both, none)
	f(mine, "Forwarded: for=192.0.2.9\r\n", none)
	f(mine, "X-Forwarded-For: 192.0.2.9\r\n", none)
	f(mine, "Forwarded: for=192.0.2.9\r\nX-Forwarded-For: 192.0.2.9\r\n", none)
	f(mine, "Forwarded: for=unknown\r\nX-Forwarded-For: 192.0.2.9\r\n", none)
}

// withForwarded sets -trusted-proxies.
func withForwarded(t *testing.T, s string) func(*Config) {
	t.Helper()
	return func(c *Config) {
		if err := (trustedProxiesFlag{&c.TrustedProxies, &c.Writers}).Set(s); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFastPathForwarded(t *testing.T) {
	const mine = "192.0.2.7" // the remote address of pipes
	f := func(trusted, headers, want string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			got := make(chan string, 10)
			l := fakeHandler{t: t, http: func(http.ResponseWriter, *http.Request) {}}
			hit := func(p *proxy.FastRequest) *proxy.FastResponse { got <- p.Viewer.Addr.Addr().String(); return nil }
			d := startFrontOnPipes(t, l, func(c *Config) {
				c.TrustedProxies, c.Handler = prefixes(t, trusted), hitterFunc{l, hit}
			})
			c := d.sendHTTP(t, get)
			c.readHTTP()
			synctest.Wait() // an immediate request may go to net/http
			c.send("GET /cam HTTP/1.1\r\nHost: edge\r\n" + headers + "\r\n")
			c.readHTTP()
			is := ""
			if len(got) > 0 {
				is = <-got
			}
			if is != want {
				t.Errorf("trusted %q, %q: Hit got %q, want %q", trusted, headers, is, want)
			}
		})
	}
	f("", "X-Forwarded-For: 192.0.2.9\r\n", mine)
	f(mine, "X-Forwarded-For: 192.0.2.9\r\n", "192.0.2.9")
	f(mine, "Forwarded: for=192.0.2.9\r\n", "192.0.2.9")
	f(mine, "X-Forwarded-For: 192.0.2.9\r\nX-Forwarded-For: 198.51.100.1\r\n", "") // goes to net/http
}

// A recordingGate reports the addresses passed to Accept.
type recordingGate struct {
	proxy.Admitter
	from chan netip.Addr
}

func (a *recordingGate) Accept(remote netip.Addr) (func(), error) {
	a.from <- remote
	return func() {}, nil
}

// A connection that is refused for lack of capacity gets a response; a banned one does not.
func TestRefusedConnectionGetsResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		full := &proxy.Refusal{Reason: proxy.TooMany, RetryAfter: 3 * time.Second}
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) { c.Gate = &proxytest.FakeAdmitter{RefuseAccept: full} })
		c := d.sendRTSP(t, describe)
		if res := c.readRTSP(); res.Code != 453 || res.Header.Get("CSeq") != "2" ||
			res.Header.Get("Retry-After") != "3" {
			t.Errorf("RTSP: %s", res.Raw)
		}
		c.readUntilClosed()
		h := d.sendHTTP(t, get)
		if res, body := h.readHTTP(); res.StatusCode != 429 || !res.Close || res.Header.Get("Retry-After") != "3" ||
			body != "Too Many Sessions\n" {
			t.Errorf("HTTP: %+v %q", res, body)
		}
		h.readUntilClosed()
	})
	d := startFront(t, fakeHandler{}, func(c *Config) {
		c.Gate = &proxytest.FakeAdmitter{RefuseAccept: &proxy.Refusal{Reason: proxy.Banned, Err: errors.New("by name")}}
	})
	if status := d.sendRTSP(t, describe).readUntilClosed(); status != "" {
		t.Errorf("banned: %q", status)
	}
}

// The refusal waits for the request, which may arrive together with the PROXY header.
func TestRefusalAfterPROXYHeader(t *testing.T) {
	const header = "PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\n"
	synctest.Test(t, func(t *testing.T) {
		gate := &proxytest.FakeAdmitter{RefuseAccept: &proxy.Refusal{Reason: proxy.Full}}
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) {
			c.ProxyProtocol, c.Gate = prefixes(t, "192.0.2.7"), gate
		})
		if res := d.sendRTSP(t, header+describe).readRTSP(); res.Code != 453 {
			t.Errorf("in one piece: %s", res.Raw)
		}
		c := d.sendRTSP(t, header)
		synctest.Wait()
		c.send(describe)
		if res := c.readRTSP(); res.Code != 453 {
			t.Errorf("in two pieces: %s", res.Raw)
		}
		if n := d.rtsp.refused.Load(); n != 2 {
			t.Errorf("%d refused, want 2", n)
		}
	})
}

// Only maxRefusing connections wait for their refusal, each for a short time. Others are closed at once.
func TestConcurrentRefusalsAreBounded(t *testing.T) {
	f := func(before string, trusted Prefixes) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			gate := &proxytest.FakeAdmitter{RefuseAccept: &proxy.Refusal{Reason: proxy.Full}}
			d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) { c.ProxyProtocol, c.Gate = trusted, gate })
			silent := make([]*client, maxRefusing)
			for i := range silent {
				if silent[i] = d.client(t, d.dialRTSP); before != "" {
					silent[i].send(before)
				}
			}
			synctest.Wait()
			one := d.client(t, d.dialRTSP)
			if before != "" {
				one.send(before)
			}
			if took := timeUntilClosed(one); took != 0 {
				t.Errorf("after %q: one too many was closed after %v", before, took)
			}
			if took := timeUntilClosed(silent[0]); took != refusalTimeout {
				t.Errorf("after %q: a silent one was closed after %v, want %v", before, took, refusalTimeout)
			}
			synctest.Wait()
			if res := d.sendRTSP(t, before+describe).readRTSP(); res.Code != 453 {
				t.Errorf("after %q, later: %s", before, res.Raw)
			}
		})
	}
	f("", nil)
	f("PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\n", prefixes(t, "192.0.2.7"))
}

// Malformed PROXY headers are counted; timeouts and health checks are not.
func TestBadPROXYHeaderIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) {
			c.ProxyProtocol, c.Metrics = prefixes(t, "192.0.2.7"), reg
		})
		d.client(t, d.dialRTSP).readUntilClosed()
		d.sendRTSP(t, options).readRTSP()
		d.sendRTSP(t, "PROXY TCP5 a b\r\n").readUntilClosed()
		if n, s := protocolMetrics(t, reg, "rtsp")["broken_proxy_headers_total"], d.rtsp.status(); n != 1 ||
			s.BadProxyHeaders != 1 {
			t.Errorf("%v counted, status %+v, want 1", n, s)
		}
	})
}

func TestPrefixes(t *testing.T) {
	f := func(flags, want string) {
		t.Helper()
		fs := flag.NewFlagSet("weir", flag.ContinueOnError)
		fs.SetOutput(io.Discard)
		o, got := Flags(fs), ""
		if err := fs.Parse(strings.Fields(flags)); err != nil {
			got = err.Error()
		} else {
			p := Prefixes(o.Trusted())
			got = p.String()
		}
		if got != want {
			t.Errorf("%s: %s, want %s", flags, got, want)
		}
	}
	f("", "")
	f("-proxy-protocol 10.0.0.5 -proxy-protocol 10.1.2.3/16,::1 -trusted-proxies 2001:db8::1/32",
		"10.0.0.5/32,10.1.0.0/16,::1/128,2001:db8::/32")
	f("-trusted-proxies ::ffff:10.0.0.5", "10.0.0.5/32") // unmapped, like client addresses
	f("-trusted-proxies ::ffff:10.0.0.0/104", "10.0.0.0/8")
	f("-trusted-proxies 10.0.0.5#forwarded,10.0.0.6 -trusted-proxies 10.1.0.0/16#x-forwarded-for",
		"10.0.0.5/32,10.0.0.6/32,10.1.0.0/16")
	f("-trusted-proxies 10.0.0.5#x-real-ip",
		`invalid value "10.0.0.5#x-real-ip" for flag -trusted-proxies: `+
			`"10.0.0.5#x-real-ip": the header after # must be forwarded or x-forwarded-for`)
	f("-trusted-proxies #forwarded",
		`invalid value "#forwarded" for flag -trusted-proxies: "#forwarded" has no address before #`)
	f("-trusted-proxies here",
		`invalid value "here" for flag -trusted-proxies: "here" is neither an address nor a prefix like 10.0.0.0/8`)
	f("-proxy-protocol 10.0.0.0/33",
		`invalid value "10.0.0.0/33" for flag -proxy-protocol: `+
			`"10.0.0.0/33" is neither an address nor a prefix like 10.0.0.0/8`)
}

// For any forwarding chain, the result is a valid address, and entries before the first untrusted hop are ignored.
func FuzzForwarded(f *testing.F) {
	f.Add("192.0.2.9", "", "", "")
	f.Add("192.0.2.9, 10.0.0.1", "[2001:db8::9]:80", "", "")
	f.Add("", "", "for=192.0.2.9;by=10.0.0.1, For=\"[2001:db8::9]:4711\"", "")
	f.Add("", "", "for=\"192.0.2.9", "for=198.51.100.1")
	f.Add(",", "10.0.0.1", "for=unknown", "for=_x")
	f.Add("fe80::1%eth0", "::ffff:10.0.0.1", ";;=", "for")
	d := &Front{cfg: Config{Options: Options{TrustedProxies: Prefixes{netip.MustParsePrefix("10.0.0.0/8")}}}}
	proxy := netip.MustParseAddrPort("10.0.0.1:5000")
	f.Fuzz(func(t *testing.T, x1, x2, f1, f2 string) {
		headers := http.Header{"X-Forwarded-For": {x1, x2}, "Forwarded": {f1, f2}}
		got := d.viewerAt(proxy, headers).Addr
		if !got.IsValid() || got.Addr().Zone() != "" || got.Addr().Is4In6() {
			t.Errorf("%q: %v", headers, got)
		}
		other := netip.MustParseAddrPort("192.0.2.7:5000")
		if v := d.viewerAt(other, headers).Addr; v != other {
			t.Errorf("%q: trusted %v", headers, v)
		}
		// The proxy appends the last hop, so nothing that the client puts before it matters.
		headers.Add("X-Forwarded-For", " 198.51.100.1")
		headers.Add("Forwarded", " for=198.51.100.1")
		if v := d.viewerAt(proxy, headers).Addr.Addr().String(); v != "198.51.100.1" {
			t.Errorf("%q: %s, want the last hop", headers, v)
		}
	})
}
