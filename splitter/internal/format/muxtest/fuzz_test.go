package muxtest

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"runtime/metrics"
	"slices"
	"testing"

	"github.com/bluenviron/mediacommon/v2/pkg/formats/fmp4"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/media/frames"
)

// maxScript is how many bytes of a damage script are applied.
const maxScript = 64

// fuzzStreams runs check on damaged copies of the generated streams. The fuzzer picks the stream, a script for
// damage, and overrides for the last track's clock rate and fmtp.
func fuzzStreams(f *testing.F, check func(*testing.T, cliptest.Clip)) {
	var clips []*cliptest.Clip
	for i, s := range streams {
		clips = append(clips, generate(f, 5, s.tracks...))
		f.Add(byte(i), []byte{0, 9, 5, 0x80, 0, 40, 250, 1, 0, 50, 230, 25}, 0, "")
		f.Add(byte(i), []byte{}, 1, "")
	}
	f.Add(byte(0), []byte{}, 0, "sizelength=19;indexlength=-3;config=1588")
	f.Add(byte(2), []byte{0, 20, 230, 20}, 1<<30, "")
	f.Fuzz(func(t *testing.T, stream byte, script []byte, rate int, fmtp string) {
		defer limitAllocation(t)()
		c := *clips[int(stream)%len(clips)]
		c.Media = slices.Clone(c.Media)
		last := &c.Media[len(c.Media)-1]
		if rate > 0 {
			last.ClockRate = rate
		}
		if fmtp != "" {
			last.Fmtp = fmtp
		}
		c.Packets = damage(c.Packets, script)
		check(t, c)
	})
}

// limitAllocation returns a function that fails the test if a few kilobytes of input have allocated over 200 MiB.
func limitAllocation(t *testing.T) func() {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	before := s[0].Value.Uint64()
	return func() {
		metrics.Read(s)
		if n := (s[0].Value.Uint64() - before) >> 20; n > 200 {
			t.Errorf("allocated %d MiB", n)
		}
	}
}

// damage applies a script to a copy of packets. Each four bytes select a packet, an operation and its argument.
func damage(packets []cliptest.Packet, script []byte) []cliptest.Packet {
	packets = slices.Clone(packets)
	for script = script[:min(len(script), maxScript)]; len(script) >= 4; script = script[4:] {
		i, op, arg := int(binary.BigEndian.Uint16(script))%(len(packets)-1), int(script[2]), script[3]
		switch p := &packets[i]; {
		case op >= 252:
			p.Raw = nil
		case op >= 248:
			packets[i+1] = *p
		case op >= 244:
			packets[i], packets[i+1] = packets[i+1], packets[i]
		case op >= 240:
			p.Raw = p.Raw[:min(len(p.Raw), int(arg))]
		case op >= 236:
			p.Raw = append(slices.Clip(p.Raw), make([]byte, max(0, int(arg)<<8-len(p.Raw)))...)
		case op >= 220:
			shiftTimestamps(packets[i:], p.Track, uint32(op%4*2-3)<<(arg%32))
		case op%32 < len(p.Raw):
			p.Raw = bytes.Clone(p.Raw)
			p.Raw[op%32] ^= arg
		}
	}
	// A flow passes only valid RTP on.
	return slices.DeleteFunc(packets, func(p cliptest.Packet) bool { return rtp.Payload(p.Raw) == nil })
}

func shiftTimestamps(packets []cliptest.Packet, track int, by uint32) {
	for i := range packets {
		if p := &packets[i]; p.Track == track && len(p.Raw) >= rtp.HeaderLen {
			p.Raw = bytes.Clone(p.Raw)
			binary.BigEndian.PutUint32(p.Raw[4:], binary.BigEndian.Uint32(p.Raw[4:])+by)
		}
	}
}

func FuzzMP4(f *testing.F)   { fuzzStreams(f, checkMP4) }
func FuzzHLS(f *testing.F)   { fuzzStreams(f, checkHLS) }
func FuzzDASH(f *testing.F)  { fuzzStreams(f, checkDASH) }
func FuzzTS(f *testing.F)    { fuzzStreams(f, checkTS) }
func FuzzRadio(f *testing.F) { fuzzStreams(f, checkRadio) }

// FuzzRemux damages a transport stream, demultiplexes it and feeds the result to every muxer.
func FuzzRemux(f *testing.F) {
	var files [][]byte
	for _, s := range streams {
		if !slices.Contains(s.tracks, pcmu) { // the demuxer does not read SMPTE 302M
			f.Add(byte(len(files)), []byte{0, 30, 21, 0x40})
			files = append(files, joinBursts(muxTS(*generate(f, 5, s.tracks...))))
		}
	}
	f.Fuzz(func(t *testing.T, file byte, script []byte) {
		defer limitAllocation(t)()
		ts := bytes.Clone(files[int(file)%len(files)])
		for script = script[:min(len(script), maxScript)]; len(script) >= 4; script = script[4:] {
			ts[int(binary.BigEndian.Uint16(script))%(len(ts)/188)*188+int(script[2])%188] ^= script[3]
		}
		c := demux(ts)
		for _, check := range []func(*testing.T, cliptest.Clip){checkMP4, checkHLS, checkDASH, checkTS, checkRadio} {
			check(t, c)
		}
	})
}

