package srtconn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/datarhei/gosrt/packet"

	"weir/proxy/proxytest"
)

// wantConstant checks the delays of frames, after the sender's queue has settled and before it drains.
func wantConstant(t *testing.T, delays []time.Duration, latency time.Duration) {
	t.Helper()
	delays = delays[10 : len(delays)-10]
	least, most := slices.Min(delays), slices.Max(delays)
	if least < latency || most > latency+testRTT+2*smoothing || most-least > quietInterval+2*tickInterval {
		t.Errorf("the delay is from %v to %v", least, most)
	}
}

// cutLater takes a link out for a time, a second from now.
func cutLater(l *link, d time.Duration) {
	from := time.Now().Add(time.Second)
	l.set(0, func([]byte) bool { return time.Now().Before(from) || time.Since(from) > d })
}

func TestRepairsDoNotShowInTheOutput(t *testing.T) {
	inBubble(t, "loss", func(t *testing.T) {
		from, to := newLink(testRTT, 0.05).connect(t, setup{Config: testConfig})
		wantConstant(t, transfer(t, from, to, 75, frameInterval), testConfig.Latency)
	})
	inBubble(t, "an outage beyond the usual idle timeout", func(t *testing.T) {
		l, cfg := newLink(testRTT, 0), Config{Latency: 10 * time.Second, WriteTimeout: time.Minute}
		from, to := l.connect(t, setup{Config: cfg})
		cutLater(l, minIdleTimeout+time.Second)
		delays := transfer(t, from, to, 40, 5*frameInterval)
		if least, most := slices.Min(delays), slices.Max(delays); least < cfg.Latency || most-least > smoothing {
			t.Errorf("the delay is from %v to %v", least, most)
		}
	})
}

func TestImmediateDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cfg := newLink(testRTT, 0), Config{Latency: 4 * time.Second, IsImmediate: true}
		from, to := l.connect(t, setup{Config: cfg})
		if most := slices.Max(transfer(t, from, to, 10, frameInterval)); most > cfg.Latency/8 {
			t.Errorf("the delay is %v", most)
		}
		time.Sleep(cfg.Latency / 2)
		isBuffering := to.IsBuffering()
		time.Sleep(cfg.Latency)
		if !isBuffering || to.IsBuffering() {
			t.Error("a pause does not count as buffering for just the latency")
		}
	})
}

// The connection idles until both its timestamps and its key are about to run out.
func TestTimestampWrapAndKeyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := newLink(testRTT, 0), setup{testConfig, true, testPassphrase, 16}
		from, to := l.connect(t, s)
		transfer(t, from, to, 1, frameInterval)
		time.Sleep(time.Until(from.start.Add(1<<32*time.Microsecond - 2*time.Second)))
		edit(from, func() { from.keys.used = 1<<24 - 700 })
		var first, last []byte
		l.set(0.05, func(b []byte) bool {
			if isData(b) && b[4]&retransmittedFlag == 0 {
				if last = b; first == nil {
					first = b
				}
			}
			return true
		})
		wantConstant(t, transfer(t, from, to, 100, frameInterval), testConfig.Latency)
		l.set(0, nil)
		if word(last, 2) > word(first, 2) || last[4]>>3&3 == first[4]>>3&3 {
			t.Errorf("the headers went from % x to % x", first[:headerSize], last[:headerSize])
		}
	})
}

func TestTimestampJump(t *testing.T) {
	for _, jump := range []time.Duration{-10 * time.Minute, 10 * time.Minute} {
		inBubble(t, fmt.Sprint(jump), func(t *testing.T) {
			l := newLink(testRTT, 0)
			from, to := l.connect(t, setup{Config: testConfig})
			transfer(t, from, to, 5, frameInterval)
			l.set(0, func(b []byte) bool {
				binary.BigEndian.PutUint32(b[8:], word(b, 2)+uint32(jump.Microseconds()))
				return true
			})
			wantConstant(t, transfer(t, from, to, 100, frameInterval)[50:], testConfig.Latency)
		})
	}
}

func TestHeldBytesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConn(discardSocket{}, peer{latency: 10 * time.Second, mtu: maxMTU, hasTSBPD: true}, nil, Config{},
			time.Now())
		defer c.Close()
		r, payload := c.half.(*receiver), make([]byte, 1<<20)
		for seq := range uint32(maxHeld>>20 + 1) {
			h := packet.PacketHeader{PacketSequenceNumber: wrap(seq), Timestamp: timestamp(c.start)}
			edit(c, func() { r.receive(&h, payload, time.Now()) })
			time.Sleep(2 * tickInterval)
		}
		n, err := c.Receive(t.Context(), make([]byte, 2*len(payload)))
		proxytest.Must(t, err)
		if s := c.Stats(); n != len(payload) || s.Dropped > 0 || !errors.Is(s.Problem, ErrEarly) {
			t.Errorf("read %d bytes: %+v", n, s)
		}
	})
}

func TestPeekDoesNotWaitForTheLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newLink(testRTT, 0).connect(t, setup{Config: testConfig})
		proxytest.Must(t, from.Send(t.Context(), []byte("early")))
		began, b := time.Now(), make([]byte, 10)
		n, err := to.Peek(t.Context(), b, 2)
		if string(b[:n]) != "rly" || time.Since(began) > testRTT || !to.IsBuffering() {
			t.Errorf("got %q and %v after %v", b[:n], err, time.Since(began))
		}
		if got := receive(t, to, 5); !bytes.Equal(got, []byte("early")) || time.Since(began) < testConfig.Latency {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
	})
}
