package frames

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpav1"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpvp9"
	pion "github.com/pion/rtp"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

func newPacket(seq int, ts uint32, marker bool, payload []byte) []byte {
	pkt := binary.BigEndian.AppendUint32([]byte{0x80, 96, byte(seq >> 8), byte(seq)}, ts)
	if marker {
		pkt[1] |= 0x80
	}
	return append(append(pkt, 0, 0, 0, 1), payload...)
}

func fromBase64(list string) (sets [][]byte) {
	for s := range strings.SplitSeq(list, ",") {
		b, _ := base64.StdEncoding.DecodeString(s)
		sets = append(sets, b)
	}
	return sets
}

// A testCodec has the parameter sets of a codec, and the first bytes of its slices.
type testCodec struct {
	name               string
	sets               [][]byte
	key, delta         string
	moreKey, moreDelta string // slices other than a frame's first
}

var (
	testH264 = testCodec{"H264", fromBase64("Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA="),
		"\x65\x88", "\x41\x9a", "\x65\x41", "\x41\x41"}
	testH265 = testCodec{"H265", fromBase64("QAEMAf//AWAAAAMAkAAAAwAAAwAelZgJ," +
		"QgEBAWAAAAMAkAAAAwAAAwAeoCCBBZZWaSTK8BaAgAAAAwCAAAADAoQ=,RAHBcrQiQA=="),
		"\x26\x01\xaf", "\x02\x01\xd0", "\x26\x01\x2f", "\x02\x01\x50"}
	testAV1 = testCodec{"AV1", [][]byte{{8, 0, 0, 0, 66, 167, 191, 228, 96, 13, 0, 64}},
		"\x30\x10", "\x30\x30", "\x20\x01", "\x20\x01"}
	testVP9 = testCodec{"VP9", nil, "\x82\x49\x83\x42\x00\x77\xf0\x32\x34", "\x86\x00", "\x86\x01", "\x86\x01"}
)

const (
	testGOP    = 4
	testFrames = 4*testGOP + 1
)

// units returns the NAL units, OBUs or VP9 frames of frame n. Even frames need several packets per slice.
func (c *testCodec) units(n, slicesPerFrame int) (units [][]byte) {
	first, more := c.delta, c.moreDelta
	if n%testGOP == 0 {
		first, more, units = c.key, c.moreKey, slices.Clone(c.sets)
	}
	for i := range slicesPerFrame {
		text := fmt.Sprintf("frame %02d, slice %d;", n, i)
		units, first = append(units, []byte(first+strings.Repeat(text, 13-n%2*12))), more
	}
	return units
}

// payloads packetizes the units of one frame.
func (c *testCodec) payloads(t testing.TB, units [][]byte) (all [][]byte) {
	add := func(packets []*pion.Packet, err error) {
		proxytest.Must(t, err)
		for _, p := range packets {
			all = append(all, p.Payload)
		}
	}
	if c.name == "AV1" {
		e := rtpav1.Encoder{PayloadMaxSize: 100}
		proxytest.Must(t, e.Init())
		add(e.Encode(units))
		return all
	}
	for _, unit := range units {
		if c.name == "VP9" {
			e := rtpvp9.Encoder{PayloadMaxSize: 100}
			proxytest.Must(t, e.Init())
			add(e.Encode(unit))
			continue
		}
		(&Packetizer{Most: 100}).WriteNAL(rtp.CodecOf(c.name), unit, 0, false, func(pkt []byte) {
			all = append(all, bytes.Clone(rtp.Payload(pkt)))
		})
	}
	return all
}

// stream returns the packets of testFrames frames, 3600 ticks apart.
func stream(payloads func(frame int) [][]byte, hasMarkers bool) (packets [][]byte) {
	for n := range testFrames {
		all := payloads(n)
		for i, p := range all {
			packets = append(packets, newPacket(len(packets)-20, uint32(3600*n), hasMarkers && i == len(all)-1, p))
		}
	}
	return packets
}

