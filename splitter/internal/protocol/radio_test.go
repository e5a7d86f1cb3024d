package protocol

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// Radio streams are found through M3U and PLS files and redirects, including SHOUTcast's "ICY 200 OK". Loops, files and
// unsupported codecs are refused.
func TestRadioSourceDetection(t *testing.T) {
	frame := "\xff\xfb\x90\xc4" + strings.Repeat("\x00", 413)
	respond := func(media, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", media)
			io.WriteString(w, strings.ReplaceAll(text, "HOST", r.Host)) //nolint:errcheck // the client may have left
			if strings.HasPrefix(text, "Ogg") {
				w.(http.Flusher).Flush()
			}
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/one.m3u", respond("audio/x-mpegurl",
		"\ufeff#EXTM3U\r\n#EXTINF:-1,Radio One\r\nhttp://HOST/redirect\r\nhttp://HOST/second\r\n"))
	mux.Handle("/one.pls", respond("text/plain", "[playlist]\nTitle1=Radio One\nFile1=http://HOST/one\nLength1=-1\n"))
	mux.Handle("/bare.m3u", respond("audio/mpegurl", "http://HOST/one"))
	mux.Handle("/redirect", http.RedirectHandler("/one", http.StatusFound))
	mux.HandleFunc("/one", func(w http.ResponseWriter, _ *http.Request) {
		c, _, err := w.(http.Hijacker).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		io.WriteString(c, "ICY 200 OK\r\nicy-name:Radio One\r\nicy-br:128\r\n\r\n"+strings.Repeat(frame,
			5)) //nolint:errcheck // the client may have left
	})
	mux.Handle("/loop.m3u", respond("audio/x-mpegurl", "http://HOST/loop.m3u"))
	mux.Handle("/song.mp3", respond("audio/mpeg", frame+frame))
	mux.Handle("/vorbis", respond("application/ogg",
		"OggS\x00\x02"+strings.Repeat("\x00", 20)+"\x01\x1e\x01vorbis"+strings.Repeat("\x00", 23)))
	server := httptest.NewServer(mux)
	defer server.Close()

	open := func(path string) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
		defer cancel()
		u, _ := url.Parse(server.URL + path)
		conn, err := net.Dial("tcp", u.Host)
		proxytest.Must(t, err)
		defer conn.Close()
		s, err := Open(ctx, &proxy.Link{Conn: conn, URL: u}, live.OpenSourceOptions{})
		if err != nil {
			return "", err
		}
		defer s.Close()
		return s.Description().Name(), nil
	}
	for _, path := range []string{"/one.m3u", "/one.pls", "/bare.m3u", "/redirect", "/one"} {
		if name, err := open(path); err != nil || name != "Radio One" {
			t.Errorf("%s: %q, %v", path, name, err)
		}
	}
	bad := func(path, want string) {
		t.Helper()
		if _, err := open(path); err == nil || proxy.Refused(err).Reason != proxy.OriginBad ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	bad("/loop.m3u", "too many nested station lists")
	bad("/song.mp3", "a file of 834 bytes")
	bad("/vorbis", "vorbis")
}

// A firstPacketSink sends the arrival time of the first packet.
type firstPacketSink chan time.Time

func (f firstPacketSink) Packet(_ int, _ []byte, now time.Time) {
	select {
	case f <- now:
	default:
	}
}
func (firstPacketSink) Report(int, uint64, uint32) {}
func (firstPacketSink) Lost(int)                   {}
func (firstPacketSink) Title(string)               {}

// A radio source delivers audio after its second frame, even at a low bit rate. It waits for no buffer to fill.
func TestRadioStartLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frameDuration = 26 * time.Millisecond
		frame := "\xff\xfb\x10\xc4" + strings.Repeat("\x00", 100) // 32 kbit/s
		near, far := net.Pipe()
		over := make(chan struct{})
		go func() {
			defer close(over)
			if _, err := http.ReadRequest(bufio.NewReader(far)); err != nil {
				t.Error(err)
			}
			_, err := io.WriteString(far, "HTTP/1.0 200 OK\r\nContent-Type: audio/mpeg\r\n\r\n")
			for err == nil {
				time.Sleep(frameDuration)
				_, err = io.WriteString(far, frame)
			}
		}()
		began := time.Now()
		s, err := Open(t.Context(), &proxy.Link{Conn: near,
			URL: &url.URL{Scheme: "http", Host: "radio.example", Path: "/one"}}, live.OpenSourceOptions{})
		proxytest.Must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		sink, done := make(firstPacketSink, 1), make(chan error, 1)
		go func() { done <- s.Run(ctx, sink) }()
		if after := (<-sink).Sub(began); after > 3*frameDuration {
			t.Errorf("the first packet arrived after %v", after)
		}
		cancel()
		<-done
		s.Close()
		near.Close()
		<-over
	})
}
