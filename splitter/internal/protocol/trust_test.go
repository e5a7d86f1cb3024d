package protocol

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// A remoteConn is a local connection that reports a remote address.
type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(203, 0, 113, 1), Port: 80} }

// A remote origin cannot make the edge connect to loopback through a redirect, an M3U list or an HLS playlist.
func TestRemoteOriginCannotReachLoopback(t *testing.T) {
	other, dialed := proxytest.Listen(t, "127.0.0.1")
	mux := http.NewServeMux()
	mux.Handle("/redirect", http.RedirectHandler("http://"+other+"/", http.StatusFound))
	serve := func(path, text string) {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			w.Write([]byte(text)) //nolint:errcheck // the client may have left
		})
	}
	serve("/list.m3u", "http://"+other+"/\n")
	serve("/live.m3u8", "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\nhttp://"+other+"/\n")
	server := httptest.NewServer(mux)
	defer server.Close()
	for _, path := range []string{"/redirect", "/list.m3u", "/live.m3u8"} {
		ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
		defer cancel()
		u, err := url.Parse(server.URL + path)
		proxytest.Must(t, err)
		conn, err := net.Dial("tcp", u.Host)
		proxytest.Must(t, err)
		defer conn.Close()
		_, err = Open(ctx, &proxy.Link{Conn: remoteConn{conn}, URL: u}, live.OpenSourceOptions{})
		if err == nil || proxy.Refused(err).Reason != proxy.OriginBad ||
			!strings.Contains(err.Error(), "allowed only for a local origin") {
			t.Errorf("%s: %v", path, err)
		}
	}
	select {
	case <-dialed:
		t.Error("the edge connected to a loopback address")
	default:
	}
}
