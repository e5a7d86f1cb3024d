package rtsp

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/wire"
)

// Nobody who asks for what is there is held up. gortsplib's server had every SETUP of GStreamer wait for a second.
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
			s.ServeRTSP(t.Context(), proxy.NewRTSPConn(pipeConn{far}, first.(*wire.Request), &proxy.Viewer{Path: "/cam"}, nil, nil))
		}()
		start := time.Now()
		io.WriteString(near, setup) //nolint:errcheck // the answer shows it
		m, err := wire.NewReader(bufio.NewReader(near)).Next()
		res, ok := m.(*wire.Response)
		if d := time.Since(start); !ok || res.Code != 200 || d > 0 {
			t.Fatalf("SETUP of GStreamer took %v: %+v, %v", d, m, err)
		}
		if session := res.Header.Get("Session"); !strings.Contains(session, ";timeout=60") || !strings.Contains(res.Header.Get("Transport"), ";ssrc=") {
			t.Errorf("SETUP over TCP without timeout or SSRC: %q", res.Raw)
		}
		near.Close()
		<-served
	})
}

// A viewer whose connection ends because nobody can read what they say is told so, also where another goroutine writes
// the answers, as under TLS.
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
			s.ServeRTSP(t.Context(), proxy.NewRTSPConn(pipeConn{far}, first.(*wire.Request), &proxy.Viewer{Path: "/cam"}, nil, nil))
		}()
		responses := wire.NewReader(bufio.NewReader(near))
		f := func(request string, want int) {
			t.Helper()
			io.WriteString(near, request) //nolint:errcheck // the answer shows it
			m, err := responses.Next()
			if res, ok := m.(*wire.Response); !ok || res.Code != want {
				t.Errorf("%q is answered %+v, %v, want %d", request, m, err, want)
			}
		}
		f(options, 200)
		f("nonsense\r\n\r\n", 400)
		<-served
	})
}
