package origin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A fakeResolver replaces the system's DNS resolver.
type fakeResolver struct {
	mu      sync.Mutex
	records map[string][]string
	count   atomic.Int32 // of lookups
}

func (n *fakeResolver) set(host string, addrs ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.records == nil {
		n.records = map[string][]string{}
	}
	n.records[host] = addrs
}

func (n *fakeResolver) lookup(_ context.Context, host string) (addrs []netip.Addr, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.count.Add(1)
	records, ok := n.records[host]
	if !ok {
		return nil, errors.New("no such host")
	}
	for _, r := range records {
		addrs = append(addrs, netip.MustParseAddr(r))
	}
	return addrs, nil
}

// origins returns the names and addresses of all origins.
func origins(b *Balancer) string {
	var all []string
	for _, o := range b.table.all() {
		all = append(all, o.name+"="+o.addr)
	}
	return strings.Join(all, " ")
}

func TestNamesAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, dns, n := balancer(t, "-origin", "http://cdn/base", "-origin", "http://10.9.9.9:81", "-source",
			"/cam=rtsp://camera/x"), &fakeResolver{}, newFakeNetwork()
		b.monitor.lookup, b.Dial = dns.lookup, n.dial
		dns.set("cdn", "10.0.0.2", "10.0.0.1", "::ffff:10.0.0.1", "2001:db8::1")
		dns.set("camera", "10.0.0.7")
		f := func(what, want string) {
			t.Helper()
			synctest.Wait()
			if got := origins(b); got != want+" 10.9.9.9:81=10.9.9.9:81 camera:554=10.0.0.7:554" {
				t.Errorf("%s: origins = %s, want %s …", what, got, want)
			}
		}
		if got := origins(b); got != "cdn:80/base=cdn:80 10.9.9.9:81=10.9.9.9:81 camera:554=camera:554" {
			t.Errorf("before Run: %s", got)
		}
		proxytest.Background(t, b.Run)
		f("at the start", "cdn:80/base@10.0.0.1=10.0.0.1:80 cdn:80/base@10.0.0.2=10.0.0.2:80 "+
			"cdn:80/base@2001:db8::1=[2001:db8::1]:80")
		q := selectionCriteria{protocol: httpProtocol, path: "/", origin: "cdn"}
		if got := candidateNames(t, b, q); len(got) != 3 {
			t.Errorf("the host and port name %q, want all three", got)
		}

		kept := b.table.all()[0]
		release := kept.acquire()
		b.recorder.recordFailure(kept, errors.New("reset"))
		dns.set("cdn", "10.0.0.1")
		time.Sleep(30 * time.Second)
		f("one is left", "cdn:80/base=10.0.0.1:80")
		if s := status(b)[0]; s.Sessions != 1 || s.LastError != "reset" || s.Probes < 6 {
			t.Errorf("the one that stays has lost what is known of it: %+v", s)
		}
		release()
		if s := status(b)[0]; s.Sessions != 0 {
			t.Errorf("a session that began under its old name has left: %+v", s)
		}

		dns.set("cdn")
		time.Sleep(30 * time.Second)
		f("no address", "cdn:80/base=10.0.0.1:80")
		if s := status(b)[0]; !strings.Contains(s.LastError, "no address") {
			t.Errorf("status = %+v", s)
		}
		dns.set("cdn", "10.0.0.3")
		time.Sleep(30 * time.Second)
		f("another address", "cdn:80/base=10.0.0.3:80")
		if s := status(b)[0]; s.State != "up" || s.LastError != "" {
			t.Errorf("the new one has what was known of the old: %+v", s)
		}
		n.gaps("10.0.0.1:80")
		time.Sleep(time.Minute)
		if gaps := n.gaps("10.0.0.1:80"); len(gaps) > 0 {
			t.Errorf("the address that is gone is still probed")
		}
	})
}

// An origin is dialed by hostname before the first lookup and while lookups fail.
func TestUnresolvedIsDialedByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, n := balancer(t, "-origin", "http://cdn"), newFakeNetwork()
		dns := &fakeResolver{}
		b.monitor.lookup, b.Dial = dns.lookup, n.dial
		c, err := b.dialer.connect(t.Context(), b.table.all()[0])
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		proxytest.Background(t, b.Run)
		synctest.Wait()
		if got := origins(b); got != "cdn:80=cdn:80" || len(n.gaps("cdn:80")) != 1 {
			t.Errorf("origins = %s, want the name, dialed and probed", got)
		}
		dns.set("cdn", "10.0.0.1")
		time.Sleep(30 * time.Second)
		synctest.Wait()
		if s := status(b)[0]; origins(b) != "cdn:80=10.0.0.1:80" || s.Dials != 1 {
			t.Errorf("once it is found: %s, %+v, want what was known of it kept", origins(b), s)
		}
	})
}

