package h2

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"weir/proxy/proxytest"
)

// A step sends frames that have been drawn.
type step struct {
	name string
	send func(c *client)
}

// drawSteps returns a sequence of frames, most of which are valid. It leaves out the deliberate differences from
// net/http, which the other tests cover: this server accepts a repeated setting and a trailer that has crossed a reset,
// checks more fields, and ends the connection instead of resetting an idle stream.
func drawSteps(random *rand.Rand) (steps []step) {
	add := func(send func(*client), name ...any) { steps = append(steps, step{fmt.Sprintln(name...), send}) }
	next := uint32(1)
	var uploads []uint32 // may get a trailer
	open := func(isLast bool, fields []string) {
		id := next
		next += 2
		add(func(c *client) { c.headers(id, isLast, encode(fields...)) }, "HEADERS", id, isLast, fields)
	}
	open(true, requestFields("GET", "/wait"))
	for range 30 {
		id := 1 + 2*random.Uint32N(next/2)
		isLast, size := random.IntN(2) == 0, pick(random, 0, 1, 5, 5000)
		switch kind := random.IntN(41); {
		case kind < 8:
			path := pick(random, "/0", "/10", "/5000", "/100000", "/wait", "/abort")
			open(true, requestFields(pick(random, "GET", "GET", "HEAD"), path))
		case kind < 12:
			uploads = append(uploads, next)
			open(false, requestFields("POST", "/count", "trailer", "a"))
		case kind < 14:
			open(false, requestFields("POST", "/count", "content-length", "5"))
		case kind < 16:
			open(true, pick(random, malformedRequests...))
			open(true, requestFields("GET", "/0")) // net/http counts a stream with invalid fields as idle until then
		case kind < 22:
			add(func(c *client) { c.WriteData(id, isLast, zeros[:size]) }, "DATA", id, isLast, size)
		case kind < 24 && len(uploads) > 0:
			id, uploads = uploads[0], uploads[1:]
			add(func(c *client) {
				if c.inspect(func(t *transcript) bool { return !t.replies[id].isReset }) {
					c.headers(id, isLast, encode("a", "b"))
				}
			}, "trailer", id, isLast)
		case kind < 30:
			n := pick[uint32](random, 0, 1, 1000, 200000, 200000, maxWindow)
			add(func(c *client) { c.WriteWindowUpdate(id, n) }, "WINDOW_UPDATE", id, n)
		case kind < 32:
			add(func(c *client) { c.WriteRSTStream(id, http2.ErrCodeCancel) }, "RST_STREAM", id)
		case kind < 35:
			window := http2.Setting{ID: http2.SettingInitialWindowSize, Val: pick[uint32](random, 0, 7, 20000)}
			add(func(c *client) { c.WriteSettings(window) }, window)
		case kind < 37:
			parent := pick(random, 0, id)
			add(func(c *client) { c.WritePriority(id, http2.PriorityParam{StreamDep: parent}) }, "PRIORITY", id, parent)
		case kind < 39:
			add(func(c *client) { c.WritePing(isLast, [8]byte{}) }, "PING", isLast)
		default:
			kind := pick[http2.FrameType](random, 0, 3, 4, 5, 6, 8, 9, 0x77, 0x77, 0x77, 0x77)
			id, size := pick(random, 0, next, next+1), pick(random, 4, 8)
			add(func(c *client) { c.WriteRawFrame(kind, 0, id, []byte("\x00\x00\x00\x01abcd")[:size]) }, kind, id, size)
		}
	}
	return steps
}

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// summarize describes what a client has received. It counts a 400 as a reset: net/http answers some malformed requests
// with that. After a connection error, only its code counts.
func (c *client) summarize() (summary string, hasFailed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.got.goAways) > 0 {
		return c.got.goAways[0].code.String(), true
	}
	var b strings.Builder
	fmt.Fprintln(&b, "closed", c.got.isClosed, "pongs", c.got.pongs)
	for id := uint32(1); id < 200; id += 2 {
		switch r := c.got.replies[id]; {
		case r.status == "400" || (r.isReset && !r.isEnded):
			fmt.Fprintln(&b, id, "reset")
		case r.status != "":
			fmt.Fprintln(&b, id, r.status, r.size, r.isEnded)
		}
	}
	return b.String(), c.got.isClosed
}

// dialNetHTTP returns a client of net/http's server in a synctest bubble.
func dialNetHTTP(t *testing.T) *client {
	l := proxytest.NewPipeListener()
	srv := &http.Server{Handler: newSite(), Protocols: new(http.Protocols), ErrorLog: log.New(io.Discard, "", 0)}
	srv.Protocols.SetUnencryptedHTTP2(true)
	go srv.Serve(l)
	t.Cleanup(func() {
		srv.Close()
		<-time.After(time.Minute) // a failed connection closes on a timer
	})
	conn, err := l.Dial()
	proxytest.Must(t, err)
	return newClient(t, conn, nil).read()
}

