package admission

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sys/textfile"
)

// wantReason checks that err is a refusal with the given reason, or nil if want is empty.
func wantReason(t *testing.T, what string, err error, want proxy.Reason) *proxy.Refusal {
	t.Helper()
	if err == nil && want == "" {
		return nil
	}
	r, ok := err.(*proxy.Refusal)
	if !ok || r.Reason != want {
		t.Fatalf("%s: %v, want reason %q", what, err, want)
	}
	return r
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestACL(t *testing.T) {
	f := func(allow, deny, address string, want proxy.Reason) {
		t.Helper()
		o := &Options{Allow: strings.Fields(allow), Deny: strings.Fields(deny)}
		l, err := newACL(o, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		what := fmt.Sprintf("allow %q, deny %q: %s", allow, deny, address)
		wantReason(t, what, l.check(netip.MustParseAddr(address)), want)
	}
	f("", "", "10.0.0.1", "")
	f("10.0.0.0/8", "", "10.0.0.1", "")
	f("10.0.0.0/8", "", "11.0.0.1", proxy.Forbidden)
	f("10.0.0.0/8", "", "::1", proxy.Forbidden)
	f("10.1.2.3/8", "", "10.9.9.9", "") // host bits are ignored
	f("10.0.0.1", "", "10.0.0.1", "")
	f("10.0.0.1", "", "10.0.0.2", proxy.Forbidden)
	f("", "10.0.0.0/8", "10.0.0.1", proxy.Forbidden)
	f("", "10.0.0.0/8", "11.0.0.1", "")
	f("10.0.0.0/8", "10.1.0.0/16", "10.1.0.1", proxy.Forbidden)
	f("10.1.0.0/16", "10.0.0.0/8", "10.1.0.1", proxy.Forbidden) // deny wins even over a longer allowed prefix
	f("0.0.0.0/0", "", "1.2.3.4", "")
	f("0.0.0.0/0", "", "::1", proxy.Forbidden)
	f("::/0", "", "2001:db8::1", "")
	f("::/0", "", "1.2.3.4", proxy.Forbidden)
	f("2001:db8::/32", "", "2001:db8:ffff::1", "")

	// IPv4-mapped and zoned forms match the plain address.
	f("", "10.0.0.0/8", "::ffff:10.0.0.1", proxy.Forbidden)
	f("", "::ffff:10.0.0.0/104", "10.0.0.1", proxy.Forbidden)
	f("", "::ffff:10.0.0.0/104", "11.0.0.1", "")
	f("", "::ffff:10.0.0.1", "10.0.0.1", proxy.Forbidden)
	f("", "::ffff:0:0/96", "10.0.0.1", proxy.Forbidden)
	f("", "::ffff:10.0.0.1%eth0", "10.0.0.1", proxy.Forbidden)
	f("", "10.0.0.1", "::ffff:10.0.0.1%eth0", proxy.Forbidden)
	f("", "fe80::/10", "fe80::1%eth0", proxy.Forbidden)
	f("", "fe80::1", "fe80::1%eth0", proxy.Forbidden)
	f("", "fe80::1%eth0", "fe80::1%eth1", proxy.Forbidden)
}

func TestACLInvalidAddress(t *testing.T) {
	l, err := newACL(&Options{Allow: StringList{"0.0.0.0/0", "::/0"}}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	wantReason(t, "no address", l.check(netip.Addr{}), proxy.Forbidden)
}

func TestACLFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "networks")
	writeFile(t, name, "# the office\n10.0.0.0/8\r\n\n  192.168.1.7   # the printer\n2001:db8::/32")
	l, err := newACL(&Options{Allow: StringList{"172.16.0.0/12", name}}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	f := func(address string, want proxy.Reason) {
		t.Helper()
		wantReason(t, address, l.check(netip.MustParseAddr(address)), want)
	}
	f("172.16.0.1", "")
	f("10.9.9.9", "")
	f("192.168.1.7", "")
	f("192.168.1.8", proxy.Forbidden)
	f("2001:db8::9", "")
	if allow, deny := l.len(); allow != 4 || deny != 0 {
		t.Errorf("%d allowed and %d denied prefixes, want 4 and 0", allow, deny)
	}
}

// An empty allow file refuses every address, and an empty deny file refuses none.
func TestACLEmptyFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "nobody")
	writeFile(t, name, "# later\n")
	f := func(o *Options, want proxy.Reason) {
		t.Helper()
		l, err := newACL(o, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		wantReason(t, "empty file", l.check(netip.MustParseAddr("10.0.0.1")), want)
	}
	f(&Options{Allow: StringList{name}}, proxy.Forbidden)
	f(&Options{Deny: StringList{name}}, "")
}

func TestACLErrors(t *testing.T) {
	dir := t.TempDir()
	bad := filepath.Join(dir, "bad")
	writeFile(t, bad, "10.0.0.0/8\n\n# fine\n10.0.0.0/33\n")
	f := func(o *Options, want ...string) {
		t.Helper()
		_, err := newACL(o, zap.NewNop())
		if err == nil {
			t.Fatalf("newLists(%v, %v) takes it", o.Allow, o.Deny)
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("newLists(%v, %v) = %q, want %q in it", o.Allow, o.Deny, err, w)
			}
		}
	}
	f(&Options{Deny: StringList{bad}}, "-admission.deny", bad, "line 4", `"10.0.0.0/33"`)
	f(&Options{Allow: StringList{"10.0.0.0/33"}}, "-admission.allow", "10.0.0.0/33", "not an IP address or prefix")
	f(&Options{Allow: StringList{"10.0.0.256"}}, "-admission.allow", "10.0.0.256", "not an IP address or prefix")
	// both errors are reported together
	f(&Options{Allow: StringList{"nowhere"}, Deny: StringList{bad}}, "-admission.allow", "nowhere", "line 4")
	writeFile(t, bad, strings.Repeat("x", 1<<16))
	if _, err := newACL(&Options{Deny: StringList{bad}}, zap.NewNop()); err == nil || len(err.Error()) > 400 {
		t.Errorf("a long line: %.500v, want a short error", err)
	}
}