// Sessions are spread over both addresses of a hostname. A removed address gets no new sessions, but its links stay
// open.
func TestTwoRecords(t *testing.T) {
	one, two := proxytest.Host(), proxytest.Host()
	v4, conns := proxytest.Listen(t, one)
	_, port, err := net.SplitHostPort(v4)
	if err != nil {
		t.Fatal(err)
	}
	_, second := proxytest.Listen(t, net.JoinHostPort(two, port))

	dns := &fakeResolver{}
	dns.set("pair.example", one, two)
	b := balancer(t, roundRobinFlag, "-origin.dns-interval", "10ms", "-origin.health-interval", "0", "-origin",
		"rtsp://pair.example:"+port+"/live")
	b.monitor.lookup = dns.lookup
	proxytest.Background(t, b.Run)
	wait := func(what string, n int) {
		t.Helper()
		proxytest.WaitFor(t, what, func() bool {
			return len(b.table.all()) == n && b.table.all()[0].addr != "pair.example:"+port
		})
	}
	wait("both are found", 2)
	seen := map[string]int{}
	var link *proxy.Link
	for range 6 {
		l := dial(t, b, proxy.DialRequest{Path: "/x"})
		seen[l.Origin]++
		if strings.HasSuffix(l.Origin, "@"+two) {
			link = l
		}
		if got := l.URL.String(); got != "rtsp://pair.example:"+port+"/live/x" {
			t.Errorf("requested %s", got)
		}
	}
	name := "pair.example:" + port + "/live"
	if want := map[string]int{name + "@" + one: 3, name + "@" + two: 3}; fmt.Sprint(seen) != fmt.Sprint(want) {
		t.Errorf("sessions = %v, want %v", seen, want)
	}
	dns.set("pair.example", one)
	wait("one is gone", 1)
	for range 4 {
		if got := dial(t, b, proxy.DialRequest{Path: "/x"}).Origin; got != name {
			t.Errorf("origin = %s, want %s", got, name)
		}
	}
	for range 3 {
		c := <-second
		defer c.Close()
		if c.RemoteAddr().String() != link.LocalAddr().String() {
			continue
		}
		if _, err := c.Write([]byte("x")); err != nil {
			t.Error(err)
		}
	}
	if n, err := link.Read(make([]byte, 1)); n != 1 || err != nil {
		t.Errorf("the link to an address that was removed: %d bytes, %v", n, err)
	}
	proxytest.WaitFor(t, "seven connections at the one that stays", func() bool { return len(conns) == 7 })
}

// Addresses from the system resolver can be dialed.
func TestSystemResolver(t *testing.T) {
	addr, _ := proxytest.Listen(t, "127.0.0.1")
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := net.LookupHost("localhost"); err != nil {
		t.Skipf("no localhost here: %v", err)
	}
	b := balancer(t, "-origin", "rtsp://localhost:"+port, "-origin.health-interval", "0")
	proxytest.Background(t, b.Run)
	proxytest.WaitFor(t, "localhost is found", func() bool { return b.table.all()[0].addr != "localhost:"+port })
	if got := dial(t, b, proxy.DialRequest{Path: "/"}).RemoteAddr().String(); got != addr {
		t.Errorf("dialed %s, want %s", got, addr)
	}
}

// withFakeDNS runs f under synctest with a running balancer, whose hostname "pod" has the address 10.0.0.1.
func withFakeDNS(t *testing.T, f func(*testing.T, *Balancer, *fakeResolver, *fakeNetwork), args ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b, dns, n := balancer(t, args...), &fakeResolver{}, newFakeNetwork()
		b.monitor.lookup, b.Dial = dns.lookup, n.dial
		dns.set("pod", "10.0.0.1")
		proxytest.Background(t, b.Run)
		synctest.Wait()
		f(t, b, dns, n)
	})
}

