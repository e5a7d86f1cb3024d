package mpegts

import (
	"bytes"
	"encoding/binary"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
)

// PES packets that never end, in more streams than the demuxer accepts, take bounded memory.
func TestPESReassemblyIsBounded(t *testing.T) {
	d := NewDemuxer(&cliptest.Recorder{})
	d.stored = func(*track, []byte, int64, bool) {}
	pat, pmt := channel{pid: programsPID}, channel{pid: programPID}
	body := []byte{0xe1, 0, 0xf0, 0}
	for i := range uint16(maxTracks + 1) {
		body = declare(body, firstPID+i, kind{0x1b, nil})
	}
	proxytest.Must(t, d.Demux(pmt.table(pat.table(nil, 0, 1, []byte{0, 1, 0xf0, 0}), 2, 1, body)))
	if len(d.tracks) != maxTracks {
		t.Fatalf("%d tracks, want %d", len(d.tracks), maxTracks)
	}
	for i, limit := range []int{maxUnit, maxOtherUnit} {
		w := channel{pid: firstPID + uint16(i)}
		proxytest.Must(t, d.Demux(w.cut(nil, unit(nil, 0xe0, 0, 0, 0), make([]byte, limit+1<<20), start{})))
		if n := len(d.tracks[i].unit); n < limit || n > limit+size {
			t.Errorf("track %d buffers %d bytes, want %d", i, n, limit)
		}
	}
}

// Packets that wait for a silent track are released after a bounded amount of input, even if the clock stands still.
func TestProbingIsBounded(t *testing.T) {
	r := &cliptest.Recorder{}
	d := NewDemuxer(r)
	pat, pmt, video := channel{pid: programsPID}, channel{pid: programPID}, channel{pid: firstPID}
	body := declare(declare([]byte{0xe1, 0, 0xf0, 0}, firstPID, kind{0x1b, nil}), firstPID+1, kind{0x0f, nil})
	proxytest.Must(t, d.Demux(pmt.table(pat.table(nil, 0, 1, []byte{0, 1, 0xf0, 0}), 2, 1, body)))
	frame := append([]byte{0, 0, 1}, bytes.Repeat([]byte{0x41}, 64<<10)...)
	for range patience/len(frame) + 1 {
		proxytest.Must(t, d.Demux(video.cut(nil, unit(nil, 0xe0, 0, 0, 0), frame, start{})))
	}
	if len(d.held) > 0 || len(r.Packets) == 0 {
		t.Errorf("%d packets are still held, and %d were released", len(d.held), len(r.Packets))
	}
}

// The PSI parser tracks a bounded number of programs, and forgets those that leave the PAT.
func TestPSIIsBounded(t *testing.T) {
	var psi tables
	pat := channel{pid: programsPID}
	for pid := uint16(firstPID); pid < 2000; pid++ {
		pmt := channel{pid: pid}
		psi.take(programsPID, true, pat.table(nil, 0, 1, binary.BigEndian.AppendUint16([]byte{0, 1}, pid))[header:])
		psi.take(pid, true, pmt.table(nil, 2, 1, []byte{0xe1, 0, 0xf0, 0})[header:])
	}
	if len(psi.parts) != 2 || len(psi.programs) != 1 || len(psi.clocks) != 1 {
		t.Errorf("%d sections and %d programs are kept, want 2 and 1", len(psi.parts), len(psi.programs))
	}
	if psi.list(bytes.Repeat([]byte{0, 1, 0xf0, 0}, 1000)); len(psi.order) != maxPrograms {
		t.Errorf("%d programs, want %d", len(psi.order), maxPrograms)
	}
}

// A PAT that never ends opens the start filter instead of filling memory.
func TestStartFilterIsBounded(t *testing.T) {
	var filter StartFilter
	pat := channel{pid: programsPID}
	out, err := filter.Filter(pat.cut(nil, nil, make([]byte, maxHeld), start{}), time.Now())
	if err != nil || len(out) < maxHeld || filter.held != nil {
		t.Errorf("%d bytes passed, want all: %v", len(out), err)
	}
}
