//go:build e2e

package pull

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/protocol/rtsp"
)

// However long a viewer watches, only the newest media stays in memory.
func TestMemoryOfWatchedFeedIsBounded(t *testing.T) {
	t.Parallel()
	o := newFakeOrigin()
	o.sdp, o.sendsNothing = sdpHead+sdpH264, true
	t.Cleanup(o.close)
	n := newNode(t, testOptions{Timeout: proxytest.Timeout}, o.upstream())
	n.JoinGrace = proxytest.Timeout

	viewer := watchTCP(t, n.newRTSPServer(t))
	f := n.open(t, "/cam")
	media := livetest.NewRetainedMemoryProbe(f.Feed)
	payload := append([]byte{0x65}, make([]byte, 4000)...)
	for n := range uint32(1000) { // 4 MB
		b := append([]byte{'$', 0, byte((12 + len(payload)) >> 8), byte(12 + len(payload))}, keyframePacket(n)[4:16]...)
		if _, err := o.lastConn().Write(append(b, payload...)); err != nil {
			t.Fatal(err)
		}
		if _, err := viewer.Next(); err != nil {
			t.Fatal(err)
		}
		media.Sample()
	}
	proxytest.WaitFor(t, "old media is garbage collected", func() bool {
		return media.RetainedBytes() <= 1<<20
	})
}

// watchTCP plays the first track of /cam, and returns a reader of what follows the PLAY response.
func watchTCP(t *testing.T, s *rtsp.Server) *wire.Reader {
	t.Helper()
	const url = "rtsp://edge/cam"
	client, rc := proxytest.RTSPConn(t, "DESCRIBE "+url+" RTSP/1.0\r\nCSeq: 1\r\n\r\n")
	done := make(chan struct{})
	go func() { defer close(done); s.ServeRTSP(t.Context(), rc) }()
	t.Cleanup(func() { client.Close(); <-done })
	client.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the reads report it
	r := wire.NewReader(bufio.NewReader(client))
	session := ""
	for i, req := range []string{
		"", "SETUP " + url + "/trackID=0 RTSP/1.0\r\nTransport: RTP/AVP/TCP;unicast;interleaved=0-1\r\n",
		"PLAY " + url + " RTSP/1.0\r\n",
	} {
		if req != "" {
			fmt.Fprintf(client, "%sCSeq: %d\r\n%s\r\n", req, i+1, session)
		}
		m, err := r.Next()
		res, ok := m.(*wire.Response)
		if err != nil || !ok || res.Code != 200 {
			t.Fatalf("%q: %v, %v", req, m, err)
		}
		if id, _, _ := strings.Cut(res.Header.Get("Session"), ";"); id != "" {
			session = "Session: " + id + "\r\n"
		}
	}
	return r
}

// newRTSPServer serves the feeds of n until the test ends.
func (n node) newRTSPServer(t *testing.T) *rtsp.Server {
	s := rtsp.NewServer(rtsp.Config{
		Feeds: n.Registry, Gate: proxy.Open, Log: proxytest.Logger(t), Metrics: prometheus.NewRegistry(),
		Start: flow.StartBurst, WriteTimeout: proxytest.Timeout,
	})
	proxytest.Go(t, s.Run)
	return s
}

// lastConn returns the origin's end of the newest connection.
func (o *fakeOrigin) lastConn() io.Writer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.conns[len(o.conns)-1]
}
