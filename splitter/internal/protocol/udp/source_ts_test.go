package udp

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// padPackets adds n bytes before and m bytes after each TS packet.
func padPackets(ts []byte, n, m int) (b []byte) {
	for ; len(ts) > 0; ts = ts[tsrtp.PacketSize:] {
		b = append(append(append(b, make([]byte, n)...), ts[:tsrtp.PacketSize]...), make([]byte, m)...)
	}
	return b
}

// freeAddr returns a local UDP address that is not in use.
func freeAddr(t *testing.T) netip.AddrPort {
	t.Helper()
	probe, err := net.ListenPacket("udp4", proxytest.Host()+":0")
	proxytest.Must(t, err)
	defer probe.Close()
	return netip.MustParseAddrPort(probe.LocalAddr().String())
}

// receive opens a source on a local port and sends it datagrams. It returns the numbers of the first want TS packets,
// and the loss count.
func receive(t *testing.T, scheme string, want int, datagrams ...[]byte) (got []int, lost int, err error) {
	t.Helper()
	to := freeAddr(t)
	u, _ := url.Parse(scheme + "://@" + to.String())
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	sender, err := net.Dial("udp4", to.String())
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	type opened struct {
		s   live.Source
		err error
	}
	open := make(chan opened, 1)
	go func() {
		s, err := OpenTS(ctx, &proxy.Link{URL: u}, live.OpenSourceOptions{})
		open <- opened{s, err}
	}()
	proxytest.WaitFor(t, "the source listens", func() bool {
		_, err := sender.Write([]byte{})
		return err == nil && isListening(sender)
	})
	for _, d := range datagrams {
		if _, err := sender.Write(d); err != nil {
			break // the source has failed and closed its socket
		}
	}
	o := <-open
	if o.err != nil {
		return nil, 0, o.err
	}
	sink := livetest.NewTSSink()
	done := make(chan error, 1)
	go func() { done <- o.s.Run(ctx, sink) }()
	for len(got) < want {
		got = append(got, livetest.TSNumbers(<-sink.Payloads)...)
	}
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("Run = %v", err)
	}
	o.s.Close()
	close(sink.Losses)
	for n := range sink.Losses {
		lost += n
	}
	return got, lost, nil
}

// isListening reports whether the last datagram caused no ICMP port unreachable error.
func isListening(c net.Conn) bool {
	c.SetReadDeadline(time.Now().Add(10 * time.Millisecond)) //nolint:errcheck // the read reports it
	_, err := c.Read(make([]byte, 1))
	ne := net.Error(nil)
	return errors.As(err, &ne) && ne.Timeout()
}

// MPEG-TS is detected whatever the URL's scheme: raw or in RTP, in packets of 188, 192 or 204 bytes, and at any
// alignment.
func TestTSEncapsulations(t *testing.T) {
	f := func(desc, scheme string, datagrams ...[]byte) {
		t.Helper()
		got, lost, err := receive(t, scheme, 21, datagrams...)
		if err != nil || !slices.Equal(got, livetest.Sequence(0, 21)) || lost != 0 {
			t.Errorf("%s: %v, %d lost, %v", desc, got, lost, err)
		}
	}
	a, b, c := livetest.TSPackets(0, 7), livetest.TSPackets(7, 7), livetest.TSPackets(14, 7)
	f("raw", "udp", a, b, c)
	f("raw at an rtp URL", "rtp", a, b, c)
	f("RTP", "rtp", livetest.RTPPacket(33, 65535, a), livetest.RTPPacket(33, 0, b), livetest.RTPPacket(33, 1, c))
	f("RTP at a udp URL", "udp", livetest.RTPPacket(33, 1, a), livetest.RTPPacket(33, 2, b),
		livetest.RTPPacket(33, 3, c))
	f("RTP with another payload type", "rtp", livetest.RTPPacket(96, 1, a), livetest.RTPPacket(96, 2, b),
		livetest.RTPPacket(96, 3, c))
	f("out of order", "rtp", livetest.RTPPacket(33, 1, a), livetest.RTPPacket(33, 3, c), livetest.RTPPacket(33, 2, b))
	f("duplicates", "rtp", livetest.RTPPacket(33, 1, a), livetest.RTPPacket(33, 1, a), livetest.RTPPacket(33, 2, b),
		livetest.RTPPacket(33, 2, b), livetest.RTPPacket(33, 3, c))
	f("raw duplicates", "udp", a, a, b, b, c)
	f("with FEC packets", "rtp", livetest.RTPPacket(33, 1, a), livetest.RTPPacket(96, 9, b),
		livetest.RTPPacket(33, 2, b), livetest.RTPPacket(33, 3, c))
	f("192 bytes", "udp", padPackets(a, 4, 0), padPackets(b, 4, 0), padPackets(c, 4, 0))
	f("204 bytes", "udp", padPackets(a, 0, 16), padPackets(b, 0, 16), padPackets(c, 0, 16))
	f("192 bytes in RTP", "rtp", livetest.RTPPacket(33, 1, padPackets(a, 4, 0)),
		livetest.RTPPacket(33, 2, padPackets(b, 4, 0)), livetest.RTPPacket(33, 3, padPackets(c, 4, 0)))
	whole := livetest.TSPackets(0, 21)
	f("unaligned datagrams", "udp", whole[:1472], whole[1472:2944], whole[2944:])
}

