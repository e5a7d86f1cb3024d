package hlssource

import (
	"bytes"
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/format/muxtest"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A handlerTransport calls a handler without a network, for use under synctest.
type handlerTransport struct{ http.Handler }

// RoundTrip implements http.RoundTripper.
func (h handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, req)
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	res := w.Result()
	res.Request = req
	return res, nil
}

// A tsSink records the numbers of TS packets, and cancels the source when it has limit of them.
type tsSink struct {
	livetest.TSSink
	got    []int
	last   time.Time
	maxGap time.Duration // the longest time between packets
	limit  int
	cancel context.CancelFunc
}

func (c *tsSink) Packet(_ int, pkt []byte, now time.Time) {
	if !c.last.IsZero() {
		c.maxGap = max(c.maxGap, now.Sub(c.last))
	}
	c.last = now
	if c.got = append(c.got, livetest.TSNumbers(pkt[rtp.HeaderLen:])...); len(c.got) >= c.limit {
		c.cancel()
	}
}

func (*tsSink) Lost(int) {}

// A playlistServer serves a live playlist at /list, whose two-second segments are named by their sequence numbers.
type playlistServer struct {
	start    time.Time
	hasLimit bool // see proxy.Link.HasLimit
	failback time.Duration
	history  live.SegmentHistory
	http.ServeMux
}

// newest returns the sequence number of the segment at the live edge.
func (s *playlistServer) newest() int { return 3 + int(time.Since(s.start)/(2*time.Second)) }

func (s *playlistServer) writePlaylist(w http.ResponseWriter, newest int, before string) {
	fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n%s", newest-3, before)
	for i := newest - 3; i <= newest; i++ {
		fmt.Fprintf(w, "#EXTINF:2,\n/%d\n", i)
	}
}

func (s *playlistServer) serveSegment(w http.ResponseWriter, r *http.Request) {
	n := 0
	if _, err := fmt.Sscanf(r.URL.Path, "/%d", &n); err != nil {
		http.NotFound(w, r)
		return
	}
	w.Write(tsSegment(n)) //nolint:errcheck // in memory
}

// open opens /list as a source, whose requests end with ctx.
func (s *playlistServer) open(t *testing.T, ctx context.Context, end context.CancelFunc) live.Source {
	t.Helper()
	w := fetch.NewSourceHTTPClient(&proxy.Link{URL: &url.URL{Scheme: "http", Host: "tv.example", Path: "/list"}}, nil)
	w.HTTP.Transport, w.Link.HasLimit = handlerTransport{s}, s.hasLimit
	w.History, w.FailbackDelay = &s.history, cmp.Or(s.failback, time.Second)
	res, err := w.Get(ctx, w.Link.URL, nil)
	proxytest.Must(t, err)
	source, err := openPlaylist(ctx, newPlaylistFollower(w), end, res, res.Body)
	proxytest.Must(t, err)
	return source
}

// tsSegment returns segment n, which has a numbered TS packet with a PCR every 100 ms.
func tsSegment(n int) (ts []byte) {
	for i := 2000 * n; i < 2000*n+2000; i += 100 {
		ts = append(ts, livetest.TSPackets(i, 1)...)
		ts[len(ts)-tsrtp.PacketSize+7] = byte(i * 90 >> 17)
	}
	return ts
}

// An fmp4Clip is the test clip as fragmented MP4, in segments that start with keyframes.
type fmp4Clip struct {
	init     *mp4.InitSegment
	segments [][][]byte // each a list of fragments
}

func newFMP4Clip(t testing.TB) (s fmp4Clip) {
	t.Helper()
	file := livetest.Clip(t)
	r := &cliptest.DemuxSink{}
	proxytest.Must(t, mpegts.NewDemuxer(r).Demux(file))
	p, err := muxtest.NewMP4(&r.Clip, r.Media)
	proxytest.Must(t, err)
	begin := p.Newest()
	for p.Work(1000) {
	}
	p.Close()
	for f := begin.Next(t.Context()); f != nil; f = f.Next(t.Context()) {
		if s.init = f.Head; f.Key {
			s.segments = append(s.segments, nil)
		}
		last := &s.segments[len(s.segments)-1]
		*last = append(*last, f.Bytes)
	}
	return s
}

var aesKey, testIV = []byte("sixteen letters!"), append(make([]byte, 15), 7)

// encryptSegment encrypts with AES-128-CBC and PKCS #7 padding (RFC 8216 §4.3.2.4).
func encryptSegment(b, key, iv []byte) []byte {
	n := aes.BlockSize - len(b)%aes.BlockSize
	b = slices.Concat(b, bytes.Repeat([]byte{byte(n)}, n))
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err)
	}
	cipher.NewCBCEncrypter(block, iv).CryptBlocks(b, b)
	return b
}

// openURL opens the playlist at a URL. The connection is closed when ctx is done.
func openURL(t *testing.T, ctx context.Context, from string) (live.Source, error) {
	t.Helper()
	return fetch.Open(ctx, fetch.NewSourceHTTPClient(livetest.Dial(t, ctx, from), nil), []fetch.StreamFormat{Format})
}

func readTS(t *testing.T, from string, packets int) ([]int, error) {
	s, err := openURL(t, t.Context(), from)
	proxytest.Must(t, err)
	return livetest.ReadTS(t.Context(), s, packets)
}
