package h2

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"weir/proxy/proxytest"
)

const (
	// shortTimeout is for timeouts that a test waits for. No test needs anything to happen within it.
	shortTimeout = 50 * time.Millisecond
	// maxHeapGrowth is far above what a connection may hold, and far below what the tests send.
	maxHeapGrowth = 8 << 20
)

// A trial is a server on loopback with a viewer, beside which a client misbehaves. Trials measure the whole process, so
// they do not run in parallel.
type trial struct {
	*testServer
	viewer     *http.Client
	heap       int64
	goroutines int
}

func runTrial(t *testing.T, name string, misbehave func(t *testing.T, s *trial)) {
	t.Run(name, func(t *testing.T) {
		s := &trial{testServer: startServer(t, nil)}
		s.viewer = s.goClient()
		s.play()
		s.heap, s.goroutines = liveHeap(), runtime.NumGoroutine()
		misbehave(t, s)
		s.check()
	})
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func (s *trial) play() {
	s.t.Helper()
	res, err := s.viewer.Get("https://edge/200000")
	proxytest.Must(s.t, err)
	defer res.Body.Close()
	if n, err := io.Copy(io.Discard, res.Body); n != 200000 || err != nil {
		s.t.Errorf("the viewer got %d bytes: %v", n, err)
	}
}

// maxOtherGoroutines allows for those of the connections, and for workers that are between two requests.
const maxOtherGoroutines = 74

// check checks that the viewer plays on, and that memory and goroutines are bounded.
func (s *trial) check() {
	s.t.Helper()
	s.play()
	if grown := liveHeap() - s.heap; grown > maxHeapGrowth {
		s.t.Errorf("the heap has grown by %d bytes", grown)
	}
	if grown := runtime.NumGoroutine() - s.goroutines; grown > maxStreams+maxOtherGoroutines {
		s.t.Errorf("%d more goroutines", grown)
	}
}

// flood repeats a step until the connection has ended, which must be with the given error.
func (s *trial) flood(c *client, want error, step func()) {
	s.t.Helper()
	frames := bufio.NewWriter(c.conn)
	c.Framer = http2.NewFramer(frames, nil)
	c.AllowIllegalWrites = true
	for i, start := 1, time.Now(); len(c.result) == 0; i++ {
		if time.Since(start) > proxytest.Timeout {
			s.t.Fatal("the connection outlasts the flood")
		}
		if i == overheadBurst/2 {
			frames.Flush()
			s.check()
		}
		step()
	}
	c.wantResult(want)
}

func (c *client) wantResult(want error) {
	c.t.Helper()
	if err := c.awaitResult(); !errors.Is(err, want) {
		c.t.Errorf("the connection has ended with %v, want %v", err, want)
	}
}

// wantGoAway checks that the client learns of a connection error.
func (c *client) wantGoAway(want error) {
	c.t.Helper()
	c.await(fmt.Sprint(want), func(t *transcript) bool {
		return slices.ContainsFunc(t.goAways, func(g goAway) bool { return http2.ConnectionError(g.code) == want })
	})
	c.conn.Close()
	c.wantResult(want)
}

func (s *testServer) awaitRunning(n int64) {
	s.t.Helper()
	proxytest.WaitFor(s.t, fmt.Sprint(n, " handlers wait"), func() bool { return s.running.Load() == n })
}

func TestFloodsAreBounded(t *testing.T) {
	f := func(name string, step func(c *client)) {
		for _, answers := range []string{"read", "unread"} {
			runTrial(t, name+" "+answers, func(t *testing.T, s *trial) {
				c := s.dial(Config{}).greet(0)
				c.request("POST", "/wait", false)
				if answers == "read" {
					c.read()
				}
				s.flood(c, errFlood, func() { step(c) })
			})
		}
	}
	f("PING", func(c *client) { c.WritePing(false, [8]byte{}) })
	f("PING answers", func(c *client) { c.WritePing(true, [8]byte{}) })
	f("SETTINGS", func(c *client) { c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1}) })
	f("PRIORITY", func(c *client) { c.WritePriority(c.newID(), http2.PriorityParam{StreamDep: 1}) })
	f("WINDOW_UPDATE", func(c *client) { c.WriteWindowUpdate(1, 1) })
	f("empty DATA", func(c *client) { c.WriteData(1, false, nil) })
	f("padding", func(c *client) { c.WriteDataPadded(1, false, nil, zeros[:200]) })
	f("unknown", func(c *client) { c.WriteRawFrame(0x77, 0, 0, zeros[:100]) })
	f("malformed requests", func(c *client) { c.request("GET", "", true) })
	f("refused requests", func(c *client) { c.get("/stuck") })
	f("resets", func(c *client) { c.WriteRSTStream(c.get("/stuck"), http2.ErrCodeCancel) })
	f("resets by overflow", func(c *client) { c.overflow(c.get("/stuck")) })
	f("resets by no increment", func(c *client) { c.WriteWindowUpdate(c.get("/stuck"), 0) })
	f("resets by late DATA", func(c *client) { c.WriteData(c.get("/stuck"), true, zeros[:1]) })
	f("resets by late HEADERS", func(c *client) { c.headers(c.get("/stuck"), true, encode("a", "b")) })
}

