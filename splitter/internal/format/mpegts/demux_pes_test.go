package mpegts

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A testFrame is a frame as it appears in an elementary stream.
type testFrame struct {
	data     []byte
	pts, dts int64
}

// packBits packs a string of zeros and ones into bytes, ignoring spaces, and pads it with ones.
func packBits(s string) (b []byte) {
	n := 0
	for _, c := range s {
		if c == ' ' {
			continue
		}
		if n%8 == 0 {
			b = append(b, 0xff)
		}
		b[n/8] ^= byte('1'-c) << (7 - n%8)
		n++
	}
	return b
}

func annexB(units ...[]byte) (b []byte) {
	for _, unit := range units {
		b = append(append(b, 0, 0, 0, 1), unit...)
	}
	return b
}

var (
	// testSPS allows fields, and has four bits of frame_num and six of pic_order_cnt_lsb.
	testSPS = append([]byte{0x67, 77, 0, 30}, packBits("1 1 1 011 010 0 00100 00100 0 0 1 0 0 1")...)
	testPPS = []byte{0x68, 0xce, 0x0f, 0xc8}
	testAUD = []byte{0x09, 0xf0}
	testSEI = []byte{0x06, 1, 1, 7, 0x80}
)

const (
	testGOP    = 10 // frames
	testFrames = 4 * testGOP
)

// A testVideo describes an H.264 stream with B-frames, at 25 fps.
type testVideo struct {
	lacksAUD bool
	isOpen   bool // its GOPs start with an I-frame and two leading frames, instead of an IDR frame
	isPAFF   bool
}

// frames returns the stream in decode order. Each picture has two slices.
func (v testVideo) frames() (all []testFrame) {
	for n := range testFrames {
		i, gop := n%testGOP, n/testGOP*testGOP
		shown := []int{0, 3, 1, 2, 6, 4, 5, 9, 7, 8}[i]
		order := shown
		if v.isOpen {
			shown = []int{2, 0, 1, 5, 3, 4, 8, 6, 7, 9}[i]
			order = gop + shown
		}
		var units [][]byte
		for field, flags := range map[bool][]string{false: {"0"}, true: {"10", "11"}}[v.isPAFF] {
			if !v.lacksAUD {
				units = append(units, testAUD)
			}
			head, kind := byte(0x41), "00110"
			if i == 0 && field == 0 {
				if units, kind = append(units, testSPS, testPPS), "0001000"; !v.isOpen {
					head, flags = 0x65, flags+"1"
				}
			}
			body := bytes.Repeat(fmt.Appendf(nil, "frame %02d;", n), 1+n*7%5*20)
			header := packBits(fmt.Sprintf("1 %s 1 %04b %s %06b", kind, n%16, flags, (2*order+field)%64))
			if !v.lacksAUD {
				units = append(units, testSEI)
			}
			units = append(units, slices.Concat([]byte{head}, header, body), append([]byte{head, 0x41}, body...))
		}
		all = append(all, testFrame{annexB(units...), int64(gop+shown+102) * 3600, int64(n+100) * 3600})
	}
	return all
}

// testAudio returns ADTS frames at 48 kHz.
func testAudio() (all []testFrame) {
	adts, _, _ := codec.ParseADTS([]byte{0xff, 0xf1, 0x4c, 0x80, 0x02, 0x1f, 0xfc, 0, 0})
	for n := range int64(2 * testFrames) {
		at := 102*3600 + 1920*n
		all = append(all, testFrame{adts.AppendFrame(nil, bytes.Repeat([]byte{byte(n + 1)}, 20+int(n*37%300))), at, at})
	}
	return all
}

// A testPES is a PES packet, and the DTS of the frame in which it starts.
type testPES struct {
	data []byte
	at   int64
}

// cutPES cuts an elementary stream into PES packets. size gets the number of bytes up to the next frame.
func cutPES(id byte, frames []testFrame, size func(toNext int) int) (all []testPES) {
	var stream []byte
	starts := []int{0}
	for _, f := range frames {
		stream = append(stream, f.data...)
		starts = append(starts, len(stream))
	}
	for at, end := 0, 0; at < len(stream); at = end {
		i, _ := slices.BinarySearch(starts, at)
		next, _ := slices.BinarySearch(starts, at+1)
		end = min(at+size(starts[next]-at), len(stream))
		header := []byte{0, 0, 1, id, 0, 0, 0x80, 0, 0}
		if starts[i] < end {
			header = appendPESHeader(nil, id, 0, frames[i].pts, frames[i].dts)
		}
		all = append(all, testPES{append(header, stream[at:end]...), frames[next-1].dts})
	}
	return all
}

