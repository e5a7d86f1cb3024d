package channellist

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"

	"weir/passthrough/origin"
	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

const remote = "/tv=http://tv.example/get.php?username=me&password=s3cret"

// build reads a list as if it came from the location in a value of -m3u. It connects to nothing.
func build(t testing.TB, value string, list io.Reader, previous map[string]string) (*listSnapshot, error) {
	c, err := parseConfig(value)
	proxytest.Must(t, err)
	b := newBuilder(c, previous)
	if c.url != nil {
		b.base, b.server = c.url, netip.MustParseAddr("192.0.2.7")
	}
	return b.read(list)
}

func TestEntries(t *testing.T) {
	f := func(value, list, want string) {
		t.Helper()
		s, err := build(t, value, strings.NewReader(list), nil)
		got := fmt.Sprint(err)
		if err == nil {
			got = s.paths[0] + "=" + s.targets[s.paths[0]]
		}
		if !strings.HasSuffix(got, want) {
			t.Errorf("%q\ngot  %s\nwant %s", list, got, want)
		}
	}
	const one = "#EXTINF:-1,A\n"
	f(remote, `#EXTINF:-1 tvg-id="i" tvg-logo="http://l/a" group-title="G",../Canal+ Über`+"\nhttp://a/1",
		"/tv/canal-plus-über=http://a/1#name=..%2FCanal+%20%C3%9Cber,logo=http:%2F%2Fl%2Fa,group=G,tvg-id=i")
	f(remote, one+"#EXTVLCOPT:http-referrer=r,always\nhttp://a/1#always,ca=/x",
		"/1#name=A,header=Referer:%20r%2Calways")
	f(remote+"#header=User-Agent: Box", one+"live/1.ts", "=http://tv.example/live/1.ts#name=A,header=User-Agent:%20Box")
	f(remote, one+"#EXTVLCOPT:program=5\nrtsp://a|Origin=o", "=rtsp://a#name=A")
	f(remote, one+"#EXTVLCOPT:program=5\nudp://@239.1.1.1:5004?interface=lo", "=udp://239.1.1.1:5004#name=A,program=5")
	f(remote+"#interface=eth1", one+"rtp://239.1.1.1:5004", "5004?interface=eth1#name=A")
	f(remote+"#charset=ISO-8859-2", "#EXTINF:-1,\xb3\nhttp://a", "/tv/ł=http://a#name=%C5%82")
	f(remote, "#EXTINF:-1 tvg-logo=http://l/s3cret/a,http://a/s3cret/1\nhttp://a/s3cret/1", "=http://a/s3cret/1")
	f(remote, "#EXTINF:-1 tvg-logo=http://l/a?token=abcdef,A\nhttp://a", "#name=A")

	f(remote+"#group=news", "#EXTINF:-1 group-title=Film,A\nhttp://a\n#EXTINF:-1 group-title=UK; News,B\nhttp://b",
		"/tv/b=http://b#name=B,group=UK%3B%20News")
	f(remote+"#group=news", one+"http://a", "none of the list's 1 entries is in a selected group")
	f(remote, "<html>\n", "line 1: not a URL")
	f(remote, "#EXTM3U\n", "the list is empty")
	f(remote, one+"mms://a", "unsupported protocol")
	for _, file := range []string{"/a.sdp", "file:///a.sdp"} {
		f(remote, one+file, "local file")
		f("/tv=tv.m3u", one+file, "=file:///a.sdp#name=A")
	}
	for _, u := range []string{
		"http://127.0.0.1", "rtsp://[::1]:1", "http://LOCALHOST", "//0.0.0.0", "http://[fe80::1]",
	} {
		f(remote, one+u, "loopback or link-local address")
	}
	f(remote, one+"udp://@:5004", "not a routable multicast group")
	f("/tv=tv.m3u", one+"http://127.0.0.1", "=http://127.0.0.1#name=A")
}

func TestPathsAreStable(t *testing.T) {
	// load returns the group of each path. Every channel has the same name.
	var previous map[string]string
	load := func(groups string) map[string]string {
		var list strings.Builder
		for i, g := range groups {
			fmt.Fprintf(&list, "#EXTINF:-1 group-title=%c,News\nhttp://a/?token=%s%d\n", g, groups, i)
		}
		s, err := build(t, remote, strings.NewReader(list.String()), previous)
		proxytest.Must(t, err)
		byPath := map[string]string{}
		for path, target := range s.targets {
			byPath[path] = source.Parse(target).Group
		}
		if previous = s.targets; len(byPath) != len(groups) {
			t.Fatalf("%s: %v", groups, byPath)
		}
		return byPath
	}
	first := load("abca")
	if previous = nil; !maps.Equal(first, load("caab")) {
		t.Error("the paths depend on the order")
	}
	previous = nil
	before := load("a")
	for _, groups := range []string{"bcdea", "edcb", "fgbc"} {
		after := load(groups)
		for path, group := range before {
			if strings.Contains(groups, group) && after[path] != group {
				t.Errorf("%s: %s has moved from %s: %v", groups, group, path, after)
			}
		}
		before = after
	}
}