func (c *testCodec) stream(t testing.TB, slicesPerFrame int, hasMarkers bool) [][]byte {
	return stream(func(n int) [][]byte { return c.payloads(t, c.units(n, slicesPerFrame)) }, hasMarkers)
}

func (c *testCodec) depacketize(t *testing.T, packets [][]byte) (all []media.Frame, err error) {
	v := NewVideoDepacketizer(parseMedia(t, "video", c.name+"/90000", "x=y"))
	for _, pkt := range packets {
		if u := v.Push(pkt); u != nil {
			all = append(all, *u)
			all[len(all)-1].Data = bytes.Clone(u.Data)
		}
	}
	return all, v.Err()
}

// frameNumber returns the number that a test frame carries in its slices.
func frameNumber(u media.Frame) int {
	_, rest, _ := bytes.Cut(u.Data, []byte("frame "))
	return atoi(string(rest[:min(2, len(rest))]))
}

// Whichever packets are lost, the frames that come out are whole, follow the frames that they refer to, and resume at
// the next keyframe.
func TestPacketLoss(t *testing.T) {
	for _, c := range []testCodec{testH264, testH265, testAV1, testVP9} {
		for variant := range 4 {
			slicesPerFrame, hasMarkers := 1+variant%2*2, variant < 2
			packets := c.stream(t, slicesPerFrame, hasMarkers)
			whole, err := c.depacketize(t, packets)
			if len(whole) != testFrames-1 || err != nil {
				t.Fatalf("%s, variant %d: %d frames without loss: %v", c.name, variant, len(whole), err)
			}
			for i := 0; int(rtp.Timestamp(packets[i])) < 2*testGOP*3600; i++ {
				for _, n := range []int{1, 2, 5} {
					got, _ := c.depacketize(t, slices.Delete(slices.Clone(packets), i, i+n))
					if err := checkRecovery(got, whole, int(rtp.Timestamp(packets[i+n-1]))/3600); err != nil {
						t.Fatalf("%s, variant %d, %d packets lost from %d on: %v", c.name, variant, n, i, err)
					}
				}
			}
		}
	}
}

func checkRecovery(got, whole []media.Frame, lastDamaged int) error {
	resumeAt, resumed := (lastDamaged/testGOP+1)*testGOP, 0
	for i, u := range got {
		n := frameNumber(u)
		want := whole[n]
		_, gotSlices, _ := bytes.Cut(u.Data, []byte("frame ")) // in-band parameter sets may differ
		_, wantSlices, _ := bytes.Cut(want.Data, []byte("frame "))
		switch {
		case !bytes.Equal(gotSlices, wantSlices) || u.IsKey != want.IsKey:
			return fmt.Errorf("frame %d is damaged: %q", n, u.Data)
		case !u.IsKey && (i == 0 || frameNumber(got[i-1]) != n-1):
			return fmt.Errorf("frame %d lacks its reference", n)
		case i > 0 && !u.IsAfterGap && u.DTS != got[i-1].DTS+got[i-1].Duration:
			return fmt.Errorf("an unmarked gap precedes frame %d", n)
		case n >= resumeAt:
			resumed++
		}
	}
	if resumed != len(whole)-resumeAt {
		return fmt.Errorf("only %d frames from keyframe %d on", resumed, resumeAt)
	}
	return nil
}