// A list file is reloaded when it changes. An invalid version is ignored.
func TestACLReloadsFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "deny")
	writeFile(t, name, "10.0.0.1\n")
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		l, err := newACL(&Options{Deny: StringList{name, "1.1.1.1"}}, zap.New(core))
		if err != nil {
			t.Fatal(err)
		}
		go l.run(t.Context())
		f := func(text, denied, free, logged string) {
			t.Helper()
			writeFile(t, name, text)
			time.Sleep(2 * reload.PollInterval)
			synctest.Wait()
			wantReason(t, denied, l.check(netip.MustParseAddr(denied)), proxy.Forbidden)
			wantReason(t, free, l.check(netip.MustParseAddr(free)), "")
			wantReason(t, "1.1.1.1", l.check(netip.MustParseAddr("1.1.1.1")), proxy.Forbidden)
			if n := logs.FilterMessage(logged).Len(); n != 1 {
				t.Errorf("%q was logged %d times, want once", logged, n)
			}
			logs.TakeAll()
		}
		f("10.0.0.2 # another\n", "10.0.0.2", "10.0.0.1", "file reloaded")
		f("10.0.0.0/8\nten\n", "10.0.0.2", "10.0.0.1", "file reload failed; using its previous contents")
		f("10.0.0.1\n10.0.0.3\n", "10.0.0.3", "10.0.0.2", "file reloaded")
	})
}

func TestACLNil(t *testing.T) {
	l, err := newACL(&Options{}, zap.NewNop())
	if l != nil || err != nil {
		t.Fatalf("newLists without any = %v, %v", l, err)
	}
	wantReason(t, "nil lists", l.check(netip.MustParseAddr("10.0.0.1")), "")
	l.run(t.Context())
	if allow, deny := l.len(); allow != 0 || deny != 0 {
		t.Errorf("nil lists have %d and %d prefixes", allow, deny)
	}
}

