package front

import (
	"context"
	"io"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

func TestOptionsBypassesGateAndHandler(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{})
	c := d.client(t, d.dialRTSP)
	for _, cseq := range []string{"1", "2", "77"} {
		c.send(message("OPTIONS rtsp://edge/cam RTSP/1.0", "CSeq: "+cseq))
		res := c.readRTSP()
		if res.Code != 200 || res.Header.Get("CSeq") != cseq || res.Header.Get("Public") != proxy.RTSPMethods {
			t.Errorf("OPTIONS %s = %s", cseq, res.Raw)
		}
	}
	if n := d.gate.Count().Checks; n != 0 {
		t.Errorf("the gate was called %d times", n)
	}
}

func TestOptionsWhileDraining(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{}, func(c *Config) { c.DrainDelay = 4500 * time.Millisecond })
	c := d.sendRTSP(t, options)
	if res := c.readRTSP(); res.Code != 200 || d.Ready() != nil {
		t.Errorf("before: %d, ready %v", res.Code, d.Ready())
	}
	d.Drain()
	c.send(options)
	if res := c.readRTSP(); res.Code != 503 || res.Header.Get("CSeq") != "1" || res.Header.Get("Retry-After") != "5" {
		t.Errorf("draining: %s", res.Raw)
	}
	if d.Ready() == nil {
		t.Error("ready though draining")
	}
	d.HandOver()
	c.send(options)
	if res := c.readRTSP(); res.Code != 200 {
		t.Errorf("after HandOver, an existing connection gets %d", res.Code)
	}
}

// A load balancer still sends players until it has noticed a drain, and their first request is OPTIONS.
func TestOnlyHealthChecksFailDuringDrain(t *testing.T) {
	t.Parallel()
	signaled := startFront(t, fakeHandler{})
	signaled.Drain()
	ordered := startFront(t, fakeHandler{}, func(c *Config) { c.Waits = func() bool { return true } })
	for target, want := range map[string]int{"*": 503, "rtsp://edge": 503, "rtsp://edge/": 503, "rtsp://edge/a": 200} {
		for _, d := range []*testFront{signaled, ordered} {
			if res := d.sendRTSP(t, message("OPTIONS "+target+" RTSP/1.0", "CSeq: 1")).readRTSP(); res.Code != want {
				t.Errorf("OPTIONS %s = %d, want %d", target, res.Code, want)
			}
		}
	}
}

// Health checks over both protocols fail until the node knows its origins.
func TestOptionsWhileOriginsAreUnknown(t *testing.T) {
	t.Parallel()
	var unknown atomic.Bool
	d := startFront(t, fakeHandler{}, func(c *Config) { c.Waits = unknown.Load })
	f := func(want int) {
		t.Helper()
		overHTTP, _ := d.sendHTTP(t, httpRequest("OPTIONS *")).readHTTP()
		if res := d.sendRTSP(t, options).readRTSP(); res.Code != want || overHTTP.StatusCode != want {
			t.Errorf("OPTIONS: %d over RTSP, %d over HTTP, want %d", res.Code, overHTTP.StatusCode, want)
		}
	}
	f(200)
	unknown.Store(true)
	f(503)
	unknown.Store(false)
	f(200)
}