// checkMP4 checks that another parser reads the fragments, that video DTS increases, and that every video sample
// consists of whole NAL units.
func checkMP4(t *testing.T, c cliptest.Clip) {
	fragments, _ := muxMP4(c)
	var dts uint64
	for _, f := range fragments {
		var parts fmp4.Parts
		proxytest.Must(t, parts.Unmarshal(f.Bytes))
		if f.Snapshot(); f.Head.Width == 0 {
			continue
		}
		video := parts[0].Tracks[0]
		if video.BaseTime <= dts {
			t.Fatalf("DTS %d follows %d", video.BaseTime, dts)
		}
		dts = video.BaseTime
		for b := video.Samples[0].Payload; len(b) > 0; b = b[4+binary.BigEndian.Uint32(b):] {
			if len(b) < 4 || int(binary.BigEndian.Uint32(b)) > len(b)-4 {
				t.Fatalf("the sample ends with a partial NAL unit: %.20x", b)
			}
		}
	}
}

var badNumber = regexp.MustCompile(`[:="]-\d|NaN|Inf\b`)

func checkHLS(t *testing.T, c cliptest.Clip) {
	fragments, m := muxMP4(c)
	if m == nil {
		return
	}
	checker := newPlaylistChecker(t, m)
	for batch := range slices.Chunk(fragments, 8) {
		m.Add(batch...)
		checker.reload()
	}
}

// checkDASH checks that the manifest is XML with valid numbers, and that every listed segment exists and parses.
func checkDASH(t *testing.T, c cliptest.Clip) {
	fragments, m := muxMP4(c)
	if m == nil {
		return
	}
	m.Add(fragments...)
	if _, _, err := m.Segments(canceled()); err != nil {
		return
	}
	manifest := fetchDASH(t, dash.New(m, ""), func(name string, file []byte) {
		var parts fmp4.Parts
		if err := parts.Unmarshal(file); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	})
	if badNumber.Match(manifest) {
		t.Fatalf("the manifest has an invalid number:\n%s", manifest)
	}
}

// checkTS checks packet framing, continuity counters, PES lengths, and that the send schedule never goes back.
func checkTS(t *testing.T, c cliptest.Clip) {
	bursts := muxTS(c)
	counters, missing := map[uint16]byte{}, map[uint16]int{} // missing: bytes left in the current PES packet
	for i, b := range bursts {
		if len(b.Bytes)%188 != 0 || b.Lasts < 0 || i > 0 && b.At < bursts[i-1].At {
			t.Fatalf("burst %d has %d bytes, at %v for %v", i, len(b.Bytes), b.At, b.Lasts)
		}
		for p := range slices.Chunk(b.Bytes, 188) {
			pid, payload := binary.BigEndian.Uint16(p[1:])&0x1fff, p[4:]
			if p[3]&0x10 == 0 {
				continue
			}
			if last, seen := counters[pid]; p[0] != 0x47 || seen && p[3]&15 != (last+1)&15 {
				t.Fatalf("burst %d: header %x follows continuity counter %d", i, p[:4], last)
			}
			if counters[pid] = p[3] & 15; p[3]&0x20 != 0 {
				payload = payload[1+p[4]:]
			}
			if p[1]&0x40 != 0 && bytes.HasPrefix(payload, []byte{0, 0, 1}) && payload[3] != 0xe0 {
				if missing[pid] != 0 {
					t.Fatalf("burst %d: the length of an audio PES packet is off by %d", i, missing[pid])
				}
				missing[pid] = 6 + int(binary.BigEndian.Uint16(payload[4:]))
			}
			if _, isAudio := missing[pid]; isAudio {
				missing[pid] -= len(payload)
			}
		}
	}
	demux(joinBursts(bursts))
}

// checkRadio checks that the output consists of whole frames.
func checkRadio(t *testing.T, c cliptest.Clip) {
	for b, n := muxRadio(c, ".aac"), 0; len(b) > 0; b = b[n:] {
		if n = int(b[3]&3)<<11 | int(b[4])<<3 | int(b[5]>>5); b[0] != 0xff || n <= 7 || n > len(b) {
			t.Fatalf("no ADTS frame at %.10x", b)
		}
	}
	for b := muxRadio(c, ".mp3"); len(b) > 0; {
		h, ok := frames.MPEGHeader(b)
		if !ok || h.Size > len(b) {
			t.Fatalf("no MPEG audio frame at %.10x", b)
		}
		b = b[h.Size:]
	}
}