func (c *client) overflow(id uint32) {
	c.WriteWindowUpdate(id, maxWindow)
	c.WriteWindowUpdate(id, maxWindow)
}

func TestContinuationsAreBounded(t *testing.T) {
	f := func(name string, want error, fragment []byte) {
		runTrial(t, name, func(t *testing.T, s *trial) {
			c := s.dial(Config{}).greet(0)
			c.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: encode(requestFields("GET", "/")...)})
			s.flood(c, want, func() { c.WriteContinuation(1, false, fragment) })
		})
	}
	f("empty", errFlood, nil)
	f("full", errProtocol, encode("a", strings.Repeat("b", 10000)))
}

// A client uploads without reading the WINDOW_UPDATE frames, which its budget does not count.
func TestUnreadControlFramesAreBounded(t *testing.T) {
	runTrial(t, "", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(maxWindow)
		c.get("/endless")
		id := c.request("POST", "/ignore", false)
		s.awaitRunning(1)
		s.flood(c, errFlood, func() { c.upload(id, maxFrameSize) })
	})
}

func TestResetStreamCountsUntilItsHandlerEnds(t *testing.T) {
	runTrial(t, "", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(defaultWindow).read()
		for range maxStreams {
			c.WriteRSTStream(c.get("/stuck"), http2.ErrCodeCancel)
		}
		first := c.get("/10")
		for range maxStreams - 1 {
			c.get("/stuck")
		}
		c.wantReset(c.get("/10"), http2.ErrCodeRefusedStream)
		s.awaitRunning(maxStreams)
		s.check()
		if c.inspect(func(t *transcript) bool { return t.replies[first] != reply{} }) {
			t.Error("a request was answered beyond the limit of handlers")
		}
		s.unstick <- struct{}{}
		c.wantBody(first, 10)
	})
}

func TestWindowsAreBounded(t *testing.T) {
	runTrial(t, "shut", func(t *testing.T, s *trial) {
		c := s.dial(Config{WriteTimeout: shortTimeout}).greet(0).read()
		for range maxStreams {
			c.get("/endless")
		}
		s.check()
		for id := uint32(1); id < c.nextID; id += 2 {
			c.wantReset(id, http2.ErrCodeInternal)
		}
		if err := <-s.ended; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the write has failed with %v", err)
		}
		c.WritePing(false, [8]byte{})
		c.await("the answer to a PING", func(t *transcript) bool { return t.pongs == 1 })
	})
	runTrial(t, "byte by byte", func(t *testing.T, s *trial) {
		c := s.dial(Config{WriteTimeout: shortTimeout}).greet(1).read()
		id := c.get("/endless")
		for size, isReset := 1, false; !isReset; size++ {
			c.await("a byte", func(t *transcript) bool {
				isReset = t.replies[id].isReset
				return isReset || t.replies[id].size == size
			})
			c.WriteWindowUpdate(id, 1)
		}
		c.wantReset(id, http2.ErrCodeInternal)
	})
	runTrial(t, "overflow of a stream", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(0).read()
		id := c.get("/wait")
		c.overflow(id)
		c.wantReset(id, http2.ErrCodeFlowControl)
		c.wantUsable()
	})
}

// A shut window ends its stream after exactly the timeout, and a player that pauses for less plays on.
func TestShutWindowEndsOnlyItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 2 * time.Second
		s := startServer(t, nil)
		c := s.pipe(Config{WriteTimeout: timeout}).greet(minProgress)
		shut, paused, start := c.get("/endless"), c.get(fmt.Sprint("/", 4*minProgress)), time.Now()
		ended := make(chan time.Duration)
		go func() { <-s.ended; ended <- time.Since(start) }()
		for range 3 {
			<-time.After(timeout - time.Millisecond)
			c.WriteWindowUpdate(paused, minProgress)
		}
		if took := <-ended; took != timeout {
			t.Errorf("the stream has ended after %v", took)
		}
		c.wantReset(shut, http2.ErrCodeInternal)
		c.wantBody(paused, 4*minProgress)
	})
}