// However the bytes are segmented, the handler reads each exactly once, starting with the first request.
func TestFirstRequestIsReplayed(t *testing.T) {
	t.Parallel()
	setup := message("SETUP rtsp://edge/cam/trackID=0 RTSP/1.0", "CSeq: 3", "Transport: RTP/AVP/TCP")
	f := func(chunks int, before int, want string) {
		t.Helper()
		got := make(chan string)
		d := startFront(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
			if string(c.First.Raw) != want[:len(c.First.Raw)] || c.First.Method != want[:len(c.First.Method)] {
				t.Errorf("First = %+v", c.First)
			}
			b, err := io.ReadAll(c)
			if err != nil {
				t.Error(err)
			}
			got <- string(b)
		}})
		c := d.client(t, d.dialRTSP)
		all := strings.Repeat(options, before) + want
		for len(all) > 0 {
			n := (len(all) + chunks - 1) / chunks
			c.send(all[:n])
			all, chunks = all[n:], chunks-1
		}
		for range before {
			if res := c.readRTSP(); res.Code != 200 {
				t.Errorf("OPTIONS = %d", res.Code)
			}
		}
		c.Conn.(*net.TCPConn).CloseWrite() //nolint:errcheck // the handler checks the result
		if b := <-got; b != want {
			t.Errorf("read %d bytes %.80q, want %d bytes %.80q", len(b), b, len(want), want)
		}
	}
	f(1, 0, describe)
	f(1, 1, describe)
	f(1, 3, describe+setup)
	f(5, 1, describe+setup)
	// spans several buffers
	f(1, 1, describe+setup+"$\x00\x00\x04abcd"+strings.Repeat("x", 10<<10))
	// larger than the buffer
	f(1, 1, message("DESCRIBE rtsp://edge/cam RTSP/1.0", "CSeq: 3", "X-Long: "+strings.Repeat("x", 6<<10))+setup)
	// with a body
	f(3, 1,
		message("ANNOUNCE rtsp://edge/cam RTSP/1.0", "CSeq: 3", "Content-Length: 5000")+strings.Repeat("v", 5000)+setup)

}

// A pipe delivers each write as one read, so the request really arrives byte by byte.
func TestFirstRequestIsReplayedByteByByte(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := describe + describe
		got := make(chan string, 1)
		d := startFrontOnPipes(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
			b := make([]byte, len(want)+1)
			n, _ := io.ReadFull(c, b) // ends when the client disconnects
			got <- string(b[:n])
		}})
		c := d.client(t, d.dialRTSP)
		go func() {
			for i := range options + want {
				c.send((options + want)[i : i+1])
			}
			c.Close()
		}()
		if res := c.readRTSP(); res.Code != 200 {
			t.Errorf("OPTIONS = %d", res.Code)
		}
		if b := <-got; b != want {
			t.Errorf("read %q, want %q", b, want)
		}
	})
}

func TestRTSPViewerFields(t *testing.T) {
	t.Parallel()
	got := make(chan *proxy.Viewer)
	d := startFront(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) { got <- c.Viewer }})
	f := func(line string, want proxy.Viewer, header ...string) {
		t.Helper()
		c := d.sendRTSP(t, message(append([]string{line + " RTSP/1.0", "CSeq: 1"}, header...)...))
		want.Addr, want.Protocol = c.LocalAddr().(*net.TCPAddr).AddrPort(), "rtsp"
		want.Method, want.Target, _ = strings.Cut(line, " ")
		if u, err := url.Parse(want.Target); err == nil {
			want.Host = u.Host
		}
		if v := <-got; *v != want {
			t.Errorf("%s: %+v, want %+v", line, *v, want)
		}
	}
	cam := proxy.Viewer{Path: "/cam"}
	token := proxy.Viewer{Path: "/cam", Query: "token=x"}
	f("DESCRIBE rtsp://edge/cam", cam)
	f("DESCRIBE rtsp://edge:8554/cam/", cam)
	f("DESCRIBE rtsp://user:secret@edge//./cam", cam)
	f("DESCRIBE /cam", cam)
	f("DESCRIBE rtsp://edge/cam?token=x", token)
	f("DESCRIBE rtsp://edge/cam?token=x/", token) // ffmpeg's base URL
	f("DESCRIBE rtsp://edge/door%20cam", proxy.Viewer{Path: "/door cam"})
	f("DESCRIBE rtsp://edge/cam/trackID=1", proxy.Viewer{Path: "/cam/trackID=1"}) // only SETUP has a track suffix
	f("SETUP rtsp://edge/cam/trackID=1", cam)
	f("SETUP rtsp://edge/cam/trackID=1?token=x", token)
	f("SETUP rtsp://edge/cam?token=x/trackID=1", token) // ffmpeg's control URL
	f("GET_PARAMETER *", proxy.Viewer{Path: "/"})
	f("PLAY rtsp://edge/cam", proxy.Viewer{Path: "/cam", Authorization: "Bearer abc", UserAgent: "VLC/3"},
		"authorization: Bearer abc", "User-Agent: VLC/3")
}