func wholeFrames(toNext int) int { return toNext }

// tidyStream returns a stream with one PES packet per frame.
func tidyStream(video, audio []testFrame) []byte {
	return mux(video, audio, wholeFrames, func(w *pidWriter, ts, pes []byte) []byte {
		return w.appendPES(ts, nil, pes, adaptationFlags{})
	})
}

// mux interleaves the PES packets of two streams, and lets write append each to the transport stream.
func mux(video, audio []testFrame, size func(int) int, write func(w *pidWriter, ts, pes []byte) []byte) []byte {
	all := slices.Concat(cutPES(0xe0, video, size), cutPES(0xc0, audio, size))
	if audio != nil {
		slices.SortStableFunc(all, func(a, b testPES) int { return int(a.at - b.at) })
	}
	ts, writers := tables(0x1b, 0x0f), map[byte]*pidWriter{0xe0: {pid: firstPID}, 0xc0: {pid: firstPID + 1}}
	for _, pes := range all {
		ts = write(writers[pes.data[3]], ts, pes.data)
	}
	return ts
}

// demuxed is what ReadMain and a Demuxer make of a stream.
type demuxed struct {
	stored [2][]media.Frame
	live   [2][]string // RTP packets
}

func demuxBoth(t *testing.T, ts []byte) (got demuxed) {
	t.Helper()
	all, err := ReadMain(0, ts)
	proxytest.Must(t, err)
	for i, s := range all {
		got.stored[i] = s.Frames
	}
	r := &cliptest.DemuxSink{}
	d := NewDemuxer(r)
	proxytest.Must(t, errors.Join(d.Demux(ts), d.Flush()))
	for _, p := range r.Packets {
		got.live[p.Track] = append(got.live[p.Track], string(p.Raw))
	}
	return got
}

// checkSame fails unless two results have the same frames with the same timestamps.
func checkSame(t *testing.T, name string, got, want demuxed) {
	t.Helper()
	for i := range want.stored {
		for n, f := range got.stored[i] {
			if n < len(want.stored[i]) && !reflect.DeepEqual(f, want.stored[i][n]) {
				w := want.stored[i][n]
				t.Fatalf("%s: frame %d of track %d has %d bytes, DTS %d and PTS %d, want %d, %d and %d", name, n, i,
					len(f.Data), f.DTS, f.PTS, len(w.Data), w.DTS, w.PTS)
			}
		}
		if len(got.stored[i]) != len(want.stored[i]) || !slices.Equal(got.live[i], want.live[i]) {
			t.Fatalf("%s: track %d has %d frames and %d RTP packets, want %d and the same %d", name, i,
				len(got.stored[i]), len(got.live[i]), len(want.stored[i]), len(want.live[i]))
		}
	}
}

// However a stream is cut into PES and TS packets, it yields the same frames with the same timestamps, stored and live.
func TestRepacketizedStreams(t *testing.T) {
	t.Parallel()
	for _, v := range []testVideo{{}, {lacksAUD: true}, {isOpen: true}, {isPAFF: true}} {
		video, audio := v.frames(), testAudio()
		want := demuxBoth(t, tidyStream(video, audio))
		if len(want.stored[0]) != len(video) || len(want.stored[1]) != len(audio) || !want.stored[0][testGOP].IsKey {
			t.Fatalf("%+v: %d video and %d audio frames", v, len(want.stored[0]), len(want.stored[1]))
		}
		for seed := range uint64(25) {
			r := rand.New(rand.NewPCG(seed, 0))
			size := func(toNext int) int {
				sizes := []int{toNext, 1 + r.IntN(12), max(1, toNext+r.IntN(24)-8), 1 + r.IntN(1000), 1 + r.IntN(9000)}
				return sizes[r.IntN(1+int(seed%5))]
			}
			ts := mux(video, audio, size, func(w *pidWriter, ts, pes []byte) []byte {
				if n := len(pes) - 6; r.IntN(2) == 0 {
					pes[4], pes[5] = byte(n>>8), byte(n)
				}
				for at, n := 0, 0; at < len(pes); at += n {
					n = min(len(pes)-at, []int{payloadSize, 1 + r.IntN(payloadSize), 1 + r.IntN(9)}[r.IntN(3)])
					switch ts = w.appendPacket(ts, at == 0, pes[at:at+n]); r.IntN(20) {
					case 0:
						ts = append(ts, ts[len(ts)-packetSize:]...)
					case 1:
						ts = w.appendPCRPacket(ts)
					case 2:
						ts = append(ts, Null[:]...)
					}
				}
				return ts
			})
			checkSame(t, fmt.Sprintf("%+v, seed %d", v, seed), demuxBoth(t, ts), want)
		}
	}
}