// After each of a drawn sequence of frames, a client has received the same from this server and from net/http.
func TestFramesAreAnsweredAsByNetHTTP(t *testing.T) {
	for seed := range uint64(500) {
		synctest.Test(t, func(t *testing.T) {
			own, oracle := startServer(t, nil).pipe(Config{}).greet(20000), dialNetHTTP(t).greet(20000)
			history := ""
			for _, step := range drawSteps(rand.New(rand.NewPCG(seed, 0))) {
				history += step.name
				step.send(own)
				step.send(oracle)
				synctest.Wait()
				got, _ := own.summarize()
				want, hasFailed := oracle.summarize()
				if got != want {
					t.Fatalf("seed %d\n%s\ngot:\n%s\nnet/http:\n%s", seed, history, got, want)
				}
				if hasFailed {
					return
				}
			}
		})
	}
}

// FuzzConnection sends any bytes after the preface. The server must answer with valid frames, keep its accounts, and
// leave no goroutine behind. script decides whether the client reads, when time passes, and when a drain begins.
func FuzzConnection(f *testing.F) {
	for seed := range uint64(20) {
		var frames bytes.Buffer
		c := &client{Framer: http2.NewFramer(&frames, nil)}
		c.AllowIllegalWrites = true
		c.WriteSettings()
		for _, step := range drawSteps(rand.New(rand.NewPCG(seed, 1))) {
			step.send(c)
		}
		f.Add(frames.Bytes()[:min(frames.Len(), 2000)], uint16(seed*3001))
	}
	request := encode(requestFields("GET", "/ready")...)
	f.Add(append([]byte{0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, byte(len(request)), 1, 5, 0, 0, 0, 1}, request...), uint16(64))
	f.Fuzz(func(t *testing.T, frames []byte, script uint16) {
		synctest.Test(t, func(t *testing.T) {
			site := newSite()
			s := startServer(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/endless" && r.URL.Path != "/stuck" {
					site.ServeHTTP(w, r)
				}
			})
			near, far := net.Pipe()
			timeouts := Config{HeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, WriteTimeout: time.Minute}
			c := newClient(t, near, s.serve(far, nil, timeouts))
			if script&1 == 0 {
				go checkFrames(t, near)
			}
			io.WriteString(near, http2.ClientPreface)
			chunk, pause := 1+int(script>>1&0xff), time.Duration(script>>9&3)*400*time.Millisecond
			for i := 0; len(frames) > 0; i++ {
				n := min(chunk, len(frames))
				near.Write(frames[:n])
				frames = frames[n:]
				if i == int(script>>11)-1 {
					s.Drain()
				}
				<-time.After(pause)
			}
			synctest.Wait()
			s.checkAccounts()
			near.Close()
			c.awaitResult()
		})
	})
}

// checkFrames reads until r ends, and fails the test if a frame is invalid or follows the end of its stream.
func checkFrames(t *testing.T, r io.Reader) {
	framer := http2.NewFramer(nil, r)
	framer.ReadMetaHeaders = hpack.NewDecoder(headerTableSize, nil)
	framer.SetMaxReadFrameSize(maxFrameSize)
	got := transcript{replies: map[uint32]reply{}}
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			if err != io.EOF && err != io.ErrUnexpectedEOF && err != io.ErrClosedPipe {
				t.Errorf("invalid frame: %v", err)
			}
			return
		}
		h := frame.Header()
		before := got.replies[h.StreamID]
		isResponse := h.Type == http2.FrameData || h.Type == http2.FrameHeaders
		if isResponse && (before.isEnded || before.isReset) {
			t.Errorf("%v after %+v", h, before)
		}
		got.add(frame)
	}
}

// checkAccounts checks the invariants of connections whose goroutines are all blocked.
func (s *testServer) checkAccounts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.mu.Lock()
		unread := 0
		for _, stream := range c.streams {
			if stream.body != nil {
				unread += len(bytes.Join(stream.body.chunks, nil))
			}
		}
		if sum := unread + c.uploadWindow.left + c.uploadWindow.freed; c.phase < failed && sum != connUploadWindow {
			s.t.Errorf("the upload window has changed to %d", sum)
		}
		if len(c.streams) > maxStreams || c.handlers > maxStreams || c.sendWindow < 0 {
			s.t.Errorf("%d streams, %d handlers, a window of %d", len(c.streams), c.handlers, c.sendWindow)
		}
		if !c.isWriting && (c.needsFlush || c.nextStream() != nil) {
			s.t.Error("a write waits although the turn is free")
		}
		c.mu.Unlock()
	}
}
