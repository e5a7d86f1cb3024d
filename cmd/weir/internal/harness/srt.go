package harness

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/sys/udp"
)

// A NumberedTS is a transport stream with two programs, whose null packets contain their position.
type NumberedTS struct {
	Bytes []byte
	// Due returns when the byte at an offset is to be sent.
	Due func(offset int) time.Duration
}

const tsPacketSize = 188

// NewNumberedTS loops the test clip for 80 s, padded to a constant rate in bit/s. Every 8 s it has a burst of the given
// size on top of that, which stands for a large keyframe.
func NewNumberedTS(t testing.TB, rate, burst int) *NumberedTS {
	dir := t.TempDir()
	RunFFmpeg(t, dir, "-stream_loop", "9", "-i", ClipPath(), "-map", "0:v", "-map", "0:a", "-map", "0:a", "-c", "copy",
		"-program", "st=0:st=1", "-program", "st=2", "-muxrate", strconv.Itoa(rate), "clip.ts")
	clip, err := os.ReadFile(filepath.Join(dir, "clip.ts"))
	proxytest.Must(t, err)
	null := append([]byte{0x47, 0x1f, 0xff, 0x10}, make([]byte, tsPacketSize-4)...)
	steady, burst := rate/tsPacketSize*tsPacketSize, burst/tsPacketSize*tsPacketSize
	ts := &NumberedTS{Due: func(offset int) time.Duration {
		offset = offset/(steady+burst)*steady + min(offset%(steady+burst), steady)
		return time.Duration(offset) * 8 * time.Second / time.Duration(rate)
	}}
	for ; len(clip) > 0; clip = clip[min(steady, len(clip)):] {
		ts.Bytes = append(append(ts.Bytes, clip[:min(steady, len(clip))]...), bytes.Repeat(null, burst/tsPacketSize)...)
	}
	for at := 0; at < len(ts.Bytes); at += tsPacketSize {
		if isNull(ts.Bytes[at:]) {
			binary.BigEndian.PutUint32(ts.Bytes[at+4:], uint32(at))
		}
	}
	return ts
}

func isNull(p []byte) bool { return p[1]&0x1f == 0x1f && p[2] == 0xff }

// Publish sends the stream to an SRT URL with libsrt until the test ends, by a clock of the given speed. It returns
// the time at which that clock starts. more is as for SRTLiveTransmit.
func (ts *NumberedTS) Publish(t testing.TB, url string, speed float64, more ...string) (*proxytest.Process, time.Time) {
	return ts.Pipe(t, SRTLiveTransmit(t, "file://con", url, more...), speed)
}

// Pipe is like Publish, for any command that reads the stream from its standard input.
func (ts *NumberedTS) Pipe(t testing.TB, cmd *exec.Cmd, speed float64) (*proxytest.Process, time.Time) {
	r, w, err := os.Pipe()
	proxytest.Must(t, err)
	defer r.Close()
	cmd.Stdin = r
	p, began := proxytest.Start(t, cmd), time.Now()
	proxytest.Go(t, func(ctx context.Context) {
		defer w.Close()
		defer context.AfterFunc(ctx, p.Kill)() // it may be blocked on its input
		const chunk = 14 * tsPacketSize
		for at := 0; at+chunk <= len(ts.Bytes); at += chunk {
			if !SleepUntil(ctx, began.Add(time.Duration(float64(ts.Due(at))/speed))) {
				p.Kill()
				return
			}
			if _, err := w.Write(ts.Bytes[at : at+chunk]); err != nil {
				return
			}
		}
	})
	return p, began
}

// SRTLiveTransmit returns the command for libsrt's sample program, which exits when its connection ends, unless a
// further argument is -a:yes. It writes file://con to its first extra file.
func SRTLiveTransmit(t testing.TB, from, to string, more ...string) *exec.Cmd {
	proxytest.Need(t, "srt-live-transmit", "srt-tools")
	script := `exec srt-live-transmit "$@"`
	if to == "file://con" {
		script += " >&3"
	}
	if more == nil {
		more = []string{"-a:no"}
	}
	return exec.Command("sh", append(append([]string{"-c", script, "sh", "-chunk:1316"}, more...), from, to)...)
}

// A TSChecker compares what a viewer receives with a NumberedTS, from the first null packet on.
type TSChecker struct {
	Offset  atomic.Int64 // in the stream, of the next byte
	Matched atomic.Int64 // bytes
	Breaks  atomic.Int64 // places where bytes are missing or wrong
	Ended   atomic.Bool
}

