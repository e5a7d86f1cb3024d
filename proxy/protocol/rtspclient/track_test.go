package rtspclient

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/sys/udp"
)

func TestLossAndReorderCounts(t *testing.T) {
	f := func(lost, reordered uint64, highest uint32, seqs ...uint16) {
		t.Helper()
		var tr track
		for _, s := range seqs {
			tr.stats.observe(packet(s), 1)
		}
		if l, r, h := tr.stats.lost.Load(), tr.stats.reordered.Load(),
			tr.stats.highest.Load(); l != lost || r != reordered || h != highest {
			t.Errorf("%v: %d lost, %d reordered, highest %#x, want %d, %d, %#x", seqs, l, r, h, lost,
				reordered, highest)
		}
	}
	f(0, 0, 3, 1, 2, 3)
	f(2, 0, 4, 1, 4)
	f(1, 1, 4, 1, 4, 3)
	f(0, 2, 4, 1, 4, 3, 2)
	f(1, 1, 4, 1, 4, 3, 3)                 // duplicate
	f(0, 0, 5, 5, 4)                       // older than the first packet
	f(1, 0, 0x10001, 65534, 65535, 1)      // wraps around
	f(0, 1, 0x10000, 65534, 0, 65535)      // late across the wrap
	f(99, 0, 101, 1, 101)                  // gap larger than the window
	f(98, 1, 101, 1, 101, 38)              // oldest number in the window
	f(99, 1, 101, 1, 101, 37)              // older than the window
	f(0, 1, 702, 30000, 700, 701, 702)     // the source restarted
	f(0, 2, 30001, 30000, 700, 900, 30001) // stray packets
	f(19999, 0, 20001, 1, 20001)           // a forward jump counts as loss
}

// A PLAY starts a new sequence, so only later gaps count as loss.
func TestPlayResetsSequence(t *testing.T) {
	var tr track
	tr.stats.observe(packet(1), 1)
	tr.stats.observe(packet(100), 2)
	tr.stats.observe(packet(102), 2)
	if got := tr.stats.lost.Load(); got != 1 {
		t.Errorf("lost = %d, want 1", got)
	}
}

func TestReceiverReport(t *testing.T) {
	var tr track
	read := func(now time.Duration) *rtcp.ReceiverReport {
		t.Helper()
		ps, err := rtcp.Unmarshal(tr.appendReport(nil, 5, now))
		if err != nil || len(ps) != 2 {
			t.Fatalf("report is %v, %v", ps, err)
		}
		if err := rtcp.CompoundPacket(ps).Validate(); err != nil {
			t.Error(err)
		}
		return ps[0].(*rtcp.ReceiverReport)
	}
	if r := read(0); r.SSRC != 5 || len(r.Reports) != 0 {
		t.Errorf("before the first packet: %+v", r)
	}
	tr.stats.observe(packet(65535), 1)
	tr.observeRTCP(rtp.SenderReport{SSRC: 7, Time: time.Unix(1, 1<<29)}.Append(nil, "x"), time.Second)
	read(time.Second)
	tr.stats.observe(packet(3), 1)
	b := read(1500 * time.Millisecond).Reports[0]
	want := rtcp.ReceptionReport{SSRC: 7, FractionLost: 3 * 256 / 4, TotalLost: 3, LastSequenceNumber: 0x10003,
		LastSenderReport: uint32(rtp.NTP(time.Unix(1, 1<<29)) >> 16), Delay: 1 << 15}
	if b != want {
		t.Errorf("report %+v, want %+v", b, want)
	}
	if b := read(2 * time.Second).Reports[0]; b.FractionLost != 0 || b.TotalLost != 3 {
		t.Errorf("report with nothing new %+v", b)
	}
}

func FuzzRTCP(f *testing.F) {
	f.Add(rtp.AppendBye(rtp.SenderReport{SSRC: 7}.Append(nil, "x"), 7))
	f.Add([]byte{0x9f, 203, 0, 1, 0, 0, 0, 7})
	f.Fuzz(func(_ *testing.T, b []byte) {
		var tr track
		tr.observeRTCP(b, 0)
	})
}

// endlessClient returns a Client that reads a looping interleaved stream with a keyframe every ten frames.
func endlessClient() *Client {
	var once []byte
	for i := range uint16(10) {
		p := packet(i)
		if i == 0 {
			p[12] = 0x65
		}
		once = append(once, frame(0, append(p, make([]byte, 1200)...))...)
	}
	v := &Client{
		start: time.Now(), detectsKeyframes: true,
		tracks: []*track{{codec: rtp.H264, media: sdp.Media{Format: sdp.Format{Encoding: "H264"}}}},
	}
	v.conn.br = bufio.NewReaderSize(&loopReader{once: once}, bufferSize)
	v.conn.msgs = wire.NewReader(v.conn.br)
	v.route[0] = 1
	return v
}

type loopReader struct {
	once []byte
	rest bytes.Reader
}

func (e *loopReader) Read(b []byte) (int, error) {
	if e.rest.Len() == 0 {
		e.rest.Reset(e.once)
	}
	return e.rest.Read(b)
}

func TestReadingAllocatesNothing(t *testing.T) {
	v := endlessClient()
	v.opts.OnPacket = func(int, []byte) {}
	if n := testing.AllocsPerRun(1000, func() {
		if err := v.readMessage(); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations per frame, want 0", n)
	}
}

// datagramLoop returns a function that sends one RTP packet over loopback UDP and has a Client read it.
func datagramLoop(t testing.TB) (next func()) {
	v := endlessClient()
	pair, err := udp.Listen(net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pair.Close)
	sock, other := pair.RTP, pair.RTCP
	tr, handle := v.tracks[0], v.handleRTP
	tr.udp.peer = netip.MustParseAddr("127.0.0.1")
	to, pkt, buf := sock.LocalAddr().(*net.UDPAddr).AddrPort(), append(packet(0), make([]byte, 1200)...),
		make([]byte, bufferSize)
	var seq uint16
	return func() {
		binary.BigEndian.PutUint16(pkt[2:], seq)
		seq++
		if _, err := other.WriteToUDPAddrPort(pkt, to); err != nil {
			t.Fatal(err)
		}
		if err := tr.readDatagram(sock, buf, handle); err != nil {
			t.Fatal(err)
		}
	}
}

func TestReadingUDPAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(1000, datagramLoop(t)); n != 0 {
		t.Errorf("%v allocations per datagram, want 0", n)
	}
}

// BenchmarkDatagram measures the cost of receiving a packet over UDP, including sending it.
func BenchmarkDatagram(b *testing.B) {
	next := datagramLoop(b)
	b.ReportAllocs()
	for b.Loop() {
		next()
	}
}

// BenchmarkFrame measures the cost of receiving an interleaved packet, without the kernel.
func BenchmarkFrame(b *testing.B) {
	f := func(name string, codec rtp.Codec) {
		b.Run(name, func(b *testing.B) {
			v := endlessClient()
			v.tracks[0].codec = codec
			b.ReportAllocs()
			for b.Loop() {
				if err := v.readMessage(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	f("playing", rtp.H264)
	f("before-key-frame", rtp.Other) // every packet is checked for a keyframe
}