// Irregular packets that lose no video cost no frame.
func TestHarmlessIrregularities(t *testing.T) {
	c := testH264
	want, _ := c.depacketize(t, c.stream(t, 2, true))
	f := func(name string, change func(i int, pkt []byte) [][]byte) {
		t.Helper()
		var packets [][]byte
		for i, pkt := range c.stream(t, 2, true) {
			packets = append(packets, change(i, pkt)...)
		}
		got, _ := c.depacketize(t, packets)
		if !slices.EqualFunc(got, want, isSameFrame) {
			t.Errorf("%s: %d frames, or other ones", name, len(got))
		}
	}
	f("duplicates", func(_ int, pkt []byte) [][]byte { return [][]byte{pkt, pkt} })
	f("markers on all packets", func(_ int, pkt []byte) [][]byte { pkt[1] |= 0x80; return [][]byte{pkt} })
	f("one marker missing", func(_ int, pkt []byte) [][]byte {
		if rtp.Timestamp(pkt) == 6*3600 {
			pkt[1] &= 0x7f
		}
		return [][]byte{pkt}
	})
	f("no end bit on a frame's last fragment", func(_ int, pkt []byte) [][]byte {
		if p := rtp.Payload(pkt); rtp.Marker(pkt) && p[0]&31 == 28 {
			p[1] &^= 0x40
		}
		return [][]byte{pkt}
	})
	f("sequence numbers skipped between frames", func(i int, pkt []byte) [][]byte {
		binary.BigEndian.PutUint16(pkt[2:], uint16(i+max(0, int(rtp.Timestamp(pkt)/3600)-1)))
		return [][]byte{pkt}
	})
}

func isSameFrame(a, b media.Frame) bool {
	return bytes.Equal(a.Data, b.Data) && a.IsKey == b.IsKey && a.PTS == b.PTS
}

// A source that disconnects leaves a frame unfinished, but no gap in the sequence numbers.
func TestFrameCutOffWithoutGap(t *testing.T) {
	c := testH265
	whole, _ := c.depacketize(t, c.stream(t, 2, true))
	for keep := 1; keep < len(c.payloads(t, c.units(testGOP, 2))); keep++ {
		got, _ := c.depacketize(t, slices.Collect(func(yield func([]byte) bool) {
			seq, kept := 0, 0
			for _, pkt := range c.stream(t, 2, true) {
				if n := rtp.Timestamp(pkt) / 3600; n/testGOP == 1 {
					if kept++; kept > keep {
						continue
					}
				}
				seq++
				yield(newPacket(seq, rtp.Timestamp(pkt), rtp.Marker(pkt), rtp.Payload(pkt)))
			}
		}))
		if err := checkRecovery(got, whole, testGOP); err != nil {
			t.Errorf("cut after %d packets: %v", keep, err)
		}
	}
}

// A source that reconnects may begin at a keyframe's second slice, with no gap in the sequence numbers.
func TestKeyframeWithoutFirstSlice(t *testing.T) {
	c := testH264
	got, _ := c.depacketize(t, stream(func(n int) [][]byte {
		units := c.units(n, 2)
		if n == testGOP {
			units = units[len(units)-1:]
		}
		return c.payloads(t, units)
	}, true))
	if n := frameNumber(got[testGOP]); n != 2*testGOP {
		t.Errorf("frame %d follows the first GOP", n)
	}
}

// If no frame seems to begin at macroblock 0, as with scrambled slice headers, that is no sign of damage.
func TestFramesThatNeverStartAtTheFirstMacroblock(t *testing.T) {
	c := testH264
	var count [2]int
	for i := range count {
		got, _ := c.depacketize(t, stream(func(n int) [][]byte {
			units := c.units(n, 2)
			if i == 1 {
				units = slices.Delete(units, len(units)-2, len(units)-1)
			}
			return c.payloads(t, units)
		}, true))
		count[i] = len(got)
	}
	if count[0] == 0 || count[1] != count[0] {
		t.Errorf("got %d frames without first slices, and %d with", count[1], count[0])
	}
}

