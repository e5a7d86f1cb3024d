package passthrough

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// receptionReport returns an RTCP receiver report with one report block.
func receptionReport(of uint32, seq uint32, last uint32) []byte {
	b := []byte{0x81, 201, 0, 7, 0, 0, 0, 9}
	b = binary.BigEndian.AppendUint32(b, of)
	b = append(b, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, seq)
	b = append(b, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, last)
	return append(b, 0, 0, 0, 0)
}

// After a failover, RTCP in both directions uses the SSRC, sequence numbers and clock that its receiver knows.
func TestFailoverRewritesRTCP(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playCamera(e, one, overTCP)
	at := time.Unix(1_700_000_000, 0)
	l.write(interleavedFrame(0, rtpPacket(0xaaaa, 100, 9000, nalIDR)))
	p.WantPacket(0xaaaa, 100)
	first := senderReport(0xaaaa, at, 9000)
	l.write(interleavedFrame(1, first))
	p.WantFrame(1, first)
	l.write(interleavedFrame(1, rtp.AppendBye(senderReport(0xaaaa, at, 9100), 0xaaaa)))
	p.WantFrame(1, senderReport(0xaaaa, at, 9100)) // the BYE is withheld from the viewer
	l2, _ := two.acceptFailover(true)
	l2.write(interleavedFrame(1, senderReport(0xbbbb, at, 500))) // dropped, because no RTP has arrived yet
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 7, 500, nalSlice)))
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 8, 900, nalIDR)))
	l2.write(interleavedFrame(1, senderReport(0xbbbb, at.Add(20*time.Millisecond), 900)))
	pkt := p.WantPacket(0xaaaa, 101)
	ch, sr := p.Frame()
	ssrc, ntp, ts, ok := rtp.ParseSenderReport(sr)
	due := at.Add(time.Duration(int32(ts-9100)) * time.Second / 90000) // continues the timeline of the previous report
	if ch != 1 || !ok || ssrc != 0xaaaa || rtp.FromNTP(ntp).Sub(due).Abs() > time.Microsecond ||
		ts != rtp.Timestamp(pkt) {
		t.Errorf("report on channel %d: %x of %08x, time %v, timestamp %d; want %v and timestamp %d", ch, sr, ssrc,
			rtp.FromNTP(ntp), ts, due, rtp.Timestamp(pkt))
	}
	if want := []byte{0x81, 202}; len(sr) < 40 || !slices.Equal(sr[28:30], want) ||
		binary.BigEndian.Uint32(sr[32:]) != 0xaaaa {
		t.Errorf("behind the report: %x", sr)
	}
	e.wantAt(two)
	p.Write(string(interleavedFrame(1, receptionReport(0xaaaa, 0x10065, 4711))))
	f := l2.frame()
	moved := due.Sub(at.Add(20*time.Millisecond)).Seconds() * (1 << 16)
	want := receptionReport(0xbbbb, 0x10008, 4711-uint32(int32(moved)))
	// difference in the LSR field, which must be on the origin's clock
	active := binary.BigEndian.Uint32(f[len(f)-8:]) - binary.BigEndian.Uint32(want[len(want)-8:])
	if f[0] != 1 || !slices.Equal(f[1:len(f)-8], want[:len(want)-8]) || active+2 > 4 {
		t.Errorf("the origin received %x, want %x", f[1:], want)
	}
}

// Without another origin, the viewer receives the RTCP BYE.
func TestByeWithoutOtherOrigin(t *testing.T) {
	one := newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url())
	p, l := playCamera(e, one, overTCP)
	bye := rtp.AppendBye(senderReport(0xaaaa, time.Now(), 9100), 0xaaaa)
	l.write(interleavedFrame(1, bye))
	n := len(bye) - 8
	p.WantFrame(1, bye[:n])
	p.WantFrame(1, bye)
}

// If the new origin has different parameter sets, they are inserted before its keyframe.
func TestFailoverInsertsParameterSets(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playCamera(e, one, overTCP)
	l.write(interleavedFrame(0, rtpPacket(0xaaaa, 100, 9000, nalIDR)))
	p.WantPacket(0xaaaa, 100)
	l.reset()
	l2 := two.accept()
	l2.describeAs(liveSDP(1) + "a=fmtp:96 sprop-parameter-sets=Z0I=,aM4=\r\n")
	l2.setup("88")
	l2.play()
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 65535, 10, nalIDR)))
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 0, 20, nalSlice)))
	var stamps []uint32
	for i, want := range []string{"\x67\x42", "\x68\xce", "\x65\x01\x02\x03", "\x61\x01\x02\x03"} {
		pkt := p.WantPacket(0xaaaa, uint16(101+i))
		if got := string(rtp.Payload(pkt)); got != want {
			t.Errorf("packet %d holds %x, want %x", i, got, want)
		}
		stamps = append(stamps, rtp.Timestamp(pkt))
	}
	if stamps[0] != stamps[2] || stamps[3] != stamps[2]+10 || int32(stamps[0]-9000) <= 0 {
		t.Errorf("timestamps %d", stamps)
	}
}
