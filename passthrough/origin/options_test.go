package origin

import (
	"cmp"
	"encoding/hex"
	"flag"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

// parse returns the options for a command line.
func parse(t testing.TB, args ...string) Options {
	t.Helper()
	fs := flag.NewFlagSet("weir", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	o := Flags(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatalf("parse %q: %v", args, err)
	}
	return *o
}

// configOf parses one -origin value.
func configOf(t testing.TB, raw string) *originConfig {
	t.Helper()
	o := Options{Origins: []string{raw}}
	configs, err := o.origins()
	if err != nil {
		t.Fatalf("-origin %s: %v", raw, err)
	}
	return configs[0]
}

func TestFlags(t *testing.T) {
	if o := parse(t); len(o.Origins) != 0 || len(o.Sources) != 0 || o.Timeout != 3*time.Second || o.Balance != "p2c" ||
		o.Check != 5*time.Second || o.Rise != 2 || o.Fall != 3 || o.SlowStart != 30*time.Second ||
		o.Resolve != 30*time.Second || o.Host != "origin" {
		t.Errorf("defaults = %+v", o)
	} else if err := o.Validate(); err != nil {
		t.Errorf("defaults do not validate: %v", err)
	}
	o := parse(t, "-origin", "rtsp://a", "-origin=http://b/vod", "-splitter.source", "/x=rtsp://c",
		"-origin.timeout", "1s",
		"-origin.balance", "hash", "-origin.check", "0", "-origin.resolve", "0", "-origin.slow-start", "0",
		"-origin.host", "preserve")
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(o.Origins, " ") + " " + strings.Join(o.Sources,
		" "); got != "rtsp://a http://b/vod /x=rtsp://c" {
		t.Errorf("flags = %q", got)
	}
}

func TestOriginURL(t *testing.T) {
	f := func(raw, name, addr string) {
		t.Helper()
		s := configOf(t, raw)
		if s.name != name || s.hostport() != addr {
			t.Errorf("%q = name %q, address %q, want %q, %q", raw, s.name, s.hostport(), name, addr)
		}
	}
	f("rtsp://cam", "cam:554", "cam:554")
	f("rtsps://cam", "cam:322", "cam:322")
	f("http://cam", "cam:80", "cam:80")
	f("https://cam", "cam:443", "cam:443")
	f("RTSP://cam", "cam:554", "cam:554")
	f("rtsp://cam:8554/", "cam:8554", "cam:8554")
	f("rtsp://cam:8554/live/", "cam:8554/live", "cam:8554")
	f("rtsp://admin:s%2Fcret@10.0.0.9/live", "10.0.0.9:554/live", "10.0.0.9:554")
	f("rtsp://[::1]", "[::1]:554", "[::1]:554")
	f("rtsp://[2001:db8::1]:8554/live", "[2001:db8::1]:8554/live", "[2001:db8::1]:8554")
	f("rtsp://[fe80::1%25eth0]:8554", "[fe80::1%eth0]:8554", "[fe80::1%eth0]:8554")
}

func TestOriginOptionsOfURL(t *testing.T) {
	fingerprint := strings.Repeat("0a", 32)
	s := configOf(t, "https://cdn/base#weight=3,path=/vod/,path=/a%2Cb,max=500,header=X-Key: s,header=x-key: "+
		"t%2Cu,fingerprint="+fingerprint+",probe=http:/up?a=b=200-299")
	if s.weight != 3 || s.max != 500 || !slices.Equal(s.paths, []string{"/vod", "/a,b"}) ||
		hex.EncodeToString(s.trust.fingerprint) != fingerprint {
		t.Errorf("site = %+v", s)
	}
	if got := s.header.Values("X-Key"); !slices.Equal(got, []string{"s", "t,u"}) {
		t.Errorf("header = %q", got)
	}
	if p := s.probe; p.Kind != "http" || p.Path != "/up" || p.Query != "a=b" || p.Low != 200 || p.High != 299 {
		t.Errorf("probe = %+v", p)
	}
	if s := configOf(t, "rtsp://cam"); s.weight != 1 || s.max != 0 || !slices.Equal(s.paths, []string{"/"}) ||
		s.probe.Kind != "rtsp" {
		t.Errorf("defaults of rtsp = %+v", s)
	}
	if s := configOf(t, "http://cdn#"); s.probe.Kind != "tcp" {
		t.Errorf("defaults of http = %+v", s)
	}
	colons := strings.ToUpper(strings.TrimSuffix(strings.Repeat("0a:", 32), ":"))
	if s := configOf(t, "rtsps://cam#fingerprint="+colons); hex.EncodeToString(s.trust.fingerprint) != fingerprint {
		t.Errorf("a fingerprint with colons is read as %x", s.trust.fingerprint)
	}
}

func TestAlways(t *testing.T) {
	b := balancer(t, "-splitter.source", "/b=rtsp://a/x#always,max=1", "-splitter.source", "/c=rtsp://a/y",
		"-splitter.source", "/a=rtsp://a/z#always")
	if got := b.Always(); !slices.Equal(got, []string{"/a", "/b"}) {
		t.Errorf("Always = %q", got)
	}
}

func TestValidate(t *testing.T) {
	aliases := map[string]string{"-splitter.source": "-source", "-origin.check": "-origin.health-interval",
		"-origin.resolve": "-origin.dns-interval"}
	f := func(flag, value, want string) {
		t.Helper()
		err := parse(t, flag, value).Validate()
		flag = cmp.Or(aliases[flag], flag)
		if err == nil {
			t.Errorf("%s %q is accepted, want %q", flag, value, want)
			return
		}
		if s := err.Error(); !strings.Contains(s, want) || !strings.HasPrefix(s, flag+" ") ||
			strings.Contains(s, "s3cr") || strings.Contains(s, "\n") {
			t.Errorf("%s %q: %q, want %q in it, the flag before it, and no secret", flag, value, s, want)
		}
	}
	saved := func(text string) string {
		file := filepath.Join(t.TempDir(), "one.sdp")
		proxytest.Must(t, os.WriteFile(file, []byte(text), 0o600))
		return file
	}
	f("-origin", "", "is missing before the host")
	f("-origin", "cam:554", "rtsp:// is missing before the host")
	f("-origin", "rtmp://cam", "an origin is an RTSP or HTTP server")
	f("-origin", "udp://cam", "must begin with one of http:// https:// rtsp:// rtsps://")
	f("-origin", "udp://@239.1.1.1:5004", "for multicast, use -source")
	f("-origin", "rtsp:cam", "is missing before the host")
	f("-origin", "rtsp://", "no host")
	f("-origin", "http://cdn/live/index.m3u8", "not a playlist")
	f("-origin", "rtsp://:554", "no host")
	f("-origin", "rtsp://a,b:554", "comma in the host")
	f("-origin", "rtsp://cam:0", "port 0")
	f("-origin", "rtsp://cam:65536", "port 65536")
	f("-origin", "rtsp://cam:http", "not a URL")
	f("-origin", "rtsp://u:s3cr/et@cam", "not a URL")
	f("-origin", "rtsp://u:1/s3cr@cam", "must not contain ? or @")
	f("-origin", "rtsp://u:s3cr%zz@cam", "not a URL")
	f("-origin", "http://cam/base?token=s3cr", "must not contain ?")
	f("-origin", "http://cam/base?", "must not contain ?")
	f("-origin", "http://cam/base?token=a@s3cr", "must not contain ?")
	f("-origin", "rtsp://u:1#s3cr@cam", "as %23")
	f("-origin", "rtsp://u:s3cr@[::1", "not a URL")
	f("-origin", "rtsp://u:s3cr@cam#wieght=s3cr", "wieght: unknown option")
	f("-origin", "http://cam#x-key:s3cr", "an option: unknown option")
	f("-origin", "http://cam#=s3cr", "an option: unknown option")
	f("-origin", "http://cam#weight", "weight: must be a number from 1 to 1000")
	f("-origin", "http://cam#weight=0", "weight: must be")
	f("-origin", "http://cam#weight=1001", "weight: must be")
	f("-origin", "http://cam#weight=1,weight=1", "weight: given twice")
	f("-origin", "http://cam#weight=%zz", "weight: write a literal % as %25")
	f("-origin", "http://cam#max=0", "max: must be a number")
	f("-origin", "http://cam#path=vod", "path: must be a path")
	f("-origin", "http://cam#path=/a/../b", "path: must be a path")
	f("-origin", "http://cam#path=/vod,path=/vod/", "path: duplicate path")
	f("-origin", "http://cam#header=X-Key s3cr", "header: must be Name: value")
	f("-origin", "http://cam#header=X Key: s3cr", "header: must be Name: value")
	f("-origin", "http://cam#header=X-Key: s3cr%0d%0a", "header: must be Name: value")
	f("-origin", "http://cam#header=transfer-encoding: chunked", "header: hop-by-hop headers")
	f("-origin", "rtsp://cam#header=X-Key: s3cr", "header: only for http:// and https://")
	f("-origin", "https://cam#fingerprint=abc", "fingerprint: must be 64")
	f("-origin", "http://cam#fingerprint="+strings.Repeat("0a", 32), "only for URLs with TLS")
	f("-origin", "https://cam#ca=/no/such/file", "ca: stat /no/such/file: no such file")
	f("-origin", "https://cam#ca=/dev/zero", "ca: not a file")
	f("-origin", "rtsp://cam#backup=rtsp://other", "backup: takes no value")
	f("-splitter.source", "/cam=rtsp://cam#backup", "backup 1: ")
	f("-origin", "https://cam#always", "always: only valid for -source")
	f("-origin", "rtsp://cam#probe=", "probe: must be one of")
	f("-origin", "rtsp://cam#probe=ping", "probe: must be one of")
	f("-origin", "rtsp://cam#probe=tcp:/x", "probe: tcp takes no path")
	f("-origin", "rtsp://cam#probe=describe", "probe: describe needs a path")
	f("-origin", "rtsp://cam#probe=describe:x", "probe: describe needs a path")
	f("-origin", "rtsp://cam#probe=http:/x", "probe: the http probe does not apply to rtsp://")
	f("-origin", "http://cam#probe=rtsp", "probe: the rtsp probe does not apply to http://")
	f("-origin", "http://cam#probe=hls", "probe: hls needs a path")
	f("-origin", "http://cam#probe=http:/x=99", "probe: the status must be")
	f("-origin", "http://cam#probe=http:/x=300-200", "probe: the status must be")
	f("-splitter.source", "/cam", "must be PATH=URL")
	f("-splitter.source", "=rtsp://cam", "must be PATH=URL")
	f("-splitter.source", "/cam=cam/stream1", "or http:// for a radio station")
	f("-splitter.source", "/tv=@239.1.1.1:5004", "udp:// or rtp:// is missing before the multicast address")
	f("-splitter.source", "/a/../b=rtsp://cam", "invalid path")
	f("-splitter.source", "/cam=ftp://cam/x",
		"must begin with one of file:// http:// https:// rtmp:// rtmps:// rtp:// rtsp:// rtsps:// srt:// udp://")
	f("-splitter.source", "/tv=udp://@239.1.1.1", "needs a port and an optional group")
	f("-splitter.source", "/tv=udp://@tv.example:5004", "needs a port and an optional group")
	f("-splitter.source", "/tv="+saved("v=0\nm=video 0 RTP/AVP 96\na=rtpmap:96 H264/90000\n"),
		"has no port; if the SDP is from an RTSP server")
	f("-splitter.source", "/tv="+saved("hello"), "no media")
	f("-splitter.source", "/tv=/dev/null", "not a file")
	f("-splitter.source", "/tv=file://one.sdp", "must be the absolute path of an SDP file")
	f("-splitter.source", "/tv=udp://@239.1.1.1:5004#probe=tcp", "probe: this source has no server to probe")
	f("-splitter.source", "/tv=udp://@239.1.1.1:5004#interface", "interface: must be the name")
	f("-splitter.source", "/cam=rtsp://cam#interface=eth1", "interface: only for udp://, rtp:// and SDP files")
	f("-splitter.source", "/cam=rtsp://cam#program=5", "program: not for rtsp://")
	f("-splitter.source", "/tv=udp://@239.1.1.1:5004#program=x", "program: must be a number from 1 to 65535")
	f("-origin", "http://cam#program=5", "program: only valid for -source")
	f("-splitter.source", "/cam=rtsp://u:s3cr@cam/user=a_password=s3cr#x", "x: unknown option")
	f("-splitter.source", "/cam=rtsp://cam/user=a@s3cr#x", "x: unknown option")
	f("-splitter.source", "/cam=rtsp://u:s3cr@cam:bad/s3cr", "not a URL")
	f("-splitter.source", "/cam=rtsp://cam#weight=2", "weight: only valid for -origin")
	f("-splitter.source", "/cam=rtsp://cam#path=/x", "path: only valid for -origin")
	f("-splitter.source", "/cam=rtsp://cam#always=yes", "always: takes no value")
	f("-origin.timeout", "0s", "must be more than 0")
	f("-origin.timeout", "-1s", "must be more than 0")
	f("-origin.balance", "random", "must be one of p2c, leastconn, roundrobin, hash")
	f("-origin.check", "1ms", "must be 0 or at least 10ms")
	f("-origin.check", "-1s", "must be 0 or")
	f("-origin.rise", "0", "must be at least 1")
	f("-origin.fall", "0", "must be at least 1")
	f("-origin.slow-start", "-1s", "must be 0 or more")
	f("-origin.resolve", "1ms", "must be 0 or at least")
	f("-origin.host", "viewer", "must be origin or preserve")
}

func TestBadCA(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, []byte("no PEM certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := parse(t, "-origin", "rtsps://cam#ca="+file).Validate(); err == nil ||
		!strings.Contains(err.Error(), "no PEM certificate") {
		t.Errorf("error = %v", err)
	}
	proxytest.WriteCertificate(t, file, proxytest.Certificate(t))
	pem, err := os.ReadFile(file)
	proxytest.Must(t, err)
	for as, text := range proxytest.TextEncodings(string(pem)) {
		proxytest.Must(t, os.WriteFile(file, text, 0o600))
		if err := parse(t, "-origin", "rtsps://cam#ca="+file).Validate(); err != nil {
			t.Errorf("%s: %v", as, err)
		}
	}
	err = parse(t, "-origin", "rtsps://cam#ca="+file+",fingerprint="+strings.Repeat("0a", 32)).Validate()
	if err == nil || !strings.Contains(err.Error(), "only one of them") {
		t.Errorf("ca and fingerprint: %v", err)
	}
}

func TestValidateReportsAll(t *testing.T) {
	err := parse(t,
		"-origin", "rtsp://a:554", "-origin", "rtsp://u:p@A/", "-origin", "http://a/base", "-origin", "http://a/base/",
		"-origin", "ftp://b", "-origin", "http://c#weight=x,max=x", "-splitter.source", "/x=rtsp://c",
		"-splitter.source", "x/=rtsp://d", "-origin.timeout", "0s", "-origin.rise", "0").Validate()
	if err == nil {
		t.Fatal("accepted")
	}
	want := []string{"-origin rtsp://A: given twice", "-origin http://a: given twice", "-origin ftp://b: must begin",
		"-origin http://c: weight: must be", "-origin http://c: max: must be",
		"-source x/=rtsp://d: the path is given twice", "-origin.rise 0: must be",
		"-origin.timeout 0s: must be"}
	lines := strings.Split(err.Error(), "\n")
	if len(lines) != len(want) {
		t.Fatalf("%d mistakes reported, want %d:\n%v", len(lines), len(want), err)
	}
	for i := range want {
		if !strings.HasPrefix(lines[i], want[i]) {
			t.Errorf("mistake %d = %q, want %q", i, lines[i], want[i])
		}
	}
}

func TestFlagValueHidesCredentials(t *testing.T) {
	fs := flag.NewFlagSet("weir", flag.ContinueOnError)
	Flags(fs)
	if err := fs.Parse([]string{"-origin", "rtsp://u:s3cr@a/x#header=X-Key: s3cr", "-splitter.source",
		"/cam=rtsp://u:s3cr@b/s3cr?s3cr"}); err != nil {
		t.Fatal(err)
	}
	f := func(name, want string) {
		t.Helper()
		if got := fs.Lookup(name).Value.String(); got != want {
			t.Errorf("-%s prints as %q, want %q", name, got, want)
		}
	}
	f("origin", "rtsp://a")
	f("splitter.source", "/cam=rtsp://b")
}

func TestRedactText(t *testing.T) {
	f := func(raw, want string) {
		t.Helper()
		if got := redactText(raw); got != want {
			t.Errorf("redactText(%q) = %q, want %q", raw, got, want)
		}
	}
	f("rtsp://u:p@cam:554/x?y#z", "rtsp://cam:554")
	f("/cam=rtsp://u:p@cam/x", "/cam=rtsp://cam")
	f("cam:554", "cam:554")
	f("u:p@cam", "cam")
	f("rtsp://u:p/q@cam", "rtsp://***")
	f("rtsp://u:p?q@cam", "rtsp://***")
	f("rtsp://u:p#q@cam", "rtsp://***")
	f("rtsp://u:p@cam/user=a@b", "rtsp://***")
	f("http://cam#header=From: a@b", "http://***")
	f("", "")
}

func TestNewBalancerWantsValidOptions(t *testing.T) {
	defer func() {
		if p, _ := recover().(string); !strings.HasPrefix(p, "BUG: ") {
			t.Errorf("panic = %q, want BUG: …", p)
		}
	}()
	NewBalancer(Options{Origins: []string{"ftp://a"}, Timeout: time.Second}, prometheus.NewRegistry(), zap.NewNop())
}

// One flag value may hold several URLs separated by spaces or commas. Commas within a URL are preserved.
func TestSeveralURLsInOneFlag(t *testing.T) {
	f := func(value string, want ...string) {
		t.Helper()
		var l urlListFlag
		if err := l.Set(value); err != nil || !slices.Equal(l, want) {
			t.Errorf("Set(%q) gives %q, %v, want %q", value, l, err, want)
		}
	}
	f("rtsp://a", "rtsp://a")
	f("rtsp://a rtsp://b", "rtsp://a", "rtsp://b")
	f(" rtsp://a   rtsp://b ", "rtsp://a", "rtsp://b")
	f("/x=rtsp://a /y=rtsp://b", "/x=rtsp://a", "/y=rtsp://b")
	f("http://a#header=X-Key: k rtsp://b", "http://a#header=X-Key: k", "rtsp://b")
	f("http://a#header=Referer: http://r/ rtsp://b", "http://a#header=Referer: http://r/", "rtsp://b")
	f("/x=http://a#always,header=Origin:  https://r /y=rtsp://b", "/x=http://a#always,header=Origin:  https://r",
		"/y=rtsp://b")
	f("http://a#header=User-Agent: TV (+http://r/)", "http://a#header=User-Agent: TV (+http://r/)")
	f("", "")
	f("rtsp://a,rtsp://b", "rtsp://a", "rtsp://b")
	f("rtsp://a , http://b, rtsps://c", "rtsp://a", "http://b", "rtsps://c")
	f("rtsp://a#weight=2,max=3,rtsp://b#path=/x", "rtsp://a#weight=2,max=3", "rtsp://b#path=/x")
	f("rtsp://u:a,b@h/x,y,rtsp://u:,@b", "rtsp://u:a,b@h/x,y", "rtsp://u:,@b")
	f("http://a/x,y/,z", "http://a/x,y/,z")
	f("rtsp://a\nrtsp://b\n", "rtsp://a", "rtsp://b")
	f("/x=rtsp://a,/y=rtsp://b", "/x=rtsp://a", "/y=rtsp://b")
	f("/x=rtsp://a/p?u=1,2,rtsp://cam,/y=rtsp://b", "/x=rtsp://a/p?u=1,2,rtsp://cam", "/y=rtsp://b")
	f("/x=rtsp://a#name=Front door,backup=rtsp://b /y=rtsp://c", "/x=rtsp://a#name=Front door,backup=rtsp://b",
		"/y=rtsp://c")
	f("/x=rtsp://a#name=A B,max=2,logo=http://b", "/x=rtsp://a#name=A B,max=2,logo=http://b")
	f("/x=rtsp://a#always, backup=rtsp://b", "/x=rtsp://a#always, backup=rtsp://b")
	f("/x=rtsp://a#name=A /B /y=rtsp://b", "/x=rtsp://a#name=A /B", "/y=rtsp://b")
	for _, between := range []string{" ", ",", "\n"} {
		f("/a b=rtsp://a"+between+"/cam/front door=rtsp://b", "/a b=rtsp://a", "/cam/front door=rtsp://b")
	}
}

// FuzzOptions checks that no configuration causes a panic or leaks its password in an error, and that accepted
// configurations are usable.
func FuzzOptions(f *testing.F) {
	f.Add("s3cret", "weight=2,path=/vod/,max=500")
	f.Add("a#b", "header=X-Key: v,probe=http:/x=200-399")
	f.Add("a/b", "fingerprint=00,ca=/dev/null,always")
	f.Add("a?b", "probe=hls:/x%3fy,path=%2c")
	f.Add("a@b", "%zz,=,weight")
	f.Add("a%2Fb://c", "probe=describe")
	f.Fuzz(func(t *testing.T, password, options string) {
		secret := "T0p" + password + "5ecret"
		o := Options{
			Origins: []string{
				"rtsps://user:" + secret + "@cam.example/x#" + options,
				"http://user:" + secret + "@cam.example/x#" + options,
			},
			Sources: []string{"/cam=rtsp://user:" + secret + "@cam.example/x#" + options},
			Balance: "p2c", Rise: 1, Fall: 1, Timeout: time.Second, Host: "origin",
		}
		err := o.Validate()
		if err != nil && !strings.Contains(options, "T0p") &&
			(strings.Contains(err.Error(), secret) || strings.Contains(err.Error(), "T0p")) {
			t.Errorf("password %q, options %q: %v", secret, options, err)
		}
		if s := (*urlListFlag)(&o.Origins).String(); strings.Contains(s, secret) || strings.Contains(s, "T0p") {
			t.Errorf("password %q prints as %q", secret, s)
		}
		if err == nil {
			b := NewBalancer(o, prometheus.NewRegistry(), zap.NewNop())
			for _, s := range slices.Collect(maps.Keys(b.table.origins)) {
				s.redact(s.target("/x").String())
			}
		}
	})
}