// A stream with only one keyframe resumes at a recovery point or an I-frame.
func TestLossWithoutKeyframes(t *testing.T) {
	for _, resume := range [][]string{{"\x06\x06\x01\xc4\x80", "\x41\x9aframe 12"}, {"\x41\x88frame 12"}} {
		c := testH264
		packets := stream(func(n int) (units [][]byte) {
			switch n {
			case 0:
				return c.payloads(t, c.units(0, 1))
			case 12:
				for _, unit := range resume {
					units = append(units, []byte(unit))
				}
				return units
			}
			return [][]byte{fmt.Appendf(nil, "%sframe %02d", c.delta, n)}
		}, true)
		for _, pkt := range packets {
			binary.BigEndian.PutUint32(pkt[4:], 25*rtp.Timestamp(pkt)) // 1 fps
		}
		packets = slices.DeleteFunc(packets, func(p []byte) bool { return rtp.Timestamp(p) == 10*90000 })
		got, _ := c.depacketize(t, packets)
		if len(got) != 14 || frameNumber(got[10]) != 12 {
			t.Errorf("%q: %d frames", resume, len(got))
		}
	}
}

// NAL units with start codes before or between them give the same frames as separate ones, and the GOP cache finds
// their keyframes and parameter sets.
func TestStartCodesInPayloads(t *testing.T) {
	for _, c := range []testCodec{testH264, testH265} {
		kind := rtp.CodecOf(c.name)
		want, _ := c.depacketize(t, c.stream(t, 2, true))
		forms := map[string]func(b []byte) [][]byte{
			"single":     func(b []byte) [][]byte { return [][]byte{b} },
			"fragmented": func(b []byte) [][]byte { return c.payloads(t, [][]byte{b}) },
			"aggregated": func(b []byte) [][]byte {
				header := map[rtp.Codec][]byte{rtp.H264: {24}, rtp.H265: {48 << 1, 1}}[kind]
				return [][]byte{append(binary.BigEndian.AppendUint16(header, uint16(len(b))), b...)}
			},
		}
		for name, packetize := range forms {
			for _, codes := range [][2]string{
				{"", "\x00\x00\x01"}, {"", "\x00\x00\x00\x01"}, {"\x00\x00\x01", "\x00\x00\x01"},
				{"\x00\x00\x00\x01", "\x00\x00\x00\x01"},
			} {
				payloads := func(n int) [][]byte {
					return packetize(append([]byte(codes[0]), bytes.Join(c.units(n, 2), []byte(codes[1]))...))
				}
				got, _ := c.depacketize(t, stream(payloads, true))
				key := payloads(0)[0]
				if !slices.EqualFunc(got, want, isSameFrame) {
					t.Errorf("%s, %s, %q: %d frames, or other ones", c.name, name, codes, len(got))
				}
				if !kind.IsKey(key) || kind.IsFramePrefix(key) || !kind.HasParameterSets(key) ||
					slices.ContainsFunc(payloads(2), kind.IsKey) ||
					!slices.EqualFunc(kind.UpdateParameterSets(nil, key), c.sets, bytes.Equal) {
					t.Errorf("%s, %s, %q: keyframe detection fails", c.name, name, codes)
				}
			}
		}
		sprop := base64.RawStdEncoding.EncodeToString(append([]byte{0, 0, 0, 1}, bytes.Join(c.sets, startCode)...))
		if got := rtp.ParseParameterSets("sprop-parameter-sets=" + sprop); !slices.EqualFunc(got, c.sets, bytes.Equal) {
			t.Errorf("%s: the SDP has the parameter sets %x", c.name, got)
		}
	}
}

// A source that begins to send start codes late is noticed at its next keyframe.
func TestLateStartCodes(t *testing.T) {
	u, c := videoFrameAssembler{codec: rtp.H264}, testH264
	for range 2 * trustedAfter {
		u.addNALs([]byte(c.delta))
	}
	for _, pair := range [][2]string{{c.key, c.moreKey}, {c.delta, c.moreDelta}} {
		u.reset()
		if u.addNALs([]byte(pair[0] + "\x00\x00\x01" + pair[1])); u.slices != 2 {
			t.Errorf("%q: %d slices", pair, u.slices)
		}
	}
}