// The parsed table contains an address exactly if one of the lines does.
func FuzzParsePrefixFile(f *testing.F) {
	f.Add("10.0.0.0/8\n# no\n\n::1 # yes\r\n::ffff:1.2.3.4\n", uint32(0x0a000001))
	f.Add("0.0.0.0/0", uint32(0))
	f.Add("fe80::1%eth0\n::ffff:0:0/95\n1.2.3.4/31", uint32(0x01020305))
	f.Add("10.0.0.0/33", uint32(1))
	f.Add("::\r0.0.0.1", uint32(1))
	f.Fuzz(func(t *testing.T, text string, v4 uint32) {
		table, err := parsePrefixFile([]byte(text))
		if err != nil {
			return
		}
		a := netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, v4)))
		want := false
		for line := range strings.SplitSeq(string(textfile.Clean([]byte(text))), "\n") {
			line, _, _ = strings.Cut(line, "#")
			line = strings.TrimSpace(line)
			p, errPrefix := netip.ParsePrefix(line)
			one, errAddr := netip.ParseAddr(line)
			if line != "" && errPrefix != nil && errAddr != nil {
				t.Fatalf("line %q was taken", line)
			}
			want = want || p.Contains(a) || one.Unmap() == a || mappedContains(p, a)
		}
		if got := table.Contains(a); got != want {
			t.Fatalf("%q contains %v: %v, want %v", text, a, got, want)
		}
	})
}

// mappedContains reports whether an IPv4-mapped prefix contains a. It compares bits, because netip.Prefix.Contains is
// always false for such prefixes.
func mappedContains(p netip.Prefix, a netip.Addr) bool {
	if !p.IsValid() || !p.Addr().Is4In6() || p.Bits() < 96 {
		return false
	}
	x, y := p.Addr().As16(), a.As16()
	for i := range p.Bits() {
		if (x[i/8]^y[i/8])>>(7-i%8)&1 != 0 {
			return false
		}
	}
	return true
}

// A lookup in 100,000 prefixes should take at most 200 ns, without allocation.
func BenchmarkACL(b *testing.B) {
	var text strings.Builder
	for i := range uint32(50_000) {
		ip := binary.BigEndian.AppendUint32(nil, i*85_899)
		fmt.Fprintf(&text, "%v/%d\n", netip.AddrFrom4([4]byte(ip)), 20+i%13)
		fmt.Fprintf(&text, "2001:%x:%x::/%d\n", i>>4, i<<12&0xffff, 36+i%29)
	}
	name := filepath.Join(b.TempDir(), "prefixes")
	if err := os.WriteFile(name, []byte(text.String()), 0o600); err != nil {
		b.Fatal(err)
	}
	l, err := newACL(&Options{Allow: StringList{"0.0.0.0/0", "::/0"}, Deny: StringList{name}}, zap.NewNop())
	if err != nil {
		b.Fatal(err)
	}
	if _, deny := l.len(); deny != 100_000 {
		b.Fatalf("%d prefixes", deny)
	}
	f := func(address string) {
		a := netip.MustParseAddr(address)
		b.Run(address, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				l.check(a)
			}
		})
	}
	f("203.0.113.9")
	f("::ffff:203.0.113.9")
	f("2001:123:4567::1")
}

