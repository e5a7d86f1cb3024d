package livetest

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"net/url"
	"os"
	"slices"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
)

// TSPackets returns n TS packets on one PID, numbered from first. Each has a PCR of its number in milliseconds.
func TSPackets(first, n int) (ts []byte) {
	for i := first; i < first+n; i++ {
		p := make([]byte, tsrtp.PacketSize)
		copy(p, []byte{
			tsrtp.SyncByte, 1, 0, 0x30 | byte(i&0x0f), 7, 0x10, 0, 0, byte(i * 90 >> 9), byte(i * 90 >> 1),
			byte(i*90&1) << 7, 0, byte(i >> 8), byte(i),
		})
		ts = append(ts, p...)
	}
	return ts
}

// TSNumbers returns the numbers of packets made by TSPackets.
func TSNumbers(ts []byte) (all []int) {
	for ; len(ts) >= tsrtp.PacketSize; ts = ts[tsrtp.PacketSize:] {
		all = append(all, int(ts[12])<<8|int(ts[13]))
	}
	return all
}

// Sequence returns n consecutive integers from first.
func Sequence(first, n int) (all []int) {
	for i := range n {
		all = append(all, first+i)
	}
	return all
}

// RTPPacket returns an RTP packet with timestamp 0 and SSRC 0x01020304.
func RTPPacket(payloadType byte, seq int, ts []byte) []byte {
	return append([]byte{0x80, payloadType, byte(seq >> 8), byte(seq), 0, 0, 0, 0, 1, 2, 3, 4}, ts...)
}

// A TSSink is a live.Sink that sends RTP payloads and loss counts to channels.
type TSSink struct {
	Payloads chan []byte
	Losses   chan int
}

// Packet implements live.Sink.
func (t *TSSink) Packet(_ int, pkt []byte, _ time.Time) {
	t.Payloads <- slices.Clone(pkt[rtp.HeaderLen:])
}

// Report implements live.Sink.
func (t *TSSink) Report(int, uint64, uint32) {}

// Lost implements live.Sink.
func (t *TSSink) Lost(n int) { t.Losses <- n }

// Title implements live.Sink.
func (*TSSink) Title(string) {}

// A FlowSink is a live.Sink that writes to a flow.
type FlowSink struct{ Flow *flow.Flow }

// Packet implements live.Sink.
func (b FlowSink) Packet(track int, pkt []byte, now time.Time) { b.Flow.Packet(track, pkt, now) }

// Report implements live.Sink.
func (b FlowSink) Report(track int, ntp uint64, ts uint32) { b.Flow.SenderReport(track, ntp, ts) }

// Lost implements live.Sink.
func (FlowSink) Lost(int) {}

// Title implements live.Sink.
func (FlowSink) Title(string) {}

// An RTPValidatingSink is a live.Sink that fails the test if a packet is not valid RTP.
type RTPValidatingSink struct{ T *testing.T }

// Packet implements live.Sink.
func (s RTPValidatingSink) Packet(_ int, pkt []byte, _ time.Time) {
	if !rtp.Valid(pkt) {
		s.T.Errorf("a source delivered an invalid RTP packet: % .16x", pkt)
	}
}

// Report implements live.Sink.
func (RTPValidatingSink) Report(int, uint64, uint32) {}

// Lost implements live.Sink.
func (RTPValidatingSink) Lost(int) {}

// Title implements live.Sink.
func (RTPValidatingSink) Title(string) {}

// Damage returns a copy of the transport stream b with up to 50 edits, for fuzzing. An edit is four bytes: a packet
// index, an offset in that packet, and an XOR mask. With an offset beyond the packet, the mask is a length to delete.
func Damage(b, edits []byte) []byte {
	b = bytes.Clone(b)
	for edits = edits[:min(len(edits), 200)]; len(edits) >= 4 && len(b) > 4*tsrtp.PacketSize; edits = edits[4:] {
		at := int(binary.BigEndian.Uint16(edits)) % (len(b)/tsrtp.PacketSize - 2) * tsrtp.PacketSize
		if edits[2] >= tsrtp.PacketSize {
			b = slices.Delete(b, at, at+int(edits[3]))
		} else {
			b[at+int(edits[2])] ^= edits[3]
		}
	}
	return b
}

// A PanickingSink is a live.Sink that panics at its first packet.
type PanickingSink struct{ RTPValidatingSink }

// Packet implements live.Sink.
func (PanickingSink) Packet(int, []byte, time.Time) { panic("injected") }

// Clip returns the 8-second MPEG-TS test clip of package origintest, with H.264 video and AAC audio.
func Clip(t testing.TB) []byte {
	t.Helper()
	for dir := ".."; len(dir) < 30; dir += "/.." {
		if clip, err := os.ReadFile(dir + "/proxy/server/origintest/clip.ts"); err == nil {
			return clip
		}
	}
	t.Fatal("proxy/server/origintest/clip.ts not found")
	return nil
}

// Dial returns a link to an HTTP URL. Its connection is closed when ctx is done.
func Dial(t testing.TB, ctx context.Context, rawURL string) *proxy.Link {
	t.Helper()
	u, err := url.Parse(rawURL)
	proxytest.Must(t, err)
	conn, err := net.Dial("tcp", u.Host)
	proxytest.Must(t, err)
	context.AfterFunc(ctx, func() { conn.Close() })
	return &proxy.Link{Conn: conn, URL: u}
}

// ReadTS runs a source until it has delivered want TS packets or ends, closes it, and returns the packets' numbers.
func ReadTS(ctx context.Context, s live.Source, want int) (got []int, err error) {
	defer s.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sink, done := NewTSSink(), make(chan error, 1)
	go func() { done <- s.Run(ctx, sink) }()
	for len(got) < want {
		select {
		case ts := <-sink.Payloads:
			got = append(got, TSNumbers(ts)...)
		case err := <-done:
			for len(sink.Payloads) > 0 {
				got = append(got, TSNumbers(<-sink.Payloads)...)
			}
			return got, err
		}
	}
	cancel()
	<-done
	return got, nil
}

// NewTSSink returns a sink with room for 1000 RTP packets.
func NewTSSink() *TSSink { return &TSSink{make(chan []byte, 1000), make(chan int, 1000)} }