// A source that begins to join slices only between keyframes is noticed too.
func TestLateStartCodesInDeltaFrames(t *testing.T) {
	u, c := videoFrameAssembler{codec: rtp.H264}, testH264
	for range 1000 {
		u.addNALs([]byte(c.delta))
	}
	for n := range 2 * spotCheckInterval {
		u.reset()
		u.addNALs([]byte(c.delta + "\x00\x00\x01" + c.moreDelta))
		if n >= spotCheckInterval && u.slices != 2 {
			t.Fatalf("frame %d has %d slices", n, u.slices)
		}
	}
}

func TestLenientSPS(t *testing.T) {
	f := func(name string, c testCodec, sps []byte, width int) {
		t.Helper()
		sets := slices.Clone(c.sets)
		sets[len(sets)-2] = sps
		if l, err := media.ParseVideoParams(rtp.CodecOf(c.name), sets); l.Width != width ||
			errors.Is(err, codec.ErrBadSPS) != (width == 0) {
			t.Errorf("%s, %s: width %d, %v", c.name, name, l.Width, err)
		}
	}
	avc, hevc := testH264.sets[0], testH265.sets[1]
	for n := 12; n <= len(avc); n++ {
		f("cut within the VUI", testH264, avc[:n], 1920)
	}
	for n := 24; n <= len(hevc); n++ {
		f("cut after the size", testH265, hevc[:n], 64)
	}
	f("cut before the size", testH264, avc[:6], 0)
	f("cut before the size", testH265, hevc[:20], 0)
	f("a sub-layer with a profile and a level", testH265,
		slices.Concat([]byte{0x42, 1, 3}, hevc[3:18], []byte{0xc0, 0}, bytes.Repeat([]byte{1}, 12), hevc[18:]), 64)
}

