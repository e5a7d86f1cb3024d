package sources

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// packets are a transport stream of n packets on one channel, numbered through, each 90 ticks after the other.
func TSPackets(first, n int) (ts []byte) {
	for i := first; i < first+n; i++ {
		p := make([]byte, PacketSize)
		copy(p, []byte{SyncByte, 1, 0, 0x30 | byte(i&0x0f), 7, 0x10, 0, 0, byte(i * 90 >> 9), byte(i * 90 >> 1), byte(i*90&1) << 7, 0, byte(i >> 8), byte(i)})
		ts = append(ts, p...)
	}
	return ts
}

// numbers are those of packets.
func TSNumbers(ts []byte) (all []int) {
	for ; len(ts) >= PacketSize; ts = ts[PacketSize:] {
		all = append(all, int(ts[12])<<8|int(ts[13]))
	}
	return all
}

func Sequence(first, n int) (all []int) {
	for i := range n {
		all = append(all, first+i)
	}
	return all
}

// inRTP puts each piece into a packet of RTP.
func RTPPacket(kind byte, seq int, ts []byte) []byte {
	return append([]byte{0x80, kind, byte(seq >> 8), byte(seq), 0, 0, 0, 0, 1, 2, 3, 4}, ts...)
}

// wide puts n bytes before each packet and m behind it.
func wide(ts []byte, n, m int) (b []byte) {
	for ; len(ts) > 0; ts = ts[PacketSize:] {
		b = append(append(append(b, make([]byte, n)...), ts[:PacketSize]...), make([]byte, m)...)
	}
	return b
}

// A taker is a Sink.
type taker struct {
	ts   chan []byte
	lost chan int
}

func (t *taker) Packet(_ int, pkt []byte, _ time.Time) { t.ts <- slices.Clone(pkt[rtpHeader:]) }
func (t *taker) Report(int, uint64, uint32)            {}
func (t *taker) Lost(n int)                            { t.lost <- n }

func (*taker) Title(string) {}

// receive opens a source for a port of this machine, sends it datagrams, and returns what comes of them until there are
// as many packets as wanted.
func receive(t *testing.T, scheme string, want int, datagrams ...[]byte) (got []int, lost int, err error) {
	t.Helper()
	probe, err := net.ListenPacket("udp4", proxytest.Host()+":0")
	if err != nil {
		t.Fatal(err)
	}
	to := probe.LocalAddr()
	probe.Close() //nolint:errcheck // the port is free now
	u, _ := url.Parse(scheme + "://@" + to.String())
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	sender, err := net.Dial("udp4", to.String())
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	type opened struct {
		s   Source
		err error
	}
	open := make(chan opened, 1)
	go func() {
		s, err := Open(ctx, &proxy.Link{URL: u})
		open <- opened{s, err}
	}()
	proxytest.WaitFor(t, "the source listens", func() bool {
		_, err := sender.Write([]byte{})
		return err == nil && refusesNothing(sender)
	})
	for _, d := range datagrams {
		if _, err := sender.Write(d); err != nil {
			break // it has seen enough, and said so
		}
	}
	o := <-open
	if o.err != nil {
		return nil, 0, o.err
	}
	sink := &taker{make(chan []byte, 1000), make(chan int, 1000)}
	done := make(chan error, 1)
	go func() { done <- o.s.Run(ctx, sink) }()
	for len(got) < want {
		got = append(got, TSNumbers(<-sink.ts)...)
	}
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("Run = %v", err)
	}
	o.s.Close()
	close(sink.lost)
	for n := range sink.lost {
		lost += n
	}
	return got, lost, nil
}

// refusesNothing reports whether somebody listens where a connection leads: else an answer says that nobody does.
func refusesNothing(c net.Conn) bool {
	c.SetReadDeadline(time.Now().Add(10 * time.Millisecond)) //nolint:errcheck // the read says it
	_, err := c.Read(make([]byte, 1))
	ne := net.Error(nil)
	return errors.As(err, &ne) && ne.Timeout()
}

// Whatever the URL says, a transport stream is taken as it comes: raw or in RTP, in packets of any usual size, and cut
// where it may be.
func TestDatagrams(t *testing.T) {
	f := func(what, scheme string, datagrams ...[]byte) {
		t.Helper()
		got, lost, err := receive(t, scheme, 21, datagrams...)
		if err != nil || !slices.Equal(got, Sequence(0, 21)) || lost != 0 {
			t.Errorf("%s: %v, %d lost, %v", what, got, lost, err)
		}
	}
	a, b, c := TSPackets(0, 7), TSPackets(7, 7), TSPackets(14, 7)
	f("raw", "udp", a, b, c)
	f("raw, called RTP", "rtp", a, b, c)
	f("RTP", "rtp", RTPPacket(33, 65535, a), RTPPacket(33, 0, b), RTPPacket(33, 1, c))
	f("RTP, called raw", "udp", RTPPacket(33, 1, a), RTPPacket(33, 2, b), RTPPacket(33, 3, c))
	f("RTP of another type", "rtp", RTPPacket(96, 1, a), RTPPacket(96, 2, b), RTPPacket(96, 3, c))
	f("out of order", "rtp", RTPPacket(33, 1, a), RTPPacket(33, 3, c), RTPPacket(33, 2, b))
	f("each twice", "rtp", RTPPacket(33, 1, a), RTPPacket(33, 1, a), RTPPacket(33, 2, b), RTPPacket(33, 2, b), RTPPacket(33, 3, c))
	f("each twice, raw", "udp", a, a, b, b, c)
	f("with error correction", "rtp", RTPPacket(33, 1, a), RTPPacket(96, 9, b), RTPPacket(33, 2, b), RTPPacket(33, 3, c))
	f("192 bytes", "udp", wide(a, 4, 0), wide(b, 4, 0), wide(c, 4, 0))
	f("204 bytes", "udp", wide(a, 0, 16), wide(b, 0, 16), wide(c, 0, 16))
	f("192 bytes in RTP", "rtp", RTPPacket(33, 1, wide(a, 4, 0)), RTPPacket(33, 2, wide(b, 4, 0)), RTPPacket(33, 3, wide(c, 4, 0)))
	whole := TSPackets(0, 21)
	f("cut anywhere", "udp", whole[:1472], whole[1472:2944], whole[2944:])
}

// What is missing is counted.
func TestLost(t *testing.T) {
	f := func(what string, want int, datagrams ...[]byte) {
		t.Helper()
		got, lost, err := receive(t, "udp", 14, datagrams...)
		if err != nil || !slices.Equal(got, append(Sequence(0, 7), Sequence(14, 7)...)) || lost != want {
			t.Errorf("%s: %v, %d lost, want %d, %v", what, got, lost, want, err)
		}
	}
	f("raw", 7, TSPackets(0, 7), TSPackets(14, 7))
	f("RTP", 100, RTPPacket(33, 1, TSPackets(0, 7)), RTPPacket(33, 102, TSPackets(14, 7)))
}

// What is no transport stream is refused, with what it is.
func TestNoTransportStream(t *testing.T) {
	f := func(what, want string, datagrams ...[]byte) {
		t.Helper()
		_, _, err := receive(t, "udp", 0, datagrams...)
		if r := (*proxy.Refusal)(nil); !errors.As(err, &r) || r.Reason != proxy.OriginBad || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
	picture := make([]byte, 1000)
	f("H.264", "payload type 96", RTPPacket(96, 1, picture), RTPPacket(96, 2, picture))
	text := slices.Repeat([][]byte{slices.Repeat([]byte("no stream "), 140)}, 50)
	f("text", "no MPEG-TS: it begins with 6e 6f", text...)
}
