package api

import (
	"net/http"
	"net/netip"
	"testing"

	"weir/proxy/monitor/stream"
	"weir/splitter"
)

func TestPublicAddress(t *testing.T) {
	f := func(setting, certificate, want string) {
		t.Helper()
		s := Server{cfg: Config{
			Splitter:        new(splitter.Splitter),
			CertificateName: func() string { return certificate },
			Listeners: []ViewerListener{
				{"http", netip.MustParseAddrPort("[::]:80")}, {"https", netip.MustParseAddrPort("[::]:443")},
				{"rtmp", netip.MustParseAddrPort("10.0.0.1:1935")},
			},
		}}
		got := "invalid"
		if s.cfg.Public.Set(setting) == nil {
			urls := s.playbackURLs(&http.Request{Host: "admin:9090"}, stream.Key{Path: "/a"}, nil)
			got = urls["player"] + " " + urls["rtmp"]
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", setting, got, want)
		}
	}
	f("", "", "https://admin/a/ rtmp://10.0.0.1:1935/a")
	f("", "cert.test", "https://cert.test/a/ rtmp://cert.test:1935/a")
	f("tv.test", "cert.test", "https://tv.test/a/ rtmp://tv.test:1935/a")
	f("2001:db8::1", "", "https://[2001:db8::1]/a/ rtmp://[2001:db8::1]:1935/a")
	f("https://tv.test:8443/video/", "", "https://tv.test:8443/video/a/ rtmp://tv.test:1935/a")
	for _, bad := range []string{"tv.test:8443", "rtmp://tv.test", "https://", "https://me@tv.test", "a b"} {
		f(bad, "", "invalid")
	}
}
