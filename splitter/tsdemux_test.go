package splitter_test

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/splitter/internal/format/mpegts/tsrtp"
)

// startTSOrigin runs an origin that loops 8 s of MPEG-TS over RTP, and returns its URL and those bytes.
func startTSOrigin(t testing.TB) (url string, stream []byte) {
	t.Helper()
	stream, err := os.ReadFile("../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	const piece = 7 * 188
	at, seq := 0, uint16(0)
	l := &scriptedOrigin{sdp: "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\nm=video 0 RTP/AVP 33\r\n" +
		"a=control:0\r\n",
		play: func(c net.Conn) {
			writeAt25Hz(func(uint16) (b []byte) {
				for range 1 + len(stream)/piece/200 {
					b = append(b, interleavedRTP(0, 33, seq, stream[at:min(at+piece, len(stream))])...)
					if at += piece; at >= len(stream) {
						at = 0
					}
					seq++
				}
				return b
			})(c)
		}}
	return l.start(t).url, stream
}

// An MPEG-TS feed passes unchanged to TS viewers. It is demuxed only while there are MP4 or HLS viewers.
func TestTSFeedIsDemuxedOnDemand(t *testing.T) {
	t.Parallel()
	url, stream := startTSOrigin(t)
	o := edgeOptions()
	o.Linger = time.Millisecond
	e := newUnstartedEdge(t, o, proxy.Env{
		Next: &fileMode{}, Upstream: newBalancer(t, url), Gate: proxy.Open, Peers: proxy.Alone,
	})
	e.SetFileTimeout(proxytest.Timeout)
	proxytest.Background(t, e.Splitter.Run)
	f, _ := edgetest.Front(t, front.Options{HTTP: "127.0.0.1:0"}, e.Splitter, proxy.Open)
	at := "http://" + f.HTTPAddr().String() + "/tv"

	_, b := readStream(t, at+".ts", 40*188)
	for p := range slices.Chunk(b, 188) {
		if len(p) == 188 && tsrtp.IsDiscontinuous(p) { // where the origin loops
			p[5] &^= 0x80
		}
	}
	if twice := append(bytes.Clone(stream), stream...); !bytes.Contains(twice, b) {
		t.Error("the TS output differs from the input")
	}
	if e.IsDemuxing("/tv") {
		t.Error("the feed is demuxed for a TS viewer")
	}
	res := get(t, at+"/live.mp4")
	if got := res.Header.Get("Content-Type"); res.StatusCode != http.StatusOK ||
		!strings.HasPrefix(got, `video/mp4; codecs="avc1.`) || !strings.Contains(got, "mp4a.40.2") {
		t.Fatalf("live.mp4: %s, %s", res.Status, got)
	}
	mp4 := make([]byte, 100_000)
	_, err := io.ReadFull(res.Body, mp4)
	proxytest.Must(t, err)
	if n := bytes.Count(mp4, []byte("moof")); n < 10 {
		t.Errorf("%d fragments in %d bytes", n, len(mp4))
	}
	if res := get(t, at+"/snapshot.mp4"); res.StatusCode != http.StatusOK {
		t.Errorf("snapshot.mp4: %s", res.Status)
	}
	res.Body.Close()
	proxytest.WaitFor(t, "the demuxer stops", func() bool { return !e.IsDemuxing("/tv") })
	if res := get(t, at+"/index.m3u8"); res.StatusCode != http.StatusOK || !e.IsDemuxing("/tv") {
		t.Errorf("index.m3u8: %s, want 200 and a restarted demuxer", res.Status)
	}
}
