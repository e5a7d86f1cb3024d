package pull

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
)

// A burstRelay is an HTTP server that sends each segment of an MPEG-TS at once.
type burstRelay struct {
	segment time.Duration
	pauses  []time.Duration // after each segment; the last one repeats
	dials   atomic.Int32
}

// pcrPacket returns a TS packet with nothing but a PCR.
func pcrPacket(at time.Duration) []byte {
	ticks, b := tsrtp.Ticks(at), make([]byte, tsrtp.PacketSize)
	copy(b, []byte{0x47, 1, 0, 0x20, 183, 0x10})
	copy(b[6:], []byte{byte(ticks >> 25), byte(ticks >> 17), byte(ticks >> 9), byte(ticks >> 1), byte(ticks << 7)})
	return b
}

func (r *burstRelay) serve(ctx context.Context, c net.Conn) {
	defer c.Close()
	if _, err := http.ReadRequest(bufio.NewReader(c)); err != nil {
		return
	}
	b, due := []byte("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"), time.Now()
	for i := 0; proxy.Sleep(ctx, time.Until(due)); i++ {
		for at := time.Duration(0); at < r.segment; at += 20 * time.Millisecond {
			b = append(b, pcrPacket(time.Duration(i)*r.segment+at)...)
		}
		if _, err := c.Write(b); err != nil {
			return
		}
		b = b[:0]
		due = due.Add(r.pauses[min(i, len(r.pauses)-1)])
	}
}

// open returns a watched feed of the relay.
func (r *burstRelay) open(t *testing.T, opt testOptions, hasAlternative bool) *openedFeed {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	dial := func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
		r.dials.Add(1)
		near, far := net.Pipe()
		wg.Go(func() { r.serve(t.Context(), far) })
		return &proxy.Link{Conn: near, URL: &url.URL{Scheme: "http", Host: "relay:80"}, Fail: func(error) {}}, nil
	}
	return openWatched(t, opt, dial, hasAlternative)
}

type dialFunc = func(context.Context, proxy.DialRequest) (*proxy.Link, error)

func openWatched(t *testing.T, opt testOptions, dial dialFunc, hasAlternative bool) *openedFeed {
	up := &fakeOrigins{Upstream: &proxytest.Upstream{DialFunc: dial}, hasOther: hasAlternative}
	f := newNode(t, opt, up).open(t, "/cam")
	proxytest.Must(t, f.err)
	f.addViewer()
	return f
}

// secondsUntil returns the whole seconds until cond holds, or -1 if it does not within two minutes.
func secondsUntil(t *testing.T, cond func() bool) int {
	for began := time.Now(); time.Since(began) < 2*time.Minute; proxy.Sleep(t.Context(), 50*time.Millisecond) {
		if cond() {
			return int(time.Since(began).Seconds())
		}
	}
	return -1
}

func TestSilenceOfContinuousSource(t *testing.T) {
	f := func(name string, opt testOptions, pause time.Duration, hasAlternative bool, want int) {
		synctest.Test(t, func(t *testing.T) {
			r := &burstRelay{segment: time.Second, pauses: []time.Duration{pause}}
			feed := r.open(t, opt, hasAlternative)
			if feed.AllowsBursts() == hasAlternative {
				t.Errorf("%s: other edges are told that bursts are allowed: %v", name, feed.AllowsBursts())
			}
			if got := secondsUntil(t, func() bool { return r.dials.Load() > 1 }); got != want {
				t.Errorf("%s: reconnect after %d s, want %d", name, got, want)
			}
		})
	}
	f("bursts", defaultTimeouts, 14*time.Second, false, -1)
	f("hung", defaultTimeouts, time.Hour, false, 15)
	f("with an alternative", defaultTimeouts, 14*time.Second, true, 5)
	f("explicit timeout", testOptions{Timeout: 5 * time.Second}, 14*time.Second, false, 5)
}

// After the second pause, viewers get a steady stream. Late segments raise no alert, and are made up for at a pace that
// viewers keep up with.
func TestBurstsArePaced(t *testing.T) {
	const s = time.Second
	testPacing(t, []time.Duration{10 * s}, 200*time.Millisecond)
	testPacing(t, []time.Duration{10 * s, 10 * s, 10 * s, 14 * s, 14 * s, 2 * s, 10 * s}, 400*time.Millisecond)
}

// testPacing checks the most media that arrives within 50 ms.
func testPacing(t *testing.T, pauses []time.Duration, maxStep time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		const s = time.Second
		r := &burstRelay{segment: 10 * s, pauses: pauses}
		feed := r.open(t, defaultTimeouts, false)
		proxy.Sleep(t.Context(), 25*s) // a stream without keyframes takes that long to start
		previous, _ := feed.Flow.LiveEdge()
		secondsUntil(t, func() bool {
			position, _ := feed.Flow.LiveEdge()
			if step := position - previous; step > maxStep {
				t.Fatalf("%v of media arrived at once", step)
			}
			previous = position
			if r := feed.reg.Running()[0].Reception; !r.BehindSince.IsZero() {
				t.Fatalf("the stream is behind: %+v", r)
			}
			return false
		})
		if previous < 120*s {
			t.Errorf("only %v of media arrived", previous)
		}
	})
}

// A source with short pauses is not delayed until its timestamps are due.
func TestShortPausesAreNotPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &burstRelay{segment: 4 * time.Second, pauses: []time.Duration{4 * time.Second}}
		feed := r.open(t, defaultTimeouts, false)
		proxy.Sleep(t.Context(), 23*time.Second)
		if _, at := feed.Flow.LiveEdge(); time.Since(at) < 2*time.Second {
			t.Errorf("media arrived %v ago, want it with the last segment", time.Since(at))
		}
	})
}

func TestSilenceOfPeer(t *testing.T) {
	f := func(name, bursts string, diesAfter time.Duration, want int) {
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.header["Weir-Bursts"] = bursts
			t.Cleanup(o.close)
			feed := openWatched(t, defaultTimeouts, o.dialAsPeer, true)
			proxy.Sleep(t.Context(), 10*time.Second)
			o.pause(true)
			if diesAfter >= 0 {
				proxy.Sleep(t.Context(), diesAfter)
				o.mu.Lock()
				o.codes["OPTIONS"] = -1
				o.mu.Unlock()
			}
			since := feed.Since()
			got := secondsUntil(t, func() bool { return feed.State() != live.Up || feed.Since() != since })
			if got != want {
				t.Errorf("%s: given up after %d s, want %d", name, got, want)
			}
		})
	}
	f("alive", "1", -1, 15)
	f("dies while it sends", "1", 0, 3)
	f("dies in a pause", "1", 6100*time.Millisecond, 3)
	f("other source, or older release", "", -1, 3)
}
