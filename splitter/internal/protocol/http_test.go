package protocol

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// openURL opens a source over HTTP. The connection is closed when ctx is done.
func openURL(t *testing.T, ctx context.Context, from string) (live.Source, error) {
	t.Helper()
	return Open(ctx, livetest.Dial(t, ctx, from), live.OpenSourceOptions{})
}

// readTSFrom reads the given number of TS packets from a source with credentials, and returns their numbers.
func readTSFrom(t *testing.T, server *httptest.Server, path string, want int) (got []int, err error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	link := livetest.Dial(t, ctx, server.URL+path)
	link.URL.User, link.Header = url.UserPassword("tv", "secret"), http.Header{"X-Key": {"open"}}
	s, err := Open(ctx, link, live.OpenSourceOptions{})
	if err != nil {
		return nil, err
	}
	return livetest.ReadTS(ctx, s, want)
}

// An HTTP source is recognized by its content, whatever its name and Content-Type. Redirects are followed.
func TestHTTPSourceDetection(t *testing.T) {
	var lists atomic.Int64
	var ending atomic.Bool
	mux := http.NewServeMux()
	mux.HandleFunc("/continuous", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Key") != "open" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		w.Write(livetest.TSPackets(0, 21)[:2000])            //nolint:errcheck // the client may have left
		w.(http.Flusher).Flush()                             // in the middle of a packet
		w.Write(append(livetest.TSPackets(0, 21)[2000:], 0)) //nolint:errcheck // the client may have left
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	mux.Handle("/redirect", http.RedirectHandler("/continuous", http.StatusFound))
	mux.HandleFunc("/master.m3u8", func(w http.ResponseWriter, _ *http.Request) {
		//nolint:errcheck // the client may have left
		io.WriteString(w, "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlow.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=2\n"+
			"live/list.m3u8\n")
	})
	mux.HandleFunc("/live/list.m3u8", func(w http.ResponseWriter, _ *http.Request) {
		first := lists.Add(1) - 1
		switch first {
		case 1:
			return // empty, as while it is being written
		case 2:
			w.WriteHeader(http.StatusBadGateway) // a transient error
			return
		}
		fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
		for i := range 4 {
			fmt.Fprintf(w, "#EXTINF:0.4,\n%d.ts\n", int(first)+i)
		}
	})
	mux.HandleFunc("/live/{segment}", func(w http.ResponseWriter, r *http.Request) {
		n := 0
		fmt.Sscan(r.PathValue("segment"), &n) //nolint:errcheck // segment 0 by default
		w.Write(livetest.TSPackets(10*n, 10)) //nolint:errcheck // the client may have left
		if r.Header.Get("Range") == "" {
			return
		}
		for err := error(nil); err == nil; n++ { // ignore Range, and send a file without an end
			_, err = w.Write(livetest.TSPackets(10*n+10, 10))
		}
	})
	mux.HandleFunc("/ended.m3u8", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\nlive/1.ts\n#EXT-X-ENDLIST\n") //nolint:errcheck
	})
	mux.HandleFunc("/ending.m3u8", func(w http.ResponseWriter, _ *http.Request) {
		//nolint:errcheck // the client may have left
		io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:0.4\n#EXT-X-GAP\n#EXTINF:4,\nnone\n#EXTINF:4,\nlive/1.ts\n")
		if ending.Swap(true) {
			//nolint:errcheck // the client may have left
			io.WriteString(w, "#EXTINF:4,\n#EXT-X-BYTERANGE:1880@1880\nlive/1.ts\n#EXT-X-GAP\n#EXTINF:4,\nnone\n"+
				"#EXTINF:4,\nlive/3.ts\n#EXT-X-ENDLIST\n")
		}
	})
	mux.HandleFunc("/file.ts", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "3948")
		w.Write(livetest.TSPackets(0, 21)) //nolint:errcheck // the client may have left
	})
	mux.HandleFunc("/page", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w,
			"<html>")
	}) //nolint:errcheck // the client may have left
	server := httptest.NewServer(mux)
	defer server.Close()

	f := func(path string, first, n int) {
		t.Helper()
		if got, err := readTSFrom(t, server, path, n); err != nil || !slices.Equal(got, livetest.Sequence(first, n)) {
			t.Errorf("%s: %v, %v", path, got, err)
		}
	}
	f("/continuous", 0, 21)
	f("/redirect", 0, 21)
	f("/master.m3u8", 0, 60) // the first playlist is shorter than three target durations
	bad := func(path, want string, reason proxy.Reason) {
		t.Helper()
		_, err := readTSFrom(t, server, path, 1)
		if r := (*proxy.Refusal)(nil); !errors.As(err, &r) || r.Reason != reason ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s with %q", path, err, reason, want)
		}
	}
	bad("/none", "404", proxy.NotFound)
	bad("/page", `the response starts with "<html>"`, proxy.OriginBad)
	bad("/ended.m3u8", "is VOD", proxy.OriginBad)
	bad("/file.ts", "a file of 3948 bytes", proxy.OriginBad)
	if got, err := readTSFrom(t, server, "/ending.m3u8", 1000); err == nil ||
		!slices.Equal(got, livetest.Sequence(10, 30)) {
		t.Errorf("a playlist that ends: %v, %v; want all its packets and an error", got, err)
	}
}

