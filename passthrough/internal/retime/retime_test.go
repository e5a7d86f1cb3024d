package retime

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/asticode/go-astits"

	"weir/proxy/proxytest"
)

func shifted(t *testing.T, segment []byte, d time.Duration) []byte {
	t.Helper()
	r, growth := Shift(iotest.HalfReader(bytes.NewReader(segment)), d)
	out, err := io.ReadAll(r)
	proxytest.Must(t, err)
	if len(out) != len(segment)+growth {
		t.Fatalf("%d bytes became %d, with a growth of %d", len(segment), len(out), growth)
	}
	return out
}

// mux returns 50 frames, each with a PCR, a DTS and a PTS.
func mux(t testing.TB, first int64) []byte {
	var out bytes.Buffer
	m := astits.NewMuxer(context.Background(), &out)
	proxytest.Must(t, m.AddElementaryStream(astits.PMTElementaryStream{
		ElementaryPID: 256, StreamType: astits.StreamTypeH264Video,
	}))
	m.SetPCRPID(256)
	for i := range int64(50) {
		at := func(lead int64) *astits.ClockReference {
			return &astits.ClockReference{Base: (first + i*3600 + lead) & tickMask}
		}
		pcr := at(-9000)
		pcr.Extension = 299
		_, err := m.WriteData(&astits.MuxerData{
			PID: 256, AdaptationField: &astits.PacketAdaptationField{HasPCR: true, PCR: pcr},
			PES: &astits.PESData{Data: bytes.Repeat([]byte{0, 0, 1, 0xfc}, 300), Header: &astits.PESHeader{
				OptionalHeader: &astits.PESOptionalHeader{
					MarkerBits: 2, PTSDTSIndicator: astits.PTSDTSIndicatorBothPresent, DTS: at(0), PTS: at(7200),
				},
			}},
		})
		proxytest.Must(t, err)
	}
	return out.Bytes()
}

func TestTransportStreamEqualsOneMuxedLater(t *testing.T) {
	for _, first := range []int64{0, 126_000, tickMask - 90_000} {
		for _, d := range []time.Duration{time.Second, 11 * time.Minute, 20 * time.Hour, -time.Minute} {
			want := mux(t, first+d.Milliseconds()*90)
			if !bytes.Equal(shifted(t, mux(t, first), d), want) {
				t.Errorf("from %d by %v: the segments differ", first, d)
			}
			if got := ReadHead(want[:HeadSize]); got != (Head{true, true, Ticks(first).Add(d)}) {
				t.Errorf("from %d by %v: %+v", first, d, got)
			}
		}
	}
}

func TestTicksWrap(t *testing.T) {
	late := Ticks(tickMask - 89_999)
	if early := late.Add(3 * time.Second); early != 180_000 || early.Sub(late) != 3*time.Second ||
		late.Sub(early) != -3*time.Second {
		t.Errorf("%d, %v, %v", early, early.Sub(late), late.Sub(early))
	}
}

// splice returns the packets of a splice_null with padding, which another PID interrupts.
func splice(adjustment uint64, padding int) (packets []byte) {
	section := append([]byte{0xfc, 0x30, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xf0, 0, 0, 0, 0}, make([]byte, padding)...)
	binary.BigEndian.PutUint16(section[1:], 0x3000|uint16(len(section)+1))
	write40(section[4:], adjustment)
	section = binary.BigEndian.AppendUint32(section, updateCRC(^uint32(0), section))
	fill := func(b ...byte) []byte { return append(b, bytes.Repeat([]byte{0xff}, packetSize-len(b))...) }
	flags := byte(0x41)
	for payload := range slices.Chunk(append([]byte{0}, section...), packetSize-4) {
		packets = append(packets, fill(append([]byte{syncByte, flags, 0xf4, 0x10}, payload...)...)...)
		packets = append(packets, fill(syncByte, 0x1f, 0xff, 0x10)...)
		flags = 1
	}
	return packets
}

func TestSpliceKeepsItsPlace(t *testing.T) {
	if crc := updateCRC(^uint32(0), []byte("123456789")); crc != 0x0376e6e7 {
		t.Fatalf("the check value of CRC-32/MPEG-2 is %x", crc)
	}
	for _, padding := range []int{0, 165, 1000} {
		if !bytes.Equal(shifted(t, splice(tickMask, padding), time.Second), splice(89_999, padding)) {
			t.Errorf("with %d bytes of padding, the sections differ", padding)
		}
	}
}

func TestOtherFormats(t *testing.T) {
	const id3 = "ID3\x04\x00\x00\x00\x00\x00\x3fPRIV\x00\x00\x00\x35\x00\x00" +
		"com.apple.streaming.transportStreamTimestamp\x00"
	const cue = "\n\n00:01.000 --> 00:02.000\nX-TIMESTAMP-MAP=MPEGTS:1\n"
	f := func(segment, want string) {
		t.Helper()
		if got := string(shifted(t, []byte(segment), time.Second)); got != want {
			t.Errorf("%q became %q, want %q", segment, got, want)
		}
		if got := ReadHead([]byte(segment)).CanShift; got != (segment != want) {
			t.Errorf("%q: CanShift is %v", segment, got)
		}
	}
	f(id3+"\x00\x00\x00\x01\xff\xff\xff\xff\xff\xf1", id3+"\x00\x00\x00\x00\x00\x01\x5f\x8f\xff\xf1")
	f("WEBVTT"+cue, "WEBVTT\nX-TIMESTAMP-MAP=MPEGTS:90000,LOCAL:00:00:00.000"+cue)
	f("\ufeffWEBVTT\r\nX-TIMESTAMP-MAP=LOCAL:00:00:10.000,MPEGTS:5\r"+cue,
		"\ufeffWEBVTT\r\nX-TIMESTAMP-MAP=LOCAL:00:00:10.000,MPEGTS:90005\r"+cue)
	for _, other := range []string{"", "0123456789abcdef", "\x00\x00\x00\x18styp", "G" + strings.Repeat("x", 4000)} {
		f(other, other)
	}
}

func TestErrorFollowsTheBytesBeforeIt(t *testing.T) {
	broken := errors.New("broken")
	for _, size := range []int{0, 500, 10_001} {
		r, _ := Shift(io.MultiReader(bytes.NewReader(mux(t, 0)[:size]), iotest.ErrReader(broken)), time.Second)
		if out, err := io.ReadAll(r); len(out) != size || err != broken {
			t.Errorf("%d of %d bytes, %v", len(out), size, err)
		}
	}
}

func FuzzShift(f *testing.F) {
	f.Add(mux(f, 0)[:HeadSize])
	f.Add(splice(0, 300))
	f.Add([]byte("WEBVTT\nX-TIMESTAMP-MAP=MPEGTS:1\n\n"))
	f.Fuzz(func(t *testing.T, segment []byte) {
		ReadHead(segment)
		shifted(t, segment, time.Hour)
	})
}