// Until there is a frame, Err gives the reason and the codec.
func TestVideoErr(t *testing.T) {
	f := func(c testCodec, change func(packets [][]byte) [][]byte, want string) {
		t.Helper()
		_, err := c.depacketize(t, change(c.stream(t, 1, true)))
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	all := func(p [][]byte) [][]byte { return p }
	noSets, badSPS := testH265, testH264
	noSets.sets, badSPS.sets = nil, [][]byte{testH264.sets[0][:6], testH264.sets[1]}
	f(testVP9, func([][]byte) [][]byte { return nil }, "VP9 video: waiting for a keyframe")
	f(noSets, all, "H.265 video: no parameter sets yet")
	f(badSPS, all, "H.264 video: cannot parse the SPS")
	f(testH264, func(p [][]byte) [][]byte { return slices.Delete(p, 3, 4)[:8] },
		"H.264 video: waiting for a keyframe without packet loss")
}

// A camera whose timestamps stand still sends one frame that never ends. Its buffer stops at maxFrameSize.
func TestUnendingFrameIsBounded(t *testing.T) {
	for name, start := range map[string]string{"H264": "\x65\x88", "AV1": "\x10\x30\x10"} {
		v := NewVideoDepacketizer(parseMedia(t, "video", name+"/90000", "x=y"))
		pkt := newPacket(0, 0, false, []byte(start+strings.Repeat("x", 60000)))
		for i := range 2 * maxFrameSize / len(pkt) {
			binary.BigEndian.PutUint16(pkt[2:], uint16(i))
			v.Push(pkt)
		}
		if n := len(v.current.data); n < maxFrameSize/2 || n > maxFrameSize+len(pkt) {
			t.Errorf("%s: the frame has %d MiB", name, n>>20)
		}
	}
}

// FuzzVideo puts a payload into a valid stream, and parses it as an SPS and as a sequence header.
func FuzzVideo(f *testing.F) {
	codecs := []testCodec{testH264, testH265, testAV1, testVP9}
	var streams [][][]byte
	for i, c := range codecs {
		streams = append(streams, c.stream(f, 2, true))
		for at, pkt := range streams[i][:8] {
			f.Add(byte(i), byte(at+1), rtp.Payload(pkt))
		}
	}
	f.Add(byte(0), byte(9), []byte{0x18, 0, 2, 0x67, 0, 0, 5, 0, 0, 1, 0x65, 2})
	f.Fuzz(func(t *testing.T, which, at byte, payload []byte) {
		c, packets := codecs[which%4], slices.Clone(streams[which%4])
		i := int(at) % len(packets)
		packets[i] = append(packets[i][:rtp.HeaderLen:rtp.HeaderLen], payload...)
		got, _ := c.depacketize(t, packets)
		for _, u := range got {
			var again []byte
			for nal := range codec.NALUnits(u.Data) {
				again = codec.AppendNAL(again, nal)
			}
			if len(u.Data) == 0 || which%4 < 2 && !bytes.Equal(again, u.Data) {
				t.Fatalf("invalid sample %x", u.Data)
			}
		}
		for kind, sets := range map[rtp.Codec][][]byte{
			rtp.H264: {append([]byte{0x67}, payload...), {0x68, 1}}, rtp.AV1: {payload}, rtp.VP9: {payload},
			rtp.H265: {{0x40, 1}, append([]byte{0x42, 1}, payload...), {0x44, 1}},
		} {
			media.ParseVideoParams(kind, sets) //nolint:errcheck // only panics matter
		}
	})
}

func BenchmarkDepacketizeH264(b *testing.B) {
	v := &VideoDepacketizer{Rate: 90000, current: videoFrameAssembler{codec: rtp.H264, sets: testH264.sets}}
	w, nal := Packetizer{Most: 1400}, make([]byte, 28000)
	rand.NewChaCha8([32]byte{}).Read(nal) //nolint:errcheck // never fails
	b.SetBytes(int64(len(nal)))
	for ts := uint32(0); b.Loop(); ts += 3600 {
		if copy(nal, testH264.delta); ts%(50*3600) == 0 {
			copy(nal, testH264.key)
		}
		w.WriteNAL(rtp.H264, nal, ts, true, func(pkt []byte) { v.Push(pkt) })
	}
}

// A new SPS that cannot be parsed is reported until a valid one follows, and no frame is dropped.
func TestBadSPSInMidstream(t *testing.T) {
	c := testH264
	packets := stream(func(n int) [][]byte {
		units := c.units(n, 1)
		if n == testGOP {
			units[0] = units[0][:5]
		}
		return c.payloads(t, units)
	}, true)
	secondGOP := slices.IndexFunc(packets, func(pkt []byte) bool { return rtp.Timestamp(pkt) == 2*testGOP*3600 })
	if _, err := c.depacketize(t, packets[:secondGOP]); !errors.Is(err, codec.ErrBadSPS) {
		t.Errorf("during the GOP with the bad SPS, Err is %v", err)
	}
	if got, err := c.depacketize(t, packets); err != nil || len(got) != testFrames-1 {
		t.Errorf("%d frames, want %d: %v", len(got), testFrames-1, err)
	}
}

// A recovery point that stands in for a keyframe is marked as an intra refresh, unless it is an I-frame.
func TestIntraRefresh(t *testing.T) {
	const sei = "\x06\x06\x01\xc4\x80"
	c := testH264
	var packets [][]byte
	for n, units := range [][][]byte{
		c.units(0, 1), {[]byte(sei), []byte(c.delta)}, {[]byte(sei), []byte("\x41\x88")}, c.units(0, 1), c.units(1, 1),
	} {
		all := c.payloads(t, units)
		for i, p := range all {
			packets = append(packets, newPacket(len(packets), uint32(n*(keyframeTimeout+1)*90000), i == len(all)-1, p))
		}
	}
	got, err := c.depacketize(t, packets)
	if err != nil || len(got) != 4 {
		t.Fatalf("%d frames: %v", len(got), err)
	}
	for i, u := range got {
		if !u.IsKey || u.IsIntraRefresh != (i == 1) {
			t.Errorf("frame %d: Key is %v, and IntraRefresh is %v", i, u.IsKey, u.IsIntraRefresh)
		}
	}
}
