package origin

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

// The link to a UDP source carries its options in the URL and counts as a session. Its reader determines the source's
// health.
func TestPassiveSource(t *testing.T) {
	f := func(source, name, url string) {
		t.Helper()
		b := balancer(t, "-source", "/tv="+source)
		if _, err := b.DialRTSP(t.Context(),
			proxy.DialRequest{Path: "/tv"}); proxy.Refused(err).Reason != proxy.NeedsSplitter {
			t.Errorf("%s: %v for an RTSP-only caller, want %s", source, err, proxy.NeedsSplitter)
		}
		l, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/tv", AnySource: true})
		if err != nil {
			t.Fatal(err)
		}
		if l.RTSP() || l.Dialed() || l.Origin != name || l.URL.String() != url {
			t.Errorf("%s is handed out as %s, %s, want %s, %s", source, l.Origin, l.URL, name, url)
		}
		state := func() OriginStatus { return b.Status().(Status).Origins[0] }
		if l.Fail(nil); state().State != "up" || state().Sessions != 1 {
			t.Errorf("%s plays: %+v", source, state())
		}
		if l.Fail(errors.New("nothing comes")); state().State != "ejected" || state().Reason != "nothing comes" {
			t.Errorf("%s is silent: %+v", source, state())
		}
		if l.Close(); state().Sessions != 0 {
			t.Errorf("%s is left: %+v", source, state())
		}
	}
	f("udp://@239.1.1.1:5004", "239.1.1.1:5004", "udp://239.1.1.1:5004")
	f("rtp://239.1.1.1:5004#interface=eth1", "239.1.1.1:5004", "rtp://239.1.1.1:5004?interface=eth1")
	f("udp://10.0.0.5@232.1.1.1:5004", "232.1.1.1:5004", "udp://232.1.1.1:5004?from=10.0.0.5")
	f("udp://eth1@239.1.1.1:5004", "239.1.1.1:5004", "udp://239.1.1.1:5004?interface=eth1")
	f("udp://@239.1.1.1:5004#program=5,interface=eth1", "239.1.1.1:5004",
		"udp://239.1.1.1:5004?interface=eth1#program=5")
	f("udp://@:5004", "0.0.0.0:5004", "udp://0.0.0.0:5004")
	f("udp://@[ff15::1]:5004", "[ff15::1]:5004", "udp://[ff15::1]:5004")
	f("udp://239.1.1.1:5004?localaddr=10.0.0.2&fifo_size=1000", "239.1.1.1:5004",
		"udp://239.1.1.1:5004?interface=10.0.0.2")
}

func TestNonRelayableSources(t *testing.T) {
	o := parse(t, "-source", "/cam=rtsp://cam", "-source", "/tv=udp://@239.1.1.1:5004",
		"-source", "/web=http://tv/one.ts")
	if got := o.NonRelayableSources(); !slices.Equal(got, []string{"/tv", "/web"}) {
		t.Errorf("OnlySplit = %q", got)
	}
}

func TestBackupsAreDialedInOrder(t *testing.T) {
	camera, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-source", "/cam="+source.Config{
		Endpoint: source.Endpoint{URL: "rtsp://" + proxytest.ClosedAddr(t)},
		Backups:  []source.Endpoint{{URL: "udp://@:5004"}, {URL: "rtsp://" + camera, Transport: "udp"}},
	}.Target())
	f := func(w proxy.DialRequest, origin, transport string) {
		t.Helper()
		w.Path = "/cam"
		l, err := b.DialRTSP(t.Context(), w)
		proxytest.Must(t, err)
		if l.Close(); !strings.HasSuffix(l.Origin, origin) || l.Transport != transport {
			t.Errorf("%+v: got %s with %q, want %s with %q", w, l.Origin, l.Transport, origin, transport)
		}
	}
	for range 10 {
		f(proxy.DialRequest{AnySource: true}, "(backup 1)", "")
	}
	f(proxy.DialRequest{}, "(backup 2)", "udp") // the relay needs RTSP
	f(proxy.DialRequest{AnySource: true, Origin: camera + " (backup 2)"}, "(backup 2)", "udp")
}

func TestExclusiveSources(t *testing.T) {
	addr, _ := proxytest.Listen(t, "127.0.0.1")
	url := "rtsp://" + addr
	b := balancer(t, "-source", "/plain="+url+"/a", "-source", "/roomy="+url+"/b#max=2", "-source",
		"/max="+url+"/c#max=1", "-source", "/unprobed="+url+"/d#probe=off", "-source", "/udp=udp://@:5000",
		"-source", "/srt=srt://"+addr)
	b.SetListedSources(map[string]string{"/listed": "udp://@:5002"})
	check := func(path string, want bool) {
		t.Helper()
		l, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: path, AnySource: true})
		proxytest.Must(t, err)
		t.Cleanup(func() { l.Close() })
		if l.IsExclusive() != want {
			t.Errorf("%s is exclusive: %v", path, !want)
		}
	}
	check("/plain", false)
	check("/udp", false)
	check("/roomy", false)
	check("/roomy", true) // with its second session
	check("/max", true)
	check("/unprobed", true)
	check("/srt", true)
	check("/listed", true)
}