// The mistakes of muxers cost no frame.
func TestSloppyMuxers(t *testing.T) {
	video, audio := testVideo{isOpen: true}.frames(), testAudio()
	tidy := tidyStream(video, audio)
	want := demuxBoth(t, tidy)
	f := func(name string, edit func(w *pidWriter, ts, pes []byte) []byte) {
		t.Helper()
		checkSame(t, name, demuxBoth(t, mux(video, audio, wholeFrames, edit)), want)
	}
	plain := func(w *pidWriter, ts, pes []byte) []byte { return w.appendPES(ts, nil, pes, adaptationFlags{}) }
	setLength := func(pes []byte, n int) []byte { pes[4], pes[5] = byte(n>>8), byte(n); return pes }
	f("short lengths", func(w *pidWriter, ts, pes []byte) []byte { return plain(w, ts, setLength(pes, len(pes)/2)) })
	f("long lengths", func(w *pidWriter, ts, pes []byte) []byte { return plain(w, ts, setLength(pes, len(pes))) })
	f("padding in the payload", func(w *pidWriter, ts, pes []byte) []byte {
		padding := bytes.Repeat([]byte{0xff}, (payloadSize-len(pes)%payloadSize)%payloadSize)
		return plain(w, ts, append(setLength(pes, len(pes)-6), padding...))
	})
	f("counters that restart in each PES packet", func(w *pidWriter, ts, pes []byte) []byte {
		w.continuity = 0
		return plain(w, ts, pes)
	})
	f("counters that restart in each segment", func(w *pidWriter, ts, pes []byte) []byte {
		if w.pid == firstPID && bytes.Contains(pes, testSPS) {
			ts, w.continuity = append(ts, tables(0x1b, 0x0f)...), 0
		}
		return plain(w, ts, pes)
	})
	f("counters that count PCR packets", func(w *pidWriter, ts, pes []byte) []byte {
		w.continuity = (w.continuity + 1) & 15
		return plain(w, w.appendPCRPacket(ts), pes)
	})
	f("a PTS on each part of a frame", func(w *pidWriter, ts, pes []byte) []byte {
		if n := 9 + int(pes[8]); w.pid == firstPID {
			return plain(w, plain(w, ts, pes[:n+10]), slices.Concat(pes[:n], pes[n+10:]))
		}
		return plain(w, ts, pes)
	})
	for _, v := range []testVideo{{}, {lacksAUD: true}} {
		frames := v.frames()
		for i := range frames {
			frames[i].data = append(frames[i].data, annexB(testSEI)...)
		}
		for i, x := range demuxBoth(t, tidyStream(frames, nil)).stored[0] {
			if x.PTS != media.Time(frames[i].pts, 90000) || !bytes.HasSuffix(x.Data, testSEI) {
				t.Fatalf("SEI after the slices, %+v: frame %d has PTS %d", v, i, x.PTS)
			}
		}
	}
	stuck := bytes.Clone(tidy)
	for p := range slices.Chunk(stuck, packetSize) {
		p[3] &^= 15
	}
	if got := demuxBoth(t, stuck); len(got.stored[0]) != len(video) || len(got.stored[1]) != len(audio) {
		t.Errorf("counters that stand still: %d video and %d audio frames", len(got.stored[0]), len(got.stored[1]))
	}
	media := tidy[2*packetSize:]
	for _, kind := range []byte{0x24, 0x02, 0x06, 0x80} {
		got := demuxBoth(t, append(tables(kind, 0x0f), media...))
		if !reflect.DeepEqual(got.stored, want.stored) || len(got.live[0]) != len(want.live[0]) {
			t.Errorf("stream type %#x: %d frames, %d RTP packets", kind, len(got.stored[0]), len(got.live[0]))
		}
	}
	for name, ts := range map[string][]byte{
		"an empty track first": slices.Concat(tidy[:packetSize], (&pidWriter{pid: pmtPID}).appendSections(nil,
			fullPackets, pmtSection(1, firstPID-1, 0x0f, 0x1b, 0x0f)), media),
		"no PSI": media, "PSI at the end": slices.Concat(media, tidy[packetSize:2*packetSize], tidy[:packetSize]),
	} {
		got, err := ReadMain(0, ts)
		if err != nil || len(got) != 2 || !reflect.DeepEqual(got[0].Frames, want.stored[0]) {
			t.Errorf("%s: %d tracks, %v", name, len(got), err)
		}
	}
}