func TestACLAllocatesNothing(t *testing.T) {
	l, err := newACL(&Options{Allow: StringList{"10.0.0.0/8", "fe80::/10"}, Deny: StringList{"10.1.0.0/16"}},
		zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []string{"10.0.0.1", "10.1.0.1", "11.0.0.1", "::ffff:10.0.0.1", "fe80::1%eth0"} {
		a := netip.MustParseAddr(s)
		if n := testing.AllocsPerRun(100, func() { l.check(a) }); n != 0 {
			t.Errorf("check(%s) allocates %v times", s, n)
		}
	}
}

// A list file parses the same in every text encoding and line ending.
func TestACLFileEncodings(t *testing.T) {
	for as, saved := range proxytest.TextEncodings("10.0.0.0/8\n192.0.2.7 # café\n") {
		if l, err := parsePrefixFile(saved); err != nil || l.Size() != 2 || !l.Contains(proxytest.Addr(1).Addr()) {
			t.Errorf("in %s: %v, %v", as, l, err)
		}
	}
}

func TestAddressListPathMayHaveASpace(t *testing.T) {
	file := proxytest.File(t, "my list.txt", []byte("192.0.2.1\n"))
	g := newTestGate(t, "-admission.deny", "192.0.2.2 192.0.2.3, "+file, "-admission.allow", "192.0.2.0/29  ::1")
	for host, want := range map[byte]bool{1: false, 2: false, 3: false, 4: true, 8: false} {
		if got := g.IsAddressAllowed(netip.AddrFrom4([4]byte{192, 0, 2, host})); got != want {
			t.Errorf("192.0.2.%d is allowed: %v, want %v", host, got, want)
		}
	}
}

func TestPublishFrom(t *testing.T) {
	inside, outside := proxytest.Addr(1).Addr(), proxytest.Addr(2).Addr()
	from := "-admission.publish-from=" + inside.String()
	open := newTestGate(t, from)
	users := strings.TrimSpace(userLine("ann", "pw")) + " publish=/live\n"
	secured := newTestGate(t, from, "-admission.users", proxytest.File(t, "users", []byte(users)))
	f := func(g *Gate, protocol, method, path string, wantOutside proxy.Reason) {
		t.Helper()
		for n, want := range map[int]proxy.Reason{1: "", 2: wantOutside} {
			v := proxytest.NewViewer(protocol, path, n)
			v.Method, v.Publish, v.Authorization = method, method == "PUBLISH", proxytest.BasicAuth("ann", "pw")
			got := proxytest.ReasonOf(g.Check(t.Context(), v))
			if got != want || v.CanWrite != (g == secured && n == 1) {
				t.Errorf("%s %s %s from client %d: %q and CanWrite %v, want %q",
					protocol, method, path, n, got, v.CanWrite, want)
			}
		}
	}
	for _, g := range []*Gate{open, secured} {
		for _, protocol := range []string{"rtsp", "rtmp", "srt", "http"} {
			f(g, protocol, "PUBLISH", "/live/show", proxy.Forbidden)
		}
		f(g, "http", "PUT", "/live/show/1.ts", proxy.Forbidden)
		f(g, "http", "SOURCE", "/live/radio", proxy.Forbidden)
		f(g, "http", "POST", "/live/show/whip", proxy.Forbidden)
		f(g, "http", "POST", "/live/show/whep", "")
		f(g, "http", "GET", "/live/show/1.ts", "")
		f(g, "rtmp", "PLAY", "/live/show", "")
	}
	f(open, "http", "DELETE", "/live/show/whep/1", "")
	f(secured, "http", "DELETE", "/live/show/1.ts", proxy.Forbidden)

	encoder := func(otherwise *netip.Addr) *proxy.Viewer {
		v := proxytest.NewViewer("rtmp", "/live/show", 1)
		v.Publish, v.Otherwise = true, otherwise
		return v
	}
	if got := proxytest.ReasonOf(secured.Check(t.Context(), encoder(nil))); got != proxy.Unauthorized {
		t.Errorf("a listed encoder without credentials: %q", got)
	}
	if got := proxytest.ReasonOf(open.Check(t.Context(), encoder(&outside))); got != proxy.Forbidden {
		t.Errorf("an encoder with two addresses: %q", got)
	}
	empty := newTestGate(t, "-admission.publish-from", proxytest.File(t, "empty", nil))
	if got := proxytest.ReasonOf(empty.Check(t.Context(), encoder(nil))); got != proxy.Forbidden {
		t.Errorf("with an empty list: %q", got)
	}
}

func TestAddressListWithSemicolons(t *testing.T) {
	list, err := parsePrefixFile([]byte("; Spamhaus DROP List\n192.0.2.0/24 ; SBL1\n198.51.100.1;\n"))
	if err != nil || list.Size() != 2 {
		t.Errorf("got %v, %v", list, err)
	}
	if _, err := parsePrefixFile([]byte("192.0.2.1; 192.0.2.2\n")); err == nil {
		t.Error("the second address of a line is lost")
	}
}
