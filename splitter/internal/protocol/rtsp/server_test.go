package rtsp

import (
	"bufio"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// A SETUP from GStreamer gets its response at once. gortsplib's server delays each by a second.
func TestGStreamerSetupIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startTestServer(t, testOptions{})
		near, far := net.Pipe()
		setup := "SETUP rtsp://edge/cam/trackID=0 RTSP/1.0\r\nCSeq: 1\r\nUser-Agent: GStreamer/1.22.0\r\n" +
			"Transport: RTP/AVP/TCP;unicast;interleaved=0-1\r\n\r\n"
		first, err := wire.NewReader(bufio.NewReader(strings.NewReader(setup))).Next()
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan struct{})
		go func() {
			defer close(served)
			s.ServeRTSP(t.Context(),
				proxy.NewRTSPConn(pipeConn{far}, first.(*wire.Request), &proxy.Viewer{Path: "/cam"}, nil, nil))
		}()
		start := time.Now()
		io.WriteString(near, setup) //nolint:errcheck // the read reports it
		m, err := wire.NewReader(bufio.NewReader(near)).Next()
		res, ok := m.(*wire.Response)
		if d := time.Since(start); !ok || res.Code != 200 || d > 0 {
			t.Fatalf("GStreamer's SETUP took %v: %+v, %v", d, m, err)
		}
		if session := res.Header.Get("Session"); !strings.Contains(session, ";timeout=60") ||
			!strings.Contains(res.Header.Get("Transport"), ";ssrc=") {
			t.Errorf("the SETUP response lacks a timeout or an SSRC: %q", res.Raw)
		}
		near.Close()
		<-served
	})
}

// The 400 for a malformed request is written before the connection closes, even if another goroutine writes it, as
// under TLS.
func TestErrorResponseIsFlushedBeforeClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startTestServer(t, testOptions{})
		near, far := net.Pipe()
		options := "OPTIONS rtsp://edge/cam RTSP/1.0\r\nCSeq: 1\r\n\r\n"
		first, err := wire.NewReader(bufio.NewReader(strings.NewReader(options))).Next()
		proxytest.Must(t, err)
		served := make(chan struct{})
		go func() {
			defer close(served)
			s.ServeRTSP(t.Context(),
				proxy.NewRTSPConn(pipeConn{far}, first.(*wire.Request), &proxy.Viewer{Path: "/cam"}, nil, nil))
		}()
		responses := wire.NewReader(bufio.NewReader(near))
		f := func(request string, want int) {
			t.Helper()
			io.WriteString(near, request) //nolint:errcheck // the read reports it
			m, err := responses.Next()
			if res, ok := m.(*wire.Response); !ok || res.Code != want {
				t.Errorf("%q: response %+v, %v; want %d", request, m, err, want)
			}
		}
		f(options, 200)
		f("nonsense\r\n\r\n", 400)
		<-served
	})
}

// Another edge learns in its running session that the source has proved steady, or has lost that status.
func TestOptionsReportSteadySource(t *testing.T) {
	for _, isPeer := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := startTestServer(t, testOptions{})
			feed, _ := openCameraFeed(t, s, time.Now())
			near, far := net.Pipe()
			var wg sync.WaitGroup
			defer wg.Wait()
			defer near.Close()
			first := &wire.Request{Method: "OPTIONS", URL: "rtsp://edge/cam"}
			viewer := &proxy.Viewer{Path: "/cam", Peer: isPeer}
			wg.Go(func() { s.ServeRTSP(t.Context(), proxy.NewRTSPConn(pipeConn{far}, first, viewer, nil, nil)) })
			responses := wire.NewReader(bufio.NewReader(near))
			request := func(method, header string) wire.Header {
				line := method + " rtsp://edge/cam/trackID=0 RTSP/1.0\r\n"
				_, err := io.WriteString(near, line+"CSeq: 1\r\n"+header+"\r\n\r\n")
				proxytest.Must(t, err)
				m, err := responses.Next()
				proxytest.Must(t, err)
				return m.(*wire.Response).Header
			}
			session := request("SETUP", "Transport: RTP/AVP/TCP;unicast;interleaved=0-1").Get("Session")
			for _, isSteady := range []bool{false, true, false} {
				feed.SetBursts(live.Bursts{AreAllowed: true, IsSteady: isSteady})
				got := request("OPTIONS", "Session: "+session).Get(steadyHeader)
				if (got != "") != (isSteady && isPeer) {
					t.Errorf("peer %v, steady %v: the header is %q", isPeer, isSteady, got)
				}
			}
		})
	}
}