// The keyframe at a timestamp jump is kept, and so is a frame with a damaged PTS.
func TestJumpCostsNoFrame(t *testing.T) {
	for _, frames := range []int{1, testFrames} {
		video := testVideo{}.frames()
		for n := testGOP; n < min(testGOP+frames, testFrames); n++ {
			video[n].pts, video[n].dts = video[n].pts+1<<30, video[n].dts+1<<30
		}
		got, want := demuxBoth(t, tidyStream(video, nil)), demuxBoth(t, tidyStream(testVideo{}.frames(), nil))
		if len(got.live[0]) != len(want.live[0]) {
			t.Errorf("%d frames moved: %d RTP packets, want %d", frames, len(got.live[0]), len(want.live[0]))
		}
	}
}

// A listed track without packets is given up after EmptyTrackTimeout, and restarts the stream if it appears later.
func TestEmptyTrack(t *testing.T) {
	r := &cliptest.DemuxSink{}
	d := NewDemuxer(r)
	d.EmptyTrackTimeout = 500 * time.Millisecond
	proxytest.Must(t, d.Demux(tidyStream(testVideo{}.frames()[:15], nil)))
	if len(r.Media) != 2 || !r.Media[1].Missing || len(r.Packets) == 0 {
		t.Fatalf("%d packets of %+v", len(r.Packets), r.Media)
	}
	if err := d.Demux(tidyStream(nil, testAudio())); !errors.Is(err, ErrTracksChanged) {
		t.Errorf("when the audio appears: %v", err)
	}
}

func TestUnsupportedCodecsAreNamed(t *testing.T) {
	_, err := ReadMain(0, tables(0x10, 0x02, 0x02))
	if !errors.Is(err, ErrNoSupportedTracks) ||
		err.Error() != "no track has a supported codec; found MPEG-4 video and MPEG-2 video" {
		t.Error(err)
	}
}

// FuzzVideoStream demuxes arbitrary bytes as video, in PES packets of any size.
func FuzzVideoStream(f *testing.F) {
	frames := testVideo{isPAFF: true}.frames()
	f.Add(slices.Concat(frames[0].data, frames[5].data), uint8(7), false)
	f.Add([]byte{0, 0, 1, 0, 0, 0, 1, 0x26, 1, 0xaf, 0, 0, 1, 2, 1, 0xd0, 0, 0, 1}, uint8(2), true)
	f.Fuzz(func(t *testing.T, stream []byte, size uint8, isH265 bool) {
		s := frameSplitter{codec: rtp.H264, maxSize: 300, emit: func(f *videoFrame) {
			if slices.ContainsFunc(f.units, func(u []byte) bool { return len(u) < 2 || bytes.Contains(u, startCode) }) {
				t.Errorf("the NAL units are %x", f.units)
			}
		}}
		if isH265 {
			s.codec = rtp.H265
		}
		for b := range slices.Chunk(stream, 1+int(size)) {
			s.startPES(pesHeader{int64(b[0]), int64(b[0]), b[0]&1 == 0}, b)
			s.write(b)
		}
		s.flush()
	})
}
