package rtsp

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/vod"
	"weir/splitter/splittertest"
)

// A vodFixture is a server with a one-minute VOD asset at /film, and that asset's HTTP origin. It needs synctest.
type vodFixture struct {
	*Server
	streams      *proxytest.Upstream // the upstream for live streams
	mu           sync.Mutex
	reads        map[string]int // requests for the asset, by Range
	etag         string
	isOriginDown bool   // the HTTP origin responds with 503
	endLastConn  func() // cancels the newest connection's context
}

// ServeHTTP serves the asset's file, in place of the next mode.
func (c *vodFixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	c.reads[r.Header.Get("Range")]++
	away, etag := c.isOriginDown, c.etag
	c.mu.Unlock()
	if away {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Etag", etag)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(oneMinuteMP4))
}

// locked calls f with c.mu held.
func (c *vodFixture) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

var oneMinuteMP4 = splittertest.FragmentedMP4(60)

func newVODFixture(t *testing.T, mode string, channels ...string) *vodFixture {
	t.Helper()
	return newVODFixtureWith(t, vod.Options{
		Mounts: []string{"/film=http://origin/film.mp4" + mode}, Channels: channels,
	})
}

func newVODFixtureWith(t *testing.T, o vod.Options) *vodFixture {
	t.Helper()
	streams := &proxytest.Upstream{}
	library, err := vod.New(o, streams, proxytest.Logger(t))
	proxytest.Must(t, err)
	c := &vodFixture{
		Server: startTestServer(t, testOptions{VOD: library}), streams: streams, reads: map[string]int{}, etag: `"one"`,
	}
	library.ReadThrough(c)
	return c
}

// connect returns a client for path that has sent only OPTIONS.
func (c *vodFixture) connect(t *testing.T, path, agent string) *proxytest.Player {
	t.Helper()
	return c.connectAs(t, &proxy.Viewer{Path: path, UserAgent: agent})
}

func (c *vodFixture) connectAs(t *testing.T, v *proxy.Viewer) *proxytest.Player {
	t.Helper()
	near, far := net.Pipe()
	path := v.Path
	options := wire.Request{Method: "OPTIONS", URL: "rtsp://edge" + path}
	options.Header.Add("CSeq", "1")
	first, err := wire.NewReader(bufio.NewReader(bytes.NewReader(options.Append(nil)))).Next()
	proxytest.Must(t, err)
	c.endLastConn = proxytest.Go(t, func(ctx context.Context) {
		c.ServeRTSP(ctx, proxy.NewRTSPConn(pipeConn{far}, first.(*wire.Request), v, nil, nil))
	})
	p := proxytest.NewPlayer(t, near, options.URL)
	near.SetDeadline(time.Time{}) //nolint:errcheck // cannot fail on an open pipe
	t.Cleanup(func() { near.Close(); synctest.Wait() })
	p.Request(200, "OPTIONS", "")
	return p
}

// newPlayer returns a client that has set up both tracks of the asset.
func (c *vodFixture) newPlayer(t *testing.T, agent string) *vodPlayer {
	t.Helper()
	p := &vodPlayer{Player: c.connect(t, "/film", agent), t: t}
	if text := string(p.Request(200, "DESCRIBE", "").Body); !strings.Contains(text, "a=range:npt=0-60.000\r\n") {
		t.Errorf("the SDP lacks the duration:\n%s", text)
	}
	for i := range 2 {
		p.SaveSession(p.Request(200, "SETUP", fmt.Sprintf("/trackID=%d", i), "Transport",
			fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*i, 2*i+1)))
	}
	return p
}

// A vodPlayer is an RTSP client that checks each packet against the last PLAY response.
type vodPlayer struct {
	*proxytest.Player
	t          *testing.T
	rangeStart float64   // start of the last PLAY's Range, in seconds
	rtpTime    [2]uint32 // from RTP-Info, by track
	seq        [2]uint16 // the next expected sequence numbers
	last       [2]uint32 // the newest timestamps
	position   float64   // of the newest video frame, in seconds
	byes       int
	isNearVOD  bool
}

