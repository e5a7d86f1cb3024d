package front

import (
	"crypto/tls"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// http2ServerOf returns the Options.HTTP2Server for a test.
func http2ServerOf(t testing.TB) string {
	if strings.HasPrefix(t.Name(), "TestGoHTTP2Server/") {
		return goHTTP2Server
	}
	return ownHTTP2Server
}

// Every test with an HTTP/2 client also passes with -https.http2-server go, unless it is about hits.
func TestGoHTTP2Server(t *testing.T) {
	for _, test := range []func(*testing.T){
		TestEndUnblocksWrite,
		TestHTTP2CanBeDisabled,
		TestClientCertificates,
		TestTLSRecordsAreBatched,
		TestPanicEndsOneConnection,
		TestHTTPS,
		TestDrainUnderTLS,
		TestDefaultWriteTimeout,
		TestHTTP2FinalFlushTimesOut,
		TestWriteDeadlineOfHandlers,
		TestStuckHTTP2Connection,
	} {
		name := runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name()
		t.Run(name[strings.LastIndex(name, ".")+1:], test)
	}
}

// A kick ends a write behind a full socket at once, and the other streams of the connection continue.
func TestKickEndsBlockedHTTP2Write(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	clientTLS.NextProtos = []string{"h2"}
	synctest.Test(t, func(t *testing.T) {
		done := make(chan time.Time, 1)
		e := &editingHitter{echoHandler{size: 1 << 20}, func(p *proxy.FastRequest, h *proxy.FastResponse) {
			if p.Path == "/" {
				h.Done = func(int64) { done <- time.Now() }
				time.AfterFunc(3*time.Second, p.Served.End)
			}
		}}
		d := startFrontOnPipes(t, fakeHandler{}, enableTLS, withHandler(e))
		start := time.Now()
		c := requestWithWindow(t, d, clientTLS, "\x7f\xff\xff\xff")
		framer := http2.NewFramer(c, c.br)
		requestIndex(t, framer, 3)
		readUntil(t, framer, http2.FrameData)
		if took := (<-done).Sub(start); took != 3*time.Second {
			t.Errorf("the write has ended after %v", took)
		}
		for isReset := false; ; {
			frame, err := framer.ReadFrame()
			proxytest.Must(t, err)
			h := frame.Header()
			isReset = isReset || (h.Type == http2.FrameRSTStream && h.StreamID == 1)
			if h.Type == http2.FrameData && h.Flags.Has(http2.FlagDataEndStream) {
				if h.StreamID != 3 || !isReset {
					t.Errorf("%v; the kicked stream is reset: %v", h, isReset)
				}
				c.Conn.(*tls.Conn).NetConn().Close()
				return
			}
		}
	})
}

// After a hand-over, a download continues. Once it has ended, its client gets GOAWAY, and Run returns.
func TestHandOverSendsGoAway(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	clientTLS.NextProtos = []string{"h2"}
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{}, enableTLS, withHandler(&echoHandler{size: 5000}))
		c := requestWithWindow(t, d, clientTLS, "\x00\x00\x00\x00")
		framer := http2.NewFramer(c, c.br)
		readUntil(t, framer, http2.FrameHeaders)
		d.HandOver()
		d.stop()
		advanceClock(110 * time.Second) // beyond the drain timeout
		proxytest.Must(t, framer.WriteWindowUpdate(1, 5000))
		if data := readUntil(t, framer, http2.FrameData).(*http2.DataFrame); len(data.Data()) != 5000 {
			t.Errorf("%d bytes", len(data.Data()))
		}
		if first := readUntil(t, framer, http2.FrameGoAway).(*http2.GoAwayFrame); first.LastStreamID == 1 {
			t.Error("the first GOAWAY has preceded the end of the download")
		}
		if last := readUntil(t, framer, http2.FrameGoAway).(*http2.GoAwayFrame); last.LastStreamID != 1 {
			t.Errorf("the last GOAWAY names stream %d", last.LastStreamID)
		}
		c.readUntilClosed()
		<-d.done
	})
}

// readUntil returns the next frame of a type.
func readUntil(t *testing.T, framer *http2.Framer, kind http2.FrameType) http2.Frame {
	t.Helper()
	for {
		frame, err := framer.ReadFrame()
		proxytest.Must(t, err)
		if frame.Header().Type == kind {
			return frame
		}
	}
}

func requestIndex(t *testing.T, framer *http2.Framer, id uint32) {
	const getIndex = "\x82\x87\x85\x01\x04edge" // GET https /index.html, authority edge
	proxytest.Must(t, framer.WriteHeaders(http2.HeadersFrameParam{
		StreamID: id, BlockFragment: []byte(getIndex), EndStream: true, EndHeaders: true,
	}))
}