func TestBadFirstRequest(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{})
	f := func(code int, send string) {
		t.Helper()
		c := d.client(t, d.dialRTSP)
		io.WriteString(c, send) //nolint:errcheck // the front may close first
		if res := c.readRTSP(); res.Code != code {
			t.Errorf("%.40q: %d, want %d", send, res.Code, code)
		}
		c.readUntilClosed()
	}
	f(400, "garbage\r\n\r\n")
	f(400, "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n") // a TLS ClientHello
	f(400, get)
	f(505, message("DESCRIBE rtsp://edge/cam RTSP/2.0", "CSeq: 1"))
	f(400, "DESCRIBE rtsp://edge/cam RTSP/1.0\r\n\r\n")
	f(400, "OPTIONS * RTSP/1.0\r\n\r\n")
	f(400, message("RTSP/1.0 200 OK", "CSeq: 1"))
	f(400, "$\x00\x00\x01x")
	f(400, message("DESCRIBE rtsp://edge/cam RTSP/1.0", "CSeq: 1", "Content-Length: 0", "Content-Length: 5"))
	f(400, message("DESCRIBE rtsp://edge/cam RTSP/1.0", "CSeq: 1", "Content-Length: 99999999"))
	f(400, message("DESCRIBE rtsp://edge/cam RTSP/1.0", "CSeq: 1", "Transfer-Encoding: chunked"))
	f(400, "DESCRIBE rtsp://edge/cam RTSP/1.0\r\n"+strings.Repeat("A: b\r\n", 20<<10))
	f(400, "DESCRIBE rtsp://edge/cam RTSP/1.0\r\nA: "+strings.Repeat("b", 100<<10))
	f(400, strings.Repeat("\r\n", 50<<10))
	for _, url := range []string{"rtsp://edge/a%2fb", "rtsp://edge/a%5Cb", "rtsp://edge/a/../b", "rtsp://edge/%2e%2e/b",
		"rtsp://edge/%zz", "rtsp://edge/a%00", "rtsp:cam", "rtsp:%2e%2e/cam"} {
		f(400, message("DESCRIBE "+url+" RTSP/1.0", "CSeq: 1"))
	}
	if n := d.gate.Count().Checks; n != 0 {
		t.Errorf("the gate was called %d times", n)
	}
}

// A client that disconnects in the middle of its first request gets no response.
func TestViewerGoneBeforeItsFirstRequest(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{})
	f := func(send string) {
		t.Helper()
		c := d.sendRTSP(t, send)
		c.Conn.(*net.TCPConn).CloseWrite() //nolint:errcheck // checked below
		if s := c.readUntilClosed(); s != "" {
			t.Errorf("%q: got %q", send, s)
		}
	}
	f("")
	f("DESC")
	f(describe[:len(describe)-2])
	f("$\x00\xff\xff")
}

func TestHandlerGetsRawSocket(t *testing.T) {
	t.Parallel()
	local := make(chan netip.AddrPort, 1)
	d := startFront(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
		local <- c.TCP().RemoteAddr().(*net.TCPAddr).AddrPort()
		io.WriteString(c.TCP(), "raw") //nolint:errcheck
	}})
	c := d.sendRTSP(t, describe)
	if got := c.readUntilClosed(); got != "raw" {
		t.Errorf("read %q, want raw", got)
	}
	if got, want := <-local, c.LocalAddr().(*net.TCPAddr).AddrPort(); got != want {
		t.Errorf("TCP is the socket of %v, want %v", got, want)
	}
}