func TestUploadsAreBounded(t *testing.T) {
	runTrial(t, "stream", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(0).read()
		for range 20 { // each gives its bytes back to the connection
			id := c.request("POST", "/wait", false)
			c.upload(id, streamUploadWindow)
			c.wantUsable()
			c.upload(id, 1)
			c.wantReset(id, http2.ErrCodeFlowControl)
		}
	})
	runTrial(t, "connection", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(0).read()
		for range connUploadWindow / maxFrameSize {
			c.upload(c.request("POST", "/stuck", false), maxFrameSize)
		}
		s.check()
		c.upload(1, 1)
		c.wantGoAway(errFlowControl)
	})
	runTrial(t, "single bytes", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(0).read()
		id := c.request("POST", "/wait", false)
		frames := strings.Repeat("\x00\x00\x01\x00\x00\x00\x00\x00\x01x", 1024)
		for range streamUploadWindow / 1024 {
			io.WriteString(c.conn, frames)
		}
		c.wantUsable()
		s.check()
		c.upload(id, 1)
		c.wantReset(id, http2.ErrCodeFlowControl)
	})
}

func TestConnectionErrors(t *testing.T) {
	f := func(name string, want error, send func(c *client)) {
		runTrial(t, name, func(t *testing.T, s *trial) {
			c := s.dial(Config{}).greet(0).read()
			c.nextID = 5
			c.get("/wait")
			s.awaitRunning(1)
			send(c)
			c.wantGoAway(want)
			s.awaitRunning(0)
		})
	}
	request := encode(requestFields("GET", "/")...)
	f("even ID", errProtocol, func(c *client) { c.headers(8, true, request) })
	f("lower ID", errProtocol, func(c *client) { c.headers(3, true, request) })
	f("DATA on an idle stream", errProtocol, func(c *client) { c.WriteData(7, true, nil) })
	f("reset of an idle stream", errProtocol, func(c *client) { c.WriteRSTStream(7, 0) })
	f("window of an idle stream", errProtocol, func(c *client) { c.WriteWindowUpdate(7, 1) })
	f("stray CONTINUATION", errProtocol, func(c *client) { c.WriteContinuation(5, true, nil) })
	f("push", errProtocol, func(c *client) {
		c.WritePushPromise(http2.PushPromiseParam{StreamID: 5, PromiseID: 2, EndHeaders: true})
	})
	f("invalid padding", errProtocol, func(c *client) {
		c.WriteRawFrame(http2.FrameHeaders, http2.FlagHeadersPadded|http2.FlagHeadersEndHeaders, 7, []byte{9})
	})
	f("many settings", errProtocol, func(c *client) { c.WriteSettings(make([]http2.Setting, maxSettings+1)...) })
	f("stray acknowledgment", errProtocol, func(c *client) { c.WriteSettingsAck(); c.WriteSettingsAck() })
	f("overflow", errFlowControl, func(c *client) { c.WriteWindowUpdate(0, 1) })
	f("overflow by SETTINGS", errFlowControl, func(c *client) {
		c.WriteWindowUpdate(5, 1)
		c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: maxWindow})
	})
	f("large frame", http2.ConnectionError(http2.ErrCodeFrameSize), func(c *client) {
		c.WriteRawFrame(0x77, 0, 0, zeros[:maxFrameSize+1])
	})
	f("invalid HPACK", http2.ConnectionError(http2.ErrCodeCompression), func(c *client) { c.open(true, []byte{0xfe}) })
}

// malformedRequests are the fields of requests that must not reach a handler.
var malformedRequests = [][]string{
	{":scheme", "https", ":path", "/"},
	{":method", "GET", ":path", "/"},
	{":method", "GET", ":scheme", "https"},
	{":method", "GET", ":scheme", "ftp", ":path", "/"},
	{":method", "GET", ":scheme", "https", ":path", "/", ":authority", "user@edge"},
	{":method", "CONNECT", ":authority", "edge", ":path", "/"},
	requestFields("GET", "/%zz"),
	requestFields("GET", "/", ":path", "/"),
	requestFields("GET", "/", ":status", "200"),
	requestFields("GET", "/", ":protocol", "websocket"),
	requestFields("GET", "/", "a", "b", ":late", "c"),
	requestFields("GET", "/", "Upper", "b"),
	requestFields("GET", "/", "a", "b\r\nc: d"),
	requestFields("GET", "/", "connection", "close"),
	requestFields("GET", "/", "keep-alive", "1"),
	requestFields("GET", "/", "proxy-connection", "close"),
	requestFields("GET", "/", "transfer-encoding", "chunked"),
	requestFields("GET", "/", "upgrade", "h2c"),
	requestFields("GET", "/", "te", "gzip"),
}

