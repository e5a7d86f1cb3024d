package catalog

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"
)

// configOf parses one -origin value.
func configOf(t testing.TB, raw string) *Entry {
	t.Helper()
	configs, err := ParseOrigins([]string{raw})
	if err != nil {
		t.Fatalf("-origin %s: %v", raw, err)
	}
	return configs[0]
}

func TestOriginURL(t *testing.T) {
	f := func(raw, name, addr string) {
		t.Helper()
		s := configOf(t, raw)
		if s.Name != name || s.HostPort() != addr {
			t.Errorf("%q = name %q, address %q, want %q, %q", raw, s.Name, s.HostPort(), name, addr)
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
	if s.Weight != 3 || s.Max != 500 || !slices.Equal(s.Paths, []string{"/vod", "/a,b"}) ||
		hex.EncodeToString(s.trust.fingerprint) != fingerprint {
		t.Errorf("site = %+v", s)
	}
	if got := s.Header.Values("X-Key"); !slices.Equal(got, []string{"s", "t,u"}) {
		t.Errorf("header = %q", got)
	}
	if p := s.Probe; p.Kind != "http" || p.Path != "/up" || p.Query != "a=b" || p.Low != 200 || p.High != 299 {
		t.Errorf("probe = %+v", p)
	}
	if s := configOf(t, "rtsp://cam"); s.Weight != 1 || s.Max != 0 || !slices.Equal(s.Paths, []string{"/"}) ||
		s.Probe.Kind != "rtsp" {
		t.Errorf("defaults of rtsp = %+v", s)
	}
	if s := configOf(t, "http://cdn#"); s.Probe.Kind != "tcp" {
		t.Errorf("defaults of http = %+v", s)
	}
	colons := strings.ToUpper(strings.TrimSuffix(strings.Repeat("0a:", 32), ":"))
	if s := configOf(t, "rtsps://cam#fingerprint="+colons); hex.EncodeToString(s.trust.fingerprint) != fingerprint {
		t.Errorf("a fingerprint with colons is read as %x", s.trust.fingerprint)
	}
}