func TestFailedDialCausesLookup(t *testing.T) {
	f := func(want string, args ...string) {
		t.Helper()
		withFakeDNS(t, func(t *testing.T, b *Balancer, dns *fakeResolver, n *fakeNetwork) {
			n.kill("10.0.0.1:554", true)
			dialFor := func(d time.Duration) {
				for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
					if b.opts.HealthInterval == 0 {
						b.dialer.connect(t.Context(), b.table.all()[0]) //nolint:errcheck // it is meant to fail
					}
				}
			}
			if dialFor(21 * time.Second); dns.count.Load() > 8 {
				t.Errorf("%q: %d lookups in 21 s", args, dns.count.Load())
			}
			dns.set("pod", "10.0.0.2")
			if dialFor(maxLookupDelay + time.Second); b.table.all()[0].addr != want {
				t.Errorf("%q: the address is %s, want %s", args, b.table.all()[0].addr, want)
			}
		}, args...)
	}
	f("10.0.0.2:554", "-origin=rtsp://pod#probe=tcp")
	f("10.0.0.2:554", "-origin=rtsp://pod", "-origin.health-interval=0")
	f("10.0.0.2:554", "-source=/cam=rtsp://pod/cam#probe=tcp")
	f("10.0.0.1:554", "-origin=rtsp://pod#probe=tcp", "-origin.dns-interval=0")
}

// fakeLink registers a link to o that has no connection.
func fakeLink(b *Balancer, o *origin) *proxy.Link {
	return &proxy.Link{Leave: o.linkOpened(&originConn{}, "/cam")}
}

func TestSessionsLeaveAddressThatLeftDNS(t *testing.T) {
	f := func(origin string, want bool) {
		t.Helper()
		withFakeDNS(t, func(t *testing.T, b *Balancer, dns *fakeResolver, n *fakeNetwork) {
			l := fakeLink(b, b.table.all()[0])
			step := func(what string, leaves bool, addrs ...string) {
				t.Helper()
				dns.set("pod", addrs...)
				if time.Sleep(time.Minute); isLeaving(l) != leaves {
					t.Fatalf("%s, %s: leaving is %v", origin, what, !leaves)
				}
			}
			step("a second address", false, "10.0.0.1", "10.0.0.2")
			step("an empty answer", false)
			n.kill("10.0.0.3:554", true)
			step("only a dead address", false, "10.0.0.3")
			step("the address is back", false, "10.0.0.1")
			step("another address", want, "10.0.0.2")
		}, origin)
	}
	f("-origin=rtsp://pod#probe=tcp", true)
	f("-source=/cam=rtsp://pod/cam#probe=tcp", true)
	f("-source=/cam=http://pod/index.m3u8", false)
}

func TestFamilyWithoutARouteIsLeftOut(t *testing.T) {
	f := func(routed, want string) {
		t.Helper()
		var addrs []netip.Addr
		for _, a := range []string{"10.0.0.1", "::ffff:10.0.0.2", "2001:db8::1"} {
			addrs = append(addrs, netip.MustParseAddr(a))
		}
		got := dropUnroutedFamily(addrs, func(a netip.Addr) bool { return strings.Contains(routed, a.String()) })
		if fmt.Sprint(got) != want {
			t.Errorf("with routes to %q: %v, want %s", routed, got, want)
		}
	}
	f("10.0.0.2", "[10.0.0.1 ::ffff:10.0.0.2]")
	f("2001:db8::1", "[2001:db8::1]")
	f("10.0.0.1 2001:db8::1", "[10.0.0.1 ::ffff:10.0.0.2 2001:db8::1]")
	f("", "[10.0.0.1 ::ffff:10.0.0.2 2001:db8::1]")
}

func TestDrainOfNameCoversLaterAddresses(t *testing.T) {
	withFakeDNS(t, func(t *testing.T, b *Balancer, dns *fakeResolver, _ *fakeNetwork) {
		f := func(want string, addrs ...string) {
			t.Helper()
			dns.set("pod", addrs...)
			time.Sleep(time.Minute)
			if s := status(b); s[0].Word+","+s[1].Word != want {
				t.Errorf("%v are %q and %q, want %q", addrs, s[0].Word, s[1].Word, want)
			}
		}
		b.table.drain("pod:80", true, time.Now())
		f("draining,draining", "10.0.0.2", "10.0.0.3")

		drains := b.Drains()
		b = balancer(t, "-origin.health-interval=0", "-origin", "http://pod") // an upgrade
		b.monitor.lookup = dns.lookup
		b.RestoreDrains(drains)
		proxytest.Background(t, b.Run)
		f("draining,draining", "10.0.0.4", "10.0.0.5")

		b.table.drain("pod:80", false, time.Now())
		f(",", "10.0.0.2", "10.0.0.5")
		b.table.drain("pod:80@10.0.0.2", true, time.Now())
		f("draining,", "10.0.0.2", "10.0.0.6")
	}, "-origin", "http://pod")
}