func TestMalformedRequestsEndTheirStream(t *testing.T) {
	runTrial(t, "", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(0).read()
		for _, fields := range append(slices.Clone(malformedRequests),
			requestFields("GET /a HTTP/1.1", "/"),
			requestFields("GET", "http://other/"),
			requestFields("GET", "/", "host", "edge", "host", "edge"),
			requestFields("GET", "/", "content-length", "1"),
			requestFields("GET", "/", "content-length", "+0"),
			requestFields("GET", "/", "content-length", "1", "content-length", "0"),
		) {
			r := c.awaitReply(c.open(true, encode(fields...)))
			if r != (reply{isReset: true, code: http2.ErrCodeProtocol}) {
				t.Errorf("%q: %+v", fields, r)
			}
		}
		f := func(want http2.ErrCode, send func(id uint32)) {
			t.Helper()
			id := c.request("POST", "/wait", false, "content-length", "2")
			send(id)
			c.wantReset(id, want)
		}
		f(http2.ErrCodeProtocol, func(id uint32) { c.WriteData(id, true, zeros[:1]) })
		f(http2.ErrCodeProtocol, func(id uint32) { c.WriteData(id, false, zeros[:3]) })
		f(http2.ErrCodeProtocol, func(id uint32) { c.headers(id, true, encode("a", "b")) })
		f(http2.ErrCodeProtocol, func(id uint32) { c.upload(id, 2); c.headers(id, false, encode("a", "b")) })
		f(http2.ErrCodeProtocol, func(id uint32) { c.upload(id, 2); c.headers(id, true, encode(":path", "/")) })
		f(http2.ErrCodeProtocol, func(id uint32) { c.upload(id, 2); c.headers(id, true, encode("host", "b")) })
		f(http2.ErrCodeProtocol, func(id uint32) { c.WritePriority(id, http2.PriorityParam{StreamDep: id}) })
		f(http2.ErrCodeStreamClosed, func(id uint32) { c.WriteData(id, true, zeros[:2]); c.upload(id, 1) })
		c.wantUsable()
	})
}

func TestHeaderListsAreBounded(t *testing.T) {
	runTrial(t, "", func(t *testing.T, s *trial) {
		c := s.dial(Config{}).greet(defaultWindow).read()
		c.wantBody(c.request("GET", "/1", true, "cookie", strings.Repeat("~", maxHeaderList-1000)), 1)
		// One entry of the dynamic table, and references that expand to 20 MB.
		bomb := append(encode(requestFields("GET", "/1")...), 0x40, 1, 'a', 127, 0x81, 0x0f)
		bomb = append(bomb, strings.Repeat("b", 2048)+strings.Repeat("\xbe", 10000)...)
		if r := c.awaitReply(c.open(true, bomb)); r.status != "431" {
			t.Errorf("%+v, want 431", r)
		}
		c.wantUsable()
	})
}

func TestSlowClientsAreClosed(t *testing.T) {
	f := func(name string, send func(c *client)) {
		runTrial(t, name, func(t *testing.T, s *trial) {
			c := s.dial(Config{HeaderTimeout: shortTimeout})
			send(c)
			c.wantResult(os.ErrDeadlineExceeded)
		})
	}
	f("silent", func(*client) {})
	f("half a preface", func(c *client) { io.WriteString(c.conn, http2.ClientPreface[:10]) })
	f("no SETTINGS", func(c *client) { io.WriteString(c.conn, http2.ClientPreface) })
	f("half a header beside a stream", func(c *client) {
		c.greet(0).get("/wait")
		c.WriteHeaders(http2.HeadersFrameParam{StreamID: 3})
	})
	runTrial(t, "idle", func(t *testing.T, s *trial) {
		c := s.dial(Config{IdleTimeout: shortTimeout}).greet(0).read()
		c.await("GOAWAY", func(t *transcript) bool { return slices.Equal(t.goAways, []goAway{{}}) })
		c.awaitResult()
	})
}

