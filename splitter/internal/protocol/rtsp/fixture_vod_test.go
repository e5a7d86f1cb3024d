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
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/wire"
	"weir/splitter/internal/vod"
	"weir/splitter/internal/vod/vodtest"
)

// A cinema is a splitter with a film at /film, in made-up time.
type vodFixture struct {
	*Server
	streams      *proxytest.Upstream // of other origins
	mu           sync.Mutex
	reads        map[string]int // of the film, by range
	etag         string
	isOriginDown bool   // its origin does not answer
	endLastConn  func() // of the last player's time
}

// ServeHTTP is what the ladder has of the film.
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

// changes has the film's origin answer in another way.
func (c *vodFixture) locked(how func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	how()
}

var oneMinuteMP4 = vodtest.FragmentedMP4(60)

func newVODFixture(t *testing.T, mode string, channels ...string) *vodFixture {
	t.Helper()
	return newVODFixtureWith(t, vod.Options{Titles: []string{"/film=http://origin/film.mp4" + mode}, Channels: channels})
}

func newVODFixtureWith(t *testing.T, o vod.Options) *vodFixture {
	t.Helper()
	streams := &proxytest.Upstream{}
	library, err := vod.New(o, streams, proxytest.Logger(t))
	proxytest.Must(t, err)
	c := &vodFixture{Server: startTestServer(t, testOptions{VOD: library}), streams: streams, reads: map[string]int{}, etag: `"one"`}
	library.ReadThrough(c)
	return c
}

// connect has a player ask for a path.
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
	near.SetDeadline(time.Time{}) //nolint:errcheck // it is a pipe
	t.Cleanup(func() { near.Close(); synctest.Wait() })
	p.Request(200, "OPTIONS", "")
	return p
}

// enter connects a player of the film, who sets up both tracks.
func (c *vodFixture) newPlayer(t *testing.T, agent string) *vodPlayer {
	t.Helper()
	p := &vodPlayer{Player: c.connect(t, "/film", agent), t: t}
	if text := string(p.Request(200, "DESCRIBE", "").Body); !strings.Contains(text, "a=range:npt=0-60.000\r\n") {
		t.Errorf("the length is not in\n%s", text)
	}
	for i := range 2 {
		p.SaveSession(p.Request(200, "SETUP", fmt.Sprintf("/trackID=%d", i), "Transport", fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*i, 2*i+1)))
	}
	return p
}

// A filmPlayer is a player of the film who knows what it has.
type vodPlayer struct {
	*proxytest.Player
	t          *testing.T
	rangeStart float64   // where the last PLAY begins, s
	rtpTime    [2]uint32 // the time stamps of that, by track
	seq        [2]uint16 // what comes next
	last       [2]uint32 // the newest time stamp
	position   float64   // the newest picture, s
	byes       int
	isNearVOD  bool
}

// play asks for a place, "" for none, and notes what is said of it. Numbers go on.
func (p *vodPlayer) play(npt string) {
	p.t.Helper()
	var header []string
	if npt != "" {
		header = []string{"Range", npt}
	}
	res := p.Request(200, "PLAY", "", header...)
	for len(p.Frames) > 0 { // what came before the answer
		p.check(p.Frame())
	}
	if _, err := fmt.Sscanf(res.Header.Get("Range"), "npt=%g-60", &p.rangeStart); err != nil {
		p.t.Fatalf("Range: %s (%v)", res.Header.Get("Range"), err)
	}
	for i, info := range strings.Split(res.Header.Get("RTP-Info"), ",") {
		var seq uint16
		var timestamp uint32
		if _, err := fmt.Sscanf(info, fmt.Sprintf("url=rtsp://edge/film/trackID=%d;seq=%%d;rtptime=%%d", i), &seq, &timestamp); err != nil {
			p.t.Fatalf("RTP-Info: %s (%v)", info, err)
		}
		if again := p.last[i] != 0; again && (seq != p.seq[i] || int32(timestamp-p.last[i]) < 0) {
			p.t.Errorf("track %d goes on with number %d and time stamp %d, after %d and %d", i, seq, timestamp, p.seq[i]-1, p.last[i])
		}
		p.seq[i], p.rtpTime[i] = seq, timestamp
	}
}

// take checks what comes: each picture and sound is shown when it has to be, by what PLAY was answered.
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
		p.t.Fatalf("track %d: number %d, want %d", i, rtp.Seq(pkt), p.seq[i])
	}
	p.seq[i]++
	if int32(ts-p.last[i]) > 0 || p.last[i] == 0 {
		p.last[i] = ts
	}
	n, begins := vodtest.FrameNumber(rtp.Payload(pkt))
	if !begins {
		return
	}
	rate, each := 90000.0, float64(vodtest.VideoFrameRate)
	is := float64(n) / each
	if i == 1 {
		rate, each = 48000, vodtest.AudioFrameRate
		is = float64(n)/each - 0.04 // the first picture is shown later than it is decoded
	}
	after := float64(int32(ts-p.rtpTime[i])) / rate
	presented := p.rangeStart + after
	if p.isNearVOD && i == 0 && after < 0.01 && is <= presented && is > presented-1 { // the last key frame of a channel, and what followed
		return
	}
	if math.Abs(presented-is) > 0.0001 {
		p.t.Fatalf("track %d: what belongs to %.4f s is shown at %.4f s", i, is, presented)
	}
	if i == 0 {
		p.position = is
	}
}

// watch takes what comes for a while, and for nothing else.
func (p *vodPlayer) watch(d time.Duration) {
	p.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		p.check(p.Frame())
	}
}

// openRecording opens a splitter with a film that another one plays to it over RTSP. It returns how often that was dialled.
func newRecordingFixture(t *testing.T, mode string) (edge, origin *vodFixture) {
	t.Helper()
	origin = newVODFixture(t, "")
	edge = &vodFixture{streams: &proxytest.Upstream{DialFunc: origin.dialer(t)}}
	library, err := vod.New(vod.Options{Titles: []string{"/film=rtsp:///film" + mode}}, edge.streams, proxytest.Logger(t))
	proxytest.Must(t, err)
	edge.Server = startTestServer(t, testOptions{VOD: library})
	return edge, origin
}

// plays is the way to what a cinema plays over RTSP.
func (c *vodFixture) dialer(t *testing.T) func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
	return func(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		near, far := net.Pipe()
		first := &wire.Request{Method: "OPTIONS", URL: "rtsp://origin" + w.Path}
		proxytest.Go(t, func(ctx context.Context) {
			c.ServeRTSP(ctx, proxy.NewRTSPConn(pipeConn{far}, first, &proxy.Viewer{Path: w.Path}, nil, nil))
		})
		return &proxy.Link{Conn: near, URL: &url.URL{Scheme: "rtsp", Host: "origin", Path: w.Path}, Origin: "one", Fail: func(error) {}}, nil
	}
}

// playing is how many viewers a cinema has, each of which is a session.
func (c *vodFixture) viewerCount() int { return c.cfg.Feeds.Status().Viewers }