// Credentials and configured headers go only to the source's own host, not to one that a redirect or a list names.
func TestCredentialsStayWithTheirOrigin(t *testing.T) {
	requests := make(chan *http.Request, 10)
	stream := func(w http.ResponseWriter, r *http.Request) {
		requests <- r
		w.Write(livetest.TSPackets(0, 21)) //nolint:errcheck // the client may have left
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}
	other := httptest.NewServer(http.HandlerFunc(stream))
	defer other.Close()
	elsewhere := strings.Replace(other.URL, "127.0.0.1", "localhost", 1) + "/one"
	mux := http.NewServeMux()
	mux.HandleFunc("/one", stream)
	mux.Handle("/redirect", http.RedirectHandler(elsewhere, http.StatusFound))
	mux.HandleFunc("/list.m3u", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w,
			elsewhere+"\n")
	}) //nolint:errcheck // the client may have left
	mux.HandleFunc("/damaged", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "http://tv:s3cret@tv.example:port/one")
		w.WriteHeader(http.StatusFound)
	})
	mux.HandleFunc("/back", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "http://"+r.Host+"/one", http.StatusFound)
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	f := func(path string, trusted bool) {
		t.Helper()
		if _, err := readTSFrom(t, server, path, 21); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		r := <-requests
		if _, password, _ := r.BasicAuth(); (password == "secret") != trusted ||
			(r.Header.Get("X-Key") == "open") != trusted {
			t.Errorf("%s: %s received the headers %v", path, r.Host, r.Header)
		}
		if !trusted && strings.Contains(r.Referer(), "secret") {
			t.Errorf("%s: %s received a Referer with credentials: %s", path, r.Host, r.Referer())
		}
	}
	if _, err := readTSFrom(t, server, "/damaged", 1); err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("redirect to an invalid URL: %v, want an error without the password", err)
	}
	f("/one", true)
	f("/back", true)
	f("/redirect?user=tv&password=secret", false)
	f("/list.m3u", false)
}

// A plain HTTP server stays silent in a TLS handshake, because it waits for the end of a request. The resulting error
// mentions TLS.
func TestHandshakeTimeoutMentionsTLS(t *testing.T) {
	addr, conns := proxytest.Listen(t, "127.0.0.1")
	conn, err := net.Dial("tcp", addr)
	proxytest.Must(t, err)
	defer conn.Close()
	server := <-conns
	defer server.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		server.Read(make([]byte, 1)) //nolint:errcheck // wait for the ClientHello
	}()
	_, err = Open(ctx, &proxy.Link{Conn: conn, URL: &url.URL{Scheme: "https", Host: addr, Path: "/one"}},
		live.OpenSourceOptions{})
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "TLS") {
		t.Errorf("%v, want an error that mentions TLS", err)
	}
}