// Check reads r until the test ends.
func (ts *NumberedTS) Check(t testing.TB, r io.ReadCloser) *TSChecker {
	c := &TSChecker{}
	proxytest.Go(t, func(ctx context.Context) {
		defer c.Ended.Store(true)
		defer r.Close()
		defer context.AfterFunc(ctx, func() { r.Close() })()
		buf, held, at := make([]byte, 64<<10), 0, -1
		for {
			n, err := r.Read(buf[held:])
			rest := buf[:held+n]
			for ; len(rest) >= tsPacketSize; rest = rest[tsPacketSize:] {
				at = c.compare(ts.Bytes, at, rest[:tsPacketSize])
			}
			if held = copy(buf, rest); err != nil {
				return
			}
		}
	})
	return c
}

// compare returns the offset of the packet after p, which is expected at the offset at. -1 means unknown.
func (c *TSChecker) compare(want []byte, at int, p []byte) int {
	if at < 0 && isNull(p) {
		at = min(int(binary.BigEndian.Uint32(p[4:])), len(want))
	}
	if at < 0 {
		return -1
	}
	if !bytes.HasPrefix(want[at:], p) {
		c.Breaks.Add(1)
		return -1
	}
	c.Matched.Add(tsPacketSize)
	c.Offset.Store(int64(at + tsPacketSize))
	return at + tsPacketSize
}

// Play receives an SRT URL with libsrt until the test ends. more is as for SRTLiveTransmit.
func (ts *NumberedTS) Play(t testing.TB, url string, more ...string) *TSChecker {
	r, w, err := os.Pipe()
	proxytest.Must(t, err)
	defer w.Close()
	cmd := SRTLiveTransmit(t, url, "file://con", more...)
	cmd.ExtraFiles = []*os.File{w}
	p := proxytest.Start(t, cmd)
	t.Cleanup(p.Kill)
	return ts.Check(t, r)
}

// A BadLink describes a relay between SRT callers and one listener. It serves the caller that has sent last.
type BadLink struct {
	Loss  float64 // each way
	RTT   time.Duration
	Speed float64 // if not 0, it scales the caller's timestamps
	IsCut atomic.Bool
}

// maxLosses is how often a BadLink loses one data packet. A latency of five round trips has room for four
// retransmissions. At 5% loss, all of them would be lost about once in 3 million packets, which no receiver can repair.
const maxLosses = 4

// lossCounts are indexed by the first word of a packet, which is the sequence number of data.
type lossCounts map[uint32]int

// add counts a loss, and reports whether it is allowed.
func (c lossCounts) add(word uint32) bool {
	c[word]++
	isControl := word>>31 == 1
	return isControl || c[word] <= maxLosses
}

// Relay forwards to the address to until the test ends, and returns its own address.
func (l *BadLink) Relay(t testing.TB, to string) string {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	udp.SetReceiveBuffer(c, udp.BufferSize)
	type datagram struct {
		b   []byte
		to  netip.AddrPort
		due time.Time
	}
	listener, queue := netip.MustParseAddrPort(to), make(chan datagram, 8192)
	var wg sync.WaitGroup
	t.Cleanup(func() { c.Close(); wg.Wait() })
	wg.Go(func() {
		for d := range queue {
			SleepUntil(t.Context(), d.due)
			c.WriteToUDPAddrPort(d.b, d.to) //nolint:errcheck // one more loss
		}
	})
	wg.Go(func() {
		defer close(queue)
		var caller netip.AddrPort
		losses := lossCounts{}
		for b := make([]byte, 1500); ; {
			n, from, err := c.ReadFromUDPAddrPort(b)
			if err != nil {
				return
			}
			d := datagram{bytes.Clone(b[:n]), caller, time.Now().Add(l.RTT / 2)}
			if from != listener {
				if caller, d.to = from, listener; l.Speed != 0 && n >= 16 {
					binary.BigEndian.PutUint32(d.b[8:], uint32(float64(binary.BigEndian.Uint32(b[8:]))*l.Speed))
				}
			}
			isLost := rand.Float64() < l.Loss && losses.add(binary.BigEndian.Uint32(b))
			if !isLost && !l.IsCut.Load() {
				queue <- d
			}
		}
	})
	return c.LocalAddr().String()
}
