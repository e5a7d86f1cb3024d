package sources

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// An origin elsewhere leads to nothing that only this machine can reach.
func TestMayLead(t *testing.T) {
	const here = "10.0.0.5"
	f := func(origin, to string, want bool) {
		t.Helper()
		if err := mayLead(netip.MustParseAddr(origin), netip.MustParseAddr(here), netip.MustParseAddr(to)); (err == nil) != want {
			t.Errorf("from %s to %s: %v", origin, to, err)
		}
	}
	for _, origin := range []string{"203.0.113.1", "10.0.0.1", "2001:db8::1"} {
		f(origin, "203.0.113.2", true)
		f(origin, "10.0.0.1", true)
		f(origin, "fd00::1", true)
		for _, to := range []string{"127.0.0.1", "127.8.8.8", "::1", "::ffff:127.0.0.1", "0.0.0.0", "::", "169.254.7.7", "::ffff:169.254.7.7", "fe80::7%eth0"} {
			f(origin, to, false)
		}
	}
	for _, origin := range []string{"127.0.0.1", "::1", "::ffff:127.0.0.1", here, "::ffff:" + here} {
		f(origin, "127.0.0.2", true)
		f(origin, "169.254.7.7", true)
	}
	for _, origin := range []string{"169.254.7.1", "fe80::1%eth0"} {
		f(origin, "169.254.7.7", true)
		f(origin, "127.0.0.1", false)
	}
	if mayLead(netip.Addr{}, netip.Addr{}, netip.MustParseAddr("127.0.0.1")) == nil {
		t.Error("an origin without an address may lead to this machine")
	}
}

// A conn from abroad says so.
type abroad struct{ net.Conn }

func (abroad) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(203, 0, 113, 1), Port: 80} }

// Where an origin may not lead, nobody is dialed: by a redirect, a list or a playlist.
func TestLedHere(t *testing.T) {
	other, dialed := proxytest.Listen(t, "127.0.0.1")
	mux := http.NewServeMux()
	mux.Handle("/sent", http.RedirectHandler("http://"+other+"/", http.StatusFound))
	say := func(path, text string) {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(text)) }) //nolint:errcheck // the source may have gone
	}
	say("/list.m3u", "http://"+other+"/\n")
	say("/live.m3u8", "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\nhttp://"+other+"/\n")
	server := httptest.NewServer(mux)
	defer server.Close()
	for _, path := range []string{"/sent", "/list.m3u", "/live.m3u8"} {
		ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
		defer cancel()
		u, err := url.Parse(server.URL + path)
		proxytest.Must(t, err)
		conn, err := net.Dial("tcp", u.Host)
		proxytest.Must(t, err)
		defer conn.Close()
		_, err = Open(ctx, &proxy.Link{Conn: abroad{conn}, URL: u})
		if err == nil || proxy.Refused(err).Reason != proxy.OriginBad || !strings.Contains(err.Error(), "which only an origin on this machine may") {
			t.Errorf("%s: %v", path, err)
		}
	}
	select {
	case <-dialed:
		t.Error("the edge has dialed itself")
	default:
	}
}