func TestListSizeIsBounded(t *testing.T) {
	c, _ := parseConfig(remote)
	for _, b := range []*snapshotBuilder{{listConfig: c, size: maxSize}, {listConfig: c, channels: make([]channel, maxChannels)}} {
		if _, err := b.read(strings.NewReader("http://a\n")); !errors.Is(err, errTooLarge) {
			t.Errorf("got %v", err)
		}
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	fmt.Fprint(z, strings.Repeat("junk\n", 100), "http://a")
	z.Close()
	s, err := build(t, remote, &packed, nil)
	if err != nil || s.Skipped != 100 || len(s.SkippedLines) != maxSkippedLines {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestRemoteListCannotRedirectToLoopback(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	var d redirectCheckingDialer
	d.server.Store(new(netip.MustParseAddr("192.0.2.7"))) // only compared, never dialed
	_, err := d.dial(t.Context(), "tcp", server.Listener.Addr().String())
	if !strings.Contains(fmt.Sprint(err), "loopback") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidOptions(t *testing.T) {
	for value, want := range map[string]string{
		"http://a/?password=s3cret": "must be PATH=URL", "/tv=rtsp://me:s3cret@a": "must be a file, or",
		"/tv=http://me:a#s3cret@a": "%23", remote + "#s3cret": "unknown option", remote + "#max=0": "max:",
		remote + "#reload=1ms": "reload:", remote + "#header=s3cret": "header:", remote + "#charset=x": "charset:",
		"/tv=" + t.TempDir(): "not a file", "/tv=missing.m3u": "no such file", remote + "\n" + remote: "given twice",
	} {
		var o Options
		proxytest.Must(t, o.Set(value))
		got := fmt.Sprint(o.Validate(), o.String())
		if !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s: %s", value, got)
		}
	}
}

// FuzzFetchedList checks that a fetched list yields only network sources below its path, with harmless options.
func FuzzFetchedList(f *testing.F) {
	f.Add("#EXTINF:-1 tvg-id=a,b#always\nhttp://a/#ca=/x|Referer=r,always\n#EXTINF:1,\n../a?b c\nudp://@239.1.1.1:1\n")
	f.Add("http://a/b\nhttp://user:12/ab@192.0.2.1/a\n")
	f.Fuzz(func(t *testing.T, list string) {
		s, err := build(t, remote, strings.NewReader(list), nil)
		if err != nil {
			return
		}
		for path, target := range s.targets {
			c := source.Parse(target)
			if c.Always || c.Backups != nil || c.CA+c.Probe+c.Interface != "" || strings.HasPrefix(c.URL, "file") ||
				!strings.HasPrefix(path, "/tv/") || strings.Count(path, "/") != 2 || !slices.Contains(s.paths, path) {
				t.Fatalf("%s=%s", path, target)
			}
			if err := origin.ValidateSource(source.Entry(path, target)); err != nil {
				t.Fatalf("%s: %v", target, err)
			}
		}
	})
}

func BenchmarkLoad100000Channels(b *testing.B) {
	var list bytes.Buffer
	for i := range 100_000 {
		fmt.Fprintf(&list, `#EXTINF:-1 tvg-id="ch%d.example" tvg-name="UK: Channel %[1]d HD" `+
			`tvg-logo="http://tv.example/logos/%[1]d.png" group-title="Group %d",UK: Channel %[1]d HD`+
			"\nhttp://tv.example/live/username/password/%[1]d.ts\n", i, i%200)
	}
	b.ReportAllocs()
	for b.Loop() {
		if s, err := build(b, remote, bytes.NewReader(list.Bytes()), nil); err != nil || s.Channels != 100_000 {
			b.Fatal(err)
		}
	}
}

// A provider chooses the fragment of the list's URL with a redirect, and an entry without a path would inherit it.
func TestRedirectCannotSetOptions(t *testing.T) {
	c, err := parseConfig(remote)
	proxytest.Must(t, err)
	b := newBuilder(c, nil)
	b.base = &url.URL{Scheme: "http", Host: "a", Path: "/l", Fragment: "ca=/x"}
	b.server = netip.MustParseAddr("192.0.2.7")
	s, err := b.read(strings.NewReader("#EXTINF:-1,A\n//"))
	proxytest.Must(t, err)
	if got := s.targets["/tv/a"]; got != "http://a/l#name=A" {
		t.Errorf("got %s", got)
	}
}

func TestAtSignInPath(t *testing.T) {
	const list = "http://router:4022/udp/@239.1.1.1:1234\nhttp://router:4022/rtp/192.0.2.1@232.1.1.1:1234\n" +
		"http://bob:12/ab@192.0.2.1/a\n"
	s, err := build(t, remote, strings.NewReader(list), nil)
	if err != nil {
		t.Fatal(err)
	}
	want := []SkippedLine{{3, "the password seems to contain / or ?"}}
	if s.Channels != 2 || !slices.Equal(s.SkippedLines, want) {
		t.Errorf("got %+v, want two channels and %v", s.EntryCounts, want)
	}
}
