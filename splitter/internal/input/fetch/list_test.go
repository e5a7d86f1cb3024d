package fetch

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy/proxytest"
	"weir/splitter/internal/live/livetest"
)

func TestListAsSource(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch w.Header().Set("Connection", "close"); r.URL.Path {
		case "/list":
			fmt.Fprintf(w, "\ufeff#EXTINF:-1,One\r\n#EXTVLCOPT:http-referrer=r\r\n#EXTVLCOPT:http-user-agent=Box\r\n"+
				"http://%s/moved|Origin=o\r\n#EXTINF:-1,Two\r\nhttp://%[1]s/two\r\n", r.Host)
		case "/moved":
			http.Redirect(w, r, "/one", http.StatusFound)
		default:
			fmt.Fprint(w, r.URL.Path, " ", r.Referer(), " ", r.UserAgent(), " ", r.Header.Get("Origin"))
		}
	}))
	defer server.Close()
	core, logs := observer.New(zap.WarnLevel)
	get := func(path string, header http.Header, listServer netip.Addr) string {
		l := livetest.Dial(t, t.Context(), server.URL+path)
		defer l.Close()
		l.Header, l.ListServer = header, listServer
		res, body, err := NewSourceHTTPClient(l, zap.New(core)).getStream(t.Context(), l.URL)
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close()
		return proxytest.ReadAll(t, body)
	}
	if got := get("/list", nil, netip.Addr{}); got != "/one r Box o" || logs.FilterMessageSnippet("-m3u").Len() != 1 {
		t.Errorf("got %q, and the warnings %v", got, logs.All())
	}
	if got := get("/list", http.Header{"User-Agent": {"Own"}}, netip.Addr{}); got != "/one r Own o" {
		t.Errorf("with a configured header: %q", got)
	}
	for _, path := range []string{"/list", "/moved"} { // the address is only compared, never dialed
		if got := get(path, nil, netip.MustParseAddr("192.0.2.7")); !strings.Contains(got, "loopback") {
			t.Errorf("%s as a channel of a remote list: %q", path, got)
		}
	}
}