func TestLossIsCounted(t *testing.T) {
	f := func(desc string, want int, datagrams ...[]byte) {
		t.Helper()
		got, lost, err := receive(t, "udp", 14, datagrams...)
		if err != nil || !slices.Equal(got, append(livetest.Sequence(0, 7), livetest.Sequence(14, 7)...)) ||
			lost != want {
			t.Errorf("%s: %v, %d lost, want %d, %v", desc, got, lost, want, err)
		}
	}
	f("raw", 7, livetest.TSPackets(0, 7), livetest.TSPackets(14, 7))
	f("RTP", 100*7, livetest.RTPPacket(33, 1, livetest.TSPackets(0, 7)),
		livetest.RTPPacket(33, 102, livetest.TSPackets(14, 7)))
}

// Other data is refused with an error that describes it.
func TestNonTSIsRefused(t *testing.T) {
	f := func(desc, want string, datagrams ...[]byte) {
		t.Helper()
		_, _, err := receive(t, "udp", 0, datagrams...)
		if r := (*proxy.Refusal)(nil); !errors.As(err, &r) || r.Reason != proxy.OriginBad ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", desc, err, want)
		}
	}
	frame := make([]byte, 1000)
	f("H.264", "payload type 96", livetest.RTPPacket(96, 1, frame), livetest.RTPPacket(96, 2, frame))
	text := slices.Repeat([][]byte{slices.Repeat([]byte("no stream "), 140)}, 50)
	f("text", "not MPEG-TS: the first starts with 6e 6f", text...)
}

// Sources at the same unicast port all get every datagram. The port stays open until the last one has left.
func TestSourcesSharePort(t *testing.T) {
	at := udp.ListenConfig{At: freeAddr(t)}
	sender, err := net.Dial("udp4", at.At.String())
	proxytest.Must(t, err)
	defer sender.Close()
	subscribe := func() (<-chan string, func()) {
		got := make(chan string, 2)
		sub := &socketSubscriber{receive: func(b []byte) { got <- string(b) }, fail: func(error) {}}
		leave, err := sub.subscribe(at)
		proxytest.Must(t, err)
		t.Cleanup(leave)
		return got, leave
	}
	f := func(datagram string, to ...<-chan string) {
		t.Helper()
		_, err := sender.Write([]byte(datagram))
		proxytest.Must(t, err)
		for _, got := range to {
			proxytest.WaitFor(t, datagram, func() bool { return len(got) > 0 && <-got == datagram })
		}
	}
	one, leaveOne := subscribe()
	two, leaveTwo := subscribe()
	f("for both", one, two)
	leaveOne()
	f("for the second", two)
	leaveTwo()
	three, _ := subscribe()
	f("for a new socket", three)
	if len(one)+len(two) > 0 {
		t.Error("a source got a datagram after it had left")
	}
}

func TestEarlyDatagramsAreBounded(t *testing.T) {
	d, datagram := &tsSource{}, make([]byte, maxDatagram)
	for range 2 * maxEarly / maxDatagram {
		d.onDatagram(datagram)
	}
	if got := len(d.early) * maxDatagram; got != maxEarly {
		t.Errorf("%d bytes are kept, want %d", got, maxEarly)
	}
}