// Only streams keep a connection open, however silent they are.
func TestIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startServer(t, nil).pipe(Config{IdleTimeout: time.Minute, HeaderTimeout: time.Second}).greet(0)
		id := c.get("/wait")
		<-time.After(time.Hour + time.Second)
		c.WriteRSTStream(id, http2.ErrCodeCancel)
		start := time.Now()
		time.AfterFunc(50*time.Second, func() { c.WritePing(false, [8]byte{}) })
		<-c.result
		if took := time.Since(start); took != time.Minute+phaseTimeout {
			t.Errorf("closed after %v", took)
		}
	})
}

func TestCipherSuites(t *testing.T) {
	s := startServer(t, nil)
	dial := func(suites ...uint16) *client {
		conn, result := s.dialTLS(Config{}, &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: suites})
		return newClient(t, conn, result).greet(0).read()
	}
	dial(tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256).wantUsable()
	dial(tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA).
		wantGoAway(http2.ConnectionError(http2.ErrCodeInadequateSecurity))
}

// These clients resemble floods, and meet no limit. No time passes unless they wait, which is the worst case.
func TestOrdinaryClientsMeetNoLimit(t *testing.T) {
	f := func(name string, play func(c *client)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startServer(t, nil).pipe(Config{}).greet(1000)
				play(c)
				c.wantUsable()
			})
		})
	}
	getAll := func(c *client, n int, path string) (ids []uint32) {
		for range n {
			ids = append(ids, c.get(path))
		}
		return ids
	}
	f("a player seeks without a pause", func(c *client) {
		for range 3 * overheadBurst {
			id := c.get("/5000")
			c.awaitHeader(id)
			c.WriteRSTStream(id, http2.ErrCodeCancel)
			c.WritePing(false, [8]byte{})
		}
	})
	f("a wall of 64 seeks three times a second at a slow origin", func(c *client) {
		for range 60 {
			ids := getAll(c, 64, "/wait")
			<-time.After(time.Second / 3)
			for _, id := range ids {
				c.WritePriority(id, http2.PriorityParam{})
				c.WriteRSTStream(id, http2.ErrCodeCancel)
			}
		}
	})
	f("a proxy keeps all streams busy", func(c *client) {
		ids := getAll(c, maxStreams, "/500")
		for i := range 20 * maxStreams {
			c.wantBody(ids[i], 500)
			c.WriteWindowUpdate(0, 500)
			ids = append(ids, c.get("/500"))
		}
		c.wantBody(ids[len(ids)-1], 500)
	})
	f("all viewers of a proxy leave and return", func(c *client) {
		for range 10 {
			for _, id := range getAll(c, maxStreams, "/wait") {
				c.WriteRSTStream(id, http2.ErrCodeCancel)
			}
			for _, id := range getAll(c, maxStreams, "/500") {
				c.wantBody(id, 500)
			}
		}
	})
	f("a paused player sends keep-alives", func(c *client) {
		id := c.get("/2000")
		for range 2 * overheadBurst {
			<-time.After(time.Second)
			c.WritePing(false, [8]byte{})
		}
		c.WriteWindowUpdate(id, 1000)
		c.wantBody(id, 2000)
	})
	f("an upload crosses its refusal", func(c *client) {
		id := c.request("POST", "/0", false)
		c.wantBody(id, 0)
		c.upload(id, streamUploadWindow)
		c.headers(id, true, encode("a", "b"))
	})
}

func TestSendQueueIsBounded(t *testing.T) {
	q := NewSendQueue(nil)
	_, err := q.Write(zeros[:maxQueued])
	proxytest.Must(t, err)
	if _, err := q.Write(zeros[:1]); !errors.Is(err, errQueueFull) {
		t.Errorf("a write to a full queue: %v", err)
	}
	c := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/huge" {
			w.Header().Set("A", strings.Repeat("b", maxResponseHeader))
		}
	}).dial(Config{}).greet(0).read()
	c.wantReset(c.get("/huge"), http2.ErrCodeInternal)
	c.wantBody(c.get("/"), 0)
}

func TestIdleWorkersAreBounded(t *testing.T) {
	runTrial(t, "", func(t *testing.T, s *trial) {
		var clients []*client
		for range maxIdleWorkers/maxStreams + 1 {
			c := s.dial(Config{}).greet(0)
			for range maxStreams {
				c.get("/wait")
			}
			clients = append(clients, c)
		}
		s.awaitRunning(int64(len(clients)) * maxStreams)
		for _, c := range clients {
			c.conn.Close()
		}
		proxytest.WaitFor(t, "the workers exit", func() bool {
			return runtime.NumGoroutine() <= s.goroutines+maxIdleWorkers
		})
	})
}
