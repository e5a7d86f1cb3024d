package rtspclient

import (
	"cmp"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bluenviron/gortsplib/v4"
	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/description"
	"github.com/bluenviron/gortsplib/v4/pkg/format"
	"github.com/bluenviron/gortsplib/v4/pkg/liberrors"
	"github.com/pion/rtcp"
	"github.com/pion/rtp"

	"weir/proxy/sys/udp"
)

// A realServer is a gortsplib server with one live stream, /cam, of video and audio.
type realServer struct {
	server       *gortsplib.Server
	stream       *gortsplib.ServerStream
	video, audio *description.Media
	addr         string
	user         string        // empty disables authentication; the password is p@ss
	sent         atomic.Uint64 // video frames sent
	interval     time.Duration // between frames; 0 means 4 ms

	mu      sync.Mutex
	methods []base.Method
	reports []*rtcp.ReceiverReport
	open    int // open sessions
}

// newRealServer starts a server that sends one video and one audio packet per interval. Every tenth frame is a
// keyframe. change, if not nil, configures the server before it starts.
func newRealServer(t *testing.T, change func(*realServer)) *realServer {
	t.Helper()
	l := &realServer{
		video: &description.Media{Type: description.MediaTypeVideo,
			Formats: []format.Format{&format.H264{PayloadTyp: 96, PacketizationMode: 1}}},
		audio: &description.Media{Type: description.MediaTypeAudio,
			Formats: []format.Format{&format.G711{MULaw: true, SampleRate: 8000, ChannelCount: 1}}},
	}
	l.server = l.newServer(t)
	l.stream = &gortsplib.ServerStream{
		Server: l.server, Desc: &description.Session{Medias: []*description.Media{l.video, l.audio}},
	}
	if change != nil {
		change(l)
	}
	if err := l.server.Start(); err != nil {
		t.Fatal(err)
	}
	if err := l.stream.Initialize(); err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { l.send(stop) })
	t.Cleanup(func() {
		close(stop)
		wg.Wait()
		l.stream.Close()
		l.server.Close()
	})
	return l
}

// newServer binds the UDP ports first, because gortsplib needs their numbers in advance.
func (l *realServer) newServer(t *testing.T) *gortsplib.Server {
	t.Helper()
	pair, err := udp.Listen(net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	even, odd := pair.RTP, pair.RTCP
	socks := map[string]net.PacketConn{even.LocalAddr().String(): even, odd.LocalAddr().String(): odd}
	return &gortsplib.Server{
		Handler: l, RTSPAddress: "127.0.0.1:0", DisableRTCPSenderReports: true, WriteQueueSize: 4096,
		UDPRTPAddress: even.LocalAddr().String(), UDPRTCPAddress: odd.LocalAddr().String(),
		ListenPacket: func(_, addr string) (net.PacketConn, error) { return socks[addr], nil },
		Listen: func(network, addr string) (net.Listener, error) {
			ln, err := net.Listen(network, addr)
			if err == nil {
				l.addr = ln.Addr().String()
			}
			return ln, err
		},
	}
}

func (l *realServer) send(stop <-chan struct{}) {
	tick := time.NewTicker(cmp.Or(l.interval, 4*time.Millisecond))
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		h := rtp.Header{Version: 2, Marker: true, SequenceNumber: uint16(65500 + n), Timestamp: uint32(n) * 360}
		unit := byte(0x41)
		if n%10 == 0 {
			unit = 0x65
		}
		video := &rtp.Packet{Header: h, Payload: append([]byte{unit}, make([]byte, 500)...)}
		video.PayloadType = 96
		// Both writes fail once a test has closed the server.
		_ = l.stream.WritePacketRTP(l.video, video)
		_ = l.stream.WritePacketRTP(l.audio, &rtp.Packet{Header: h, Payload: make([]byte, 32)})
		l.sent.Add(1)
	}
}

func (l *realServer) url(path string) string { return "rtsp://" + l.addr + path }

// sessions returns the number of open sessions.
func (l *realServer) sessions() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

func (l *realServer) hasReceived(m base.Method) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.methods, m)
}

// lastReport returns the latest receiver report that has a report block, or nil.
func (l *realServer) lastReport() *rtcp.ReceiverReport {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range slices.Backward(l.reports) {
		if len(r.Reports) > 0 {
			return r
		}
	}
	return nil
}

func (l *realServer) OnRequest(_ *gortsplib.ServerConn, req *base.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.methods = append(l.methods, req.Method)
}

func (l *realServer) OnSessionOpen(*gortsplib.ServerHandlerOnSessionOpenCtx) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open++
}

func (l *realServer) OnSessionClose(*gortsplib.ServerHandlerOnSessionCloseCtx) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
}

func (l *realServer) OnDescribe(
	c *gortsplib.ServerHandlerOnDescribeCtx,
) (*base.Response, *gortsplib.ServerStream, error) {
	switch {
	case c.Path != "/cam":
		return &base.Response{StatusCode: base.StatusNotFound}, nil, nil
	case l.user != "" && !c.Conn.VerifyCredentials(c.Request, l.user, "p@ss"):
		return &base.Response{StatusCode: base.StatusUnauthorized}, nil, liberrors.ErrServerAuth{}
	}
	return &base.Response{StatusCode: base.StatusOK}, l.stream, nil
}

func (l *realServer) OnSetup(c *gortsplib.ServerHandlerOnSetupCtx) (*base.Response, *gortsplib.ServerStream, error) {
	if l.user != "" && !c.Conn.VerifyCredentials(c.Request, l.user, "p@ss") {
		return &base.Response{StatusCode: base.StatusUnauthorized}, nil, liberrors.ErrServerAuth{}
	}
	return &base.Response{StatusCode: base.StatusOK}, l.stream, nil
}

func (l *realServer) OnPlay(c *gortsplib.ServerHandlerOnPlayCtx) (*base.Response, error) {
	c.Session.OnPacketRTCPAny(func(_ *description.Media, p rtcp.Packet) {
		if r, ok := p.(*rtcp.ReceiverReport); ok {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.reports = append(l.reports, r)
		}
	})
	return &base.Response{StatusCode: base.StatusOK}, nil
}

func (l *realServer) OnPause(*gortsplib.ServerHandlerOnPauseCtx) (*base.Response, error) {
	return &base.Response{StatusCode: base.StatusOK}, nil
}

var (
	_ gortsplib.ServerHandlerOnRequest      = (*realServer)(nil)
	_ gortsplib.ServerHandlerOnSessionOpen  = (*realServer)(nil)
	_ gortsplib.ServerHandlerOnSessionClose = (*realServer)(nil)
	_ gortsplib.ServerHandlerOnDescribe     = (*realServer)(nil)
	_ gortsplib.ServerHandlerOnSetup        = (*realServer)(nil)
	_ gortsplib.ServerHandlerOnPlay         = (*realServer)(nil)
	_ gortsplib.ServerHandlerOnPause        = (*realServer)(nil)
)
