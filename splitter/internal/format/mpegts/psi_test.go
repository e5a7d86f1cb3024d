package mpegts

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/splitter/internal/media/codec"
)

// section returns a PSI section with its CRC.
func section(table byte, id uint16, number, last byte, body ...byte) []byte {
	b := binary.BigEndian.AppendUint16([]byte{table}, 0xb000|uint16(9+len(body)))
	b = append(append(binary.BigEndian.AppendUint16(b, id), 0xc1, number, last), body...)
	return binary.BigEndian.AppendUint32(b, codec.SectionCRC(b))
}

// patSection lists programs whose PMTs are all on pmtPID.
func patSection(number, last byte, programs ...byte) []byte {
	var body []byte
	for _, n := range programs {
		body = append(body, 0, n, 0xe0|pmtPID>>8, pmtPID&0xff)
	}
	return section(0, 1, number, last, body...)
}

// pmtSection lists streams of the given types on consecutive PIDs.
func pmtSection(program, pid uint16, types ...byte) []byte {
	body := []byte{0xe0 | byte(pid>>8), byte(pid), 0xf0, 0}
	for i, kind := range types {
		body = appendPMTEntry(body, pid+uint16(i), streamType{kind, nil})
	}
	return section(2, program, 0, 0, body...)
}

// appendPacket appends one TS packet with the given payload, and stuffing before it.
func (c *pidWriter) appendPacket(b []byte, begins bool, data []byte) []byte {
	b = c.appendPES(b, nil, data, adaptationFlags{})
	if !begins {
		b[len(b)-packetSize+1] &^= 0x40
	}
	return b
}

// appendSections appends sections end to end, in payloads whose sizes come from size.
func (c *pidWriter) appendSections(b []byte, size func() int, sections ...[]byte) []byte {
	all, starts := slices.Concat(sections...), []int{0}
	for i, s := range sections {
		starts = append(starts, starts[i]+len(s))
	}
	for at := 0; at < len(all); {
		end := min(at+min(size(), payloadSize-1), len(all))
		if i, _ := slices.BinarySearch(starts, at); starts[i] < end {
			b = c.appendPacket(b, true, append([]byte{byte(starts[i] - at)}, all[at:end]...))
		} else {
			b = c.appendPacket(b, false, all[at:end])
		}
		at = end
	}
	return b
}

func fullPackets() int { return payloadSize }

// tables returns a PAT and a PMT for streams of the given types, from firstPID on.
func tables(types ...byte) []byte {
	pat, pmt := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}
	return pmt.appendSections(pat.appendSections(nil, fullPackets, patSection(0, 0, 1)), fullPackets,
		pmtSection(1, firstPID, types...))
}

// The program is found however its sections are cut into packets, and despite the mistakes of muxers.
func TestProgramIsFound(t *testing.T) {
	f := func(name string, pats, pmts [][]byte, wantPID uint16) {
		t.Helper()
		for seed := range uint64(20) {
			r, pat, pmt := rand.New(rand.NewPCG(seed, 0)), pidWriter{pid: patPID}, pidWriter{pid: pmtPID}
			size := func() int { return 1 + r.IntN(1+int(seed*seed)) }
			var psi psiParser
			for p := range slices.Chunk(pmt.appendSections(pat.appendSections(nil, size, pats...), size, pmts...),
				packetSize) {
				psi.consume(p)
			}
			var got uint16
			if streams := psi.selected(); streams != nil {
				got = streams[0].pid
			}
			if got != wantPID {
				t.Fatalf("%s, seed %d: the first PID is %#x, want %#x", name, seed, got, wantPID)
			}
		}
	}
	list := func(sections ...[]byte) [][]byte { return sections }
	one, two, radio := pmtSection(1, 0x100, 0x1b), pmtSection(2, 0x200, 0x1b), pmtSection(1, 0x100, 0x0f)
	badCRC := append(bytes.Clone(one[:len(one)-4]), 0, 0, 0, 0)
	f("a shared PID", list(patSection(0, 0, 1, 2)), list(two, one, two), 0x100)
	f("a radio program first", list(patSection(0, 0, 1, 2)), list(two, radio), 0x200)
	f("a PAT of two sections", list(patSection(1, 1, 2), patSection(0, 1, 1)), list(radio, two), 0x200)
	f("the PMTs of unlisted programs", list(patSection(0, 0, 1)), list(two, one, two), 0x100)
	f("a wrong program number", list(patSection(0, 0, 1)), list(two), 0x200)
	f("a private section", list(patSection(0, 0, 1)), list(section(0xc0, 1, 0, 0, make([]byte, 300)...), one), 0x100)
	f("a long PMT", list(patSection(0, 0, 1)), list(pmtSection(1, 0x100, bytes.Repeat([]byte{0x1b}, 99)...)), 0x100)
	f("a damaged PMT", list(patSection(0, 0, 1)), list(badCRC), 0)
	f("a CRC that is always wrong", list(patSection(0, 0, 1)), list(badCRC, badCRC), 0x100)
}

// A program whose PMT shares its PID with others passes with its own streams, and with its PMT before the keyframe.
func TestProgramOnSharedPID(t *testing.T) {
	pat, pmt := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}
	stream := pat.appendSections(nil, fullPackets, patSection(0, 0, 1, 2))
	stream = pmt.appendSections(stream, fullPackets, pmtSection(1, 0x100, 0x1b))
	stream = pmt.appendSections(stream, fullPackets, pmtSection(2, 0x200, 0x1b))
	for _, pid := range []uint16{0x200, 0x100} {
		stream = (&pidWriter{pid: pid}).appendPES(stream, appendPESHeader(nil, 0xe0, 0, 0, 0),
			[]byte("\x00\x00\x01\x65\x88"), adaptationFlags{key: true})
	}
	passes := filterAll(t, &KeyframeGate{Program: 1}, stream)
	var psi psiParser
	psi.find(passes)
	if got := psi.selected(); len(passes) != 4*packetSize || pidOf(passes[3*packetSize:]) != 0x100 ||
		len(got) != 1 || got[0].pid != 0x100 {
		t.Errorf("%d packets pass, with the streams %v", len(passes)/packetSize, got)
	}
}

// Audio whose listed video has no packets does not wait for a keyframe.
func TestGateOpensWithoutVideoPackets(t *testing.T) {
	f := func(video []testFrame, want bool) {
		t.Helper()
		var e KeyframeGate
		e.Filter(tidyStream(video, testAudio()), time.Unix(1, 0)) //nolint:errcheck // no program is selected
		if out, _ := e.Filter(nil, time.Unix(2, 1)); len(out) > 0 != want {
			t.Errorf("with %d video frames, %d bytes of PSI pass", len(video), len(out))
		}
	}
	f(nil, true)
	f(testVideo{}.frames()[1:5], false)
}
