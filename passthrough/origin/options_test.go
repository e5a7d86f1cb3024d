package origin

import (
	"cmp"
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

	"weir/passthrough/internal/catalog"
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

func TestFlags(t *testing.T) {
	if o := parse(t); len(o.Origins) != 0 || len(o.Sources) != 0 || o.Timeout != 3*time.Second || o.Balance != "p2c" ||
		o.HealthInterval != 5*time.Second || o.Rise != 2 || o.Fall != 3 || o.SlowStart != 30*time.Second ||
		o.DNSInterval != 30*time.Second || o.Host != "origin" {
		t.Errorf("defaults = %+v", o)
	} else if err := o.Validate(); err != nil {
		t.Errorf("defaults do not validate: %v", err)
	}
	o := parse(t, "-origin", "rtsp://a", "-origin=http://b/vod", "-source", "/x=rtsp://c",
		"-origin.timeout", "1s",
		"-origin.balance", "hash", "-origin.health-interval", "0", "-origin.dns-interval", "0", "-origin.slow-start", "0",
		"-origin.host", "preserve")
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(o.Origins, " ") + " " + strings.Join(o.Sources,
		" "); got != "rtsp://a http://b/vod /x=rtsp://c" {
		t.Errorf("flags = %q", got)
	}
}

func TestAlways(t *testing.T) {
	b := balancer(t, "-source", "/b=rtsp://a/x#always,max=1", "-source", "/c=rtsp://a/y",
		"-source", "/a=rtsp://a/z#always")
	if got := b.Always(); !slices.Equal(got, []string{"/a", "/b"}) {
		t.Errorf("Always = %q", got)
	}
}

func TestValidate(t *testing.T) {
	aliases := map[string]string{"-source": "-source", "-origin.health-interval": "-origin.health-interval",
		"-origin.dns-interval": "-origin.dns-interval"}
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
	f("-origin", "rtmp://cam#probe=rtsp", "the rtsp probe does not apply to rtmp://")
	f("-origin", "udp://cam", "must begin with one of http:// https:// rtmp:// rtmps:// rtsp:// rtsps://")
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
	f("-origin", "http://cam#page-url=http://a/", "page-url: only for rtmp:// and rtmps://")
	f("-origin", "rtmp://cam#swf-url=a%0Ab", "swf-url: must be a URL")
	f("-origin", "https://cam#fingerprint=abc", "fingerprint: must be 64")
	f("-origin", "http://cam#fingerprint="+strings.Repeat("0a", 32), "only for URLs with TLS")
	f("-origin", "https://cam#ca=/no/such/file", "ca: stat /no/such/file: no such file")
	f("-origin", "https://cam#ca=/dev/zero", "ca: not a file")
	f("-origin", "rtsp://cam#backup=rtsp://other", "backup: takes no value")
	f("-source", "/cam=rtsp://cam#backup", "backup 1: ")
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
	f("-source", "/cam", "must be PATH=URL")
	f("-source", "=rtsp://cam", "must be PATH=URL")
	f("-source", "/cam=cam/stream1", "or http:// for a radio station")
	f("-source", "/tv=@239.1.1.1:5004", "udp:// or rtp:// is missing before the multicast address")
	f("-source", "/a/../b=rtsp://cam", "invalid path")
	f("-source", "/cam=ftp://cam/x",
		"must begin with one of file:// http:// https:// rtmp:// rtmps:// rtp:// rtsp:// rtsps:// srt:// udp://")
	f("-source", "/tv=udp://@239.1.1.1", "needs a port and an optional group")
	f("-source", "/tv=udp://@tv.example:5004", "needs a port and an optional group")
	f("-source", "/tv="+saved("v=0\nm=video 0 RTP/AVP 96\na=rtpmap:96 H264/90000\n"),
		"has no port; if the SDP is from an RTSP server")
	f("-source", "/tv="+saved("hello"), "no media")
	f("-source", "/tv=/dev/null", "not a file")
	f("-source", "/tv=file://one.sdp", "must be the absolute path of an SDP file")
	f("-source", "/tv=udp://@239.1.1.1:5004#probe=tcp", "probe: this source has no server to probe")
	f("-source", "/tv=udp://@239.1.1.1:5004#interface", "interface: must be the name")
	f("-source", "/cam=rtsp://cam#interface=eth1", "interface: only for udp://, rtp:// and SDP files")
	f("-source", "/cam=rtsp://cam#program=5", "program: not for rtsp://")
	f("-source", "/tv=udp://@239.1.1.1:5004#program=x", "program: must be a number from 1 to 65535")
	f("-origin", "http://cam#program=5", "program: only valid for -source")
	f("-source", "/cam=rtsp://u:s3cr@cam/user=a_password=s3cr#x", "x: unknown option")
	f("-source", "/cam=rtsp://cam/user=a@s3cr#x", "x: unknown option")
	f("-source", "/cam=rtsp://u:s3cr@cam:bad/s3cr", "not a URL")
	f("-source", "/cam=rtsp://cam#weight=2", "weight: only valid for -origin")
	f("-source", "/cam=rtsp://cam#path=/x", "path: only valid for -origin")
	f("-source", "/cam=rtsp://cam#always=yes", "always: takes no value")
	f("-origin.timeout", "0s", "must be more than 0")
	f("-origin.timeout", "-1s", "must be more than 0")
	f("-origin.balance", "random", "must be one of p2c, leastconn, roundrobin, hash")
	f("-origin.health-interval", "1ms", "must be 0 or at least 10ms")
	f("-origin.health-interval", "-1s", "must be 0 or")
	f("-origin.rise", "0", "must be at least 1")
	f("-origin.fall", "0", "must be at least 1")
	f("-origin.slow-start", "-1s", "must be 0 or more")
	f("-origin.dns-interval", "1ms", "must be 0 or at least")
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
		"-origin", "ftp://b", "-origin", "http://c#weight=x,max=x", "-source", "/x=rtsp://c",
		"-source", "x/=rtsp://d", "-origin.timeout", "0s", "-origin.rise", "0").Validate()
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
	if err := fs.Parse([]string{"-origin", "rtsp://u:s3cr@a/x#header=X-Key: s3cr", "-source",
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
	f("source", "/cam=rtsp://b")
}

func TestNewBalancerWantsValidOptions(t *testing.T) {
	defer func() {
		if p, _ := recover().(string); !strings.HasPrefix(p, "BUG: ") {
			t.Errorf("panic = %q, want BUG: …", p)
		}
	}()
	NewBalancer(Options{Origins: []string{"ftp://a"}, Timeout: time.Second}, prometheus.NewRegistry(), zap.NewNop())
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
		if s := (*catalog.ListFlag)(&o.Origins).String(); strings.Contains(s, secret) || strings.Contains(s, "T0p") {
			t.Errorf("password %q prints as %q", secret, s)
		}
		if err == nil {
			b := NewBalancer(o, prometheus.NewRegistry(), zap.NewNop())
			for _, s := range slices.Collect(maps.Keys(b.table.origins)) {
				s.Redact(s.Target("/x").String())
			}
		}
	})
}