// play sends PLAY with a Range, unless that is empty, and records the response. It checks that sequence numbers and
// timestamps continue.
func (p *vodPlayer) play(npt string) {
	p.t.Helper()
	var header []string
	if npt != "" {
		header = []string{"Range", npt}
	}
	res := p.Request(200, "PLAY", "", header...)
	for len(p.Frames) > 0 { // frames that preceded the response
		p.check(p.Frame())
	}
	if _, err := fmt.Sscanf(res.Header.Get("Range"), "npt=%g-60", &p.rangeStart); err != nil {
		p.t.Fatalf("Range: %s (%v)", res.Header.Get("Range"), err)
	}
	for i, info := range strings.Split(res.Header.Get("RTP-Info"), ",") {
		var seq uint16
		var timestamp uint32
		if _, err := fmt.Sscanf(info, fmt.Sprintf("url=rtsp://edge/film/trackID=%d;seq=%%d;rtptime=%%d", i), &seq,
			&timestamp); err != nil {
			p.t.Fatalf("RTP-Info: %s (%v)", info, err)
		}
		if again := p.last[i] != 0; again && (seq != p.seq[i] || int32(timestamp-p.last[i]) < 0) {
			p.t.Errorf("track %d continues with sequence number %d and timestamp %d, after %d and %d", i, seq,
				timestamp, p.seq[i]-1, p.last[i])
		}
		p.seq[i], p.rtpTime[i] = seq, timestamp
	}
}

// check verifies a packet's sequence number, and that its timestamp maps to the frame's true position by the last PLAY
// response. It also counts BYEs.
func (p *vodPlayer) check(channel byte, pkt []byte) {
	p.t.Helper()
	if channel%2 == 1 {
		if bytes.Contains(pkt, []byte{0x81, 203, 0, 1}) {
			p.byes++
		}
		return
	}
	i, ts := channel/2, rtp.Timestamp(pkt)
	if rtp.Seq(pkt) != p.seq[i] {
		p.t.Fatalf("track %d: sequence number %d, want %d", i, rtp.Seq(pkt), p.seq[i])
	}
	p.seq[i]++
	if int32(ts-p.last[i]) > 0 || p.last[i] == 0 {
		p.last[i] = ts
	}
	n, begins := splittertest.FrameNumber(rtp.Payload(pkt))
	if !begins {
		return
	}
	rate, each := 90000.0, float64(splittertest.VideoFrameRate)
	is := float64(n) / each
	if i == 1 {
		rate, each = 48000, splittertest.AudioFrameRate
		is = float64(n)/each - 0.04 // the first video frame has a composition offset
	}
	after := float64(int32(ts-p.rtpTime[i])) / rate
	presented := p.rangeStart + after
	// a channel's GOP cache, with compressed timestamps
	if p.isNearVOD && i == 0 && after < 0.01 && is <= presented && is > presented-1 {
		return
	}
	if math.Abs(presented-is) > 0.0001 {
		p.t.Fatalf("track %d: the frame of %.4f s is presented at %.4f s", i, is, presented)
	}
	if i == 0 {
		p.position = is
	}
}

// watch reads and checks packets for d.
func (p *vodPlayer) watch(d time.Duration) {
	p.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		p.check(p.Frame())
	}
}

// newRecordingFixture returns an edge whose /film is a recording that it pulls from origin over RTSP.
func newRecordingFixture(t *testing.T, mode string) (edge, origin *vodFixture) {
	t.Helper()
	origin = newVODFixture(t, "")
	edge = &vodFixture{streams: &proxytest.Upstream{DialFunc: origin.dialer(t)}}
	library, err := vod.New(vod.Options{Mounts: []string{"/film=rtsp:///film" + mode}}, edge.streams,
		proxytest.Logger(t))
	proxytest.Must(t, err)
	edge.Server = startTestServer(t, testOptions{VOD: library})
	return edge, origin
}

// dialer returns a DialFunc that connects to the fixture's server over pipes.
func (c *vodFixture) dialer(t *testing.T) func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
	return func(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		near, far := net.Pipe()
		first := &wire.Request{Method: "OPTIONS", URL: "rtsp://origin" + w.Path}
		proxytest.Go(t, func(ctx context.Context) {
			c.ServeRTSP(ctx, proxy.NewRTSPConn(pipeConn{far}, first, &proxy.Viewer{Path: w.Path}, nil, nil))
		})
		return &proxy.Link{
			Conn: near, URL: &url.URL{Scheme: "rtsp", Host: "origin", Path: w.Path}, Origin: "one",
			Fail: func(error) {},
		}, nil
	}
}

// viewerCount returns the number of sessions of the fixture's server.
func (c *vodFixture) viewerCount() int { return c.cfg.Feeds.Status().Viewers }
