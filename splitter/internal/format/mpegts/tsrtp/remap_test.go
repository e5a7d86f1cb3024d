package tsrtp

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"weir/splitter/internal/format/mpegts"
)

// A programLayout holds the PIDs of a program. It has an ID3 stream unless id3 is 0.
type programLayout struct{ pmt, video, audio, id3 int }

// apply adds a PAT and a PMT to a stream of generateTS, and moves its video and audio.
func (l programLayout) apply(ts []byte) (out []byte) {
	addTable := func(pid int, head []byte, table byte, body ...byte) {
		p := mpegts.Null
		n := copy(p[:], slices.Concat(head, []byte{0, table, 0xb0, byte(9 + len(body)), 0, 1, 0xc1, 0, 0}, body))
		putPID(p[1:], pid)
		putCRC(p[5 : n+crcSize])
		out = append(out, p[:]...)
	}
	entry := func(streamType byte, pid int) []byte { return []byte{streamType, byte(pid >> 8), byte(pid), 0xf0, 0} }
	pmt := slices.Concat(entry(0, l.video)[1:], entry(0x1b, l.video), entry(0x0f, l.audio))
	if l.id3 != 0 {
		pmt = append(pmt, entry(0x15, l.id3)...)
	}
	for p := range slices.Chunk(ts, PacketSize) {
		if PID(p) == 0 {
			addTable(0, p[:4], patTable, 0, 1, byte(l.pmt>>8), byte(l.pmt))
			addTable(l.pmt, p[:4], pmtTable, pmt...)
			continue
		}
		out = append(out, p...)
		putPID(out[len(out)-PacketSize+1:], map[int]int{videoPID: l.video, audioPID: l.audio}[PID(p)])
	}
	return out
}

// Viewers get an ad on the PIDs of the program that it interrupts.
func TestSplicerKeepsPIDs(t *testing.T) {
	main := programLayout{0x1000, 0x100, 0x101, 0}
	program, ad := main.apply(generateTS(1, time.Hour, 2)), generateTS(7, 0, 1)
	before, after := program[:len(program)/2], program[len(program)/2:]
	f := func(name string, in, want programLayout) {
		t.Helper()
		var outputs [2][]byte
		for i, l := range []programLayout{in, want} {
			s := newSplicedStream(t, before)
			s.remapper.isOff = i == 1
			for _, ts := range [][]byte{l.apply(ad), after} {
				s.Discontinuity()
				s.send(ts, 1)
			}
			outputs[i] = s.ts
		}
		if !bytes.Equal(outputs[0], outputs[1]) {
			t.Errorf("%s: the output does not have the PIDs %x", name, want)
		}
	}
	f("the same PIDs", main, main)
	f("other PIDs", programLayout{0x1e0, 0x1e1, 0x1e2, 0}, main)
	f("swapped PIDs", programLayout{0x1000, 0x101, 0x100, 0}, main)
	f("the PMT on the video's PID", programLayout{0x100, 0x101, 0x102, 0}, main)
	f("another stream", programLayout{0x1000, 0x200, 0x201, 0x202}, programLayout{0x1000, 0x100, 0x101, 0x202})
	f("another stream in the way", programLayout{0x1000, 0x101, 0x102, 0x100},
		programLayout{0x1000, 0x100, 0x101, 0x102})

	moved := programLayout{0x1e0, 0x1e1, 0x1e2, 0}.apply(generateTS(1, time.Hour, 2))[len(before):]
	newSplicedStream(t, slices.Concat(before, moved)) // without a break, nothing changes
}
