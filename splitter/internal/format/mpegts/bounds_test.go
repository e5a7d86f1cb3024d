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
	d := NewDemuxer(&cliptest.DemuxSink{})
	pat, pmt := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}
	body := []byte{0xe1, 0, 0xf0, 0}
	for i := range uint16(maxTracks + 1) {
		body = appendPMTEntry(body, firstPID+i, streamType{0x1b, nil})
	}
	proxytest.Must(t, d.Demux(pmt.appendSection(pat.appendSection(nil, 0, 1, []byte{0, 1, 0xf0, 0}), 2, 1, body)))
	if _, leftOut := d.Program(); len(d.tracks) != maxTracks || len(leftOut) != 1 {
		t.Fatalf("%d tracks, want %d; %d are left out", len(d.tracks), maxTracks, len(leftOut))
	}
	for i, limit := range []int{maxVideoFrame, maxOtherFrame} {
		w := pidWriter{pid: firstPID + uint16(i)}
		d.probed = -2 * limit
		frame := append([]byte{0, 0, 1, 0x65, 0x88}, make([]byte, limit+1<<20)...)
		proxytest.Must(t, d.Demux(w.appendPES(nil, appendPESHeader(nil, 0xe0, 0, 0, 0), frame, adaptationFlags{})))
		if n := cap(d.tracks[i].video.buf); n < limit || n > limit*3/2 {
			t.Errorf("track %d buffers %d bytes, want %d", i, n, limit)
		}
	}
}

// Packets that wait for a silent track are released after a bounded amount of input, even if the clock stands still.
func TestProbingIsBounded(t *testing.T) {
	r := &cliptest.DemuxSink{}
	d := NewDemuxer(r)
	pat, pmt, video := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}, pidWriter{pid: firstPID}
	body := appendPMTEntry(appendPMTEntry([]byte{0xe1, 0, 0xf0, 0}, firstPID, streamType{0x1b, nil}), firstPID+1,
		streamType{0x0f, nil})
	proxytest.Must(t, d.Demux(pmt.appendSection(pat.appendSection(nil, 0, 1, []byte{0, 1, 0xf0, 0}), 2, 1, body)))
	frame := append([]byte{0, 0, 1, 0x41, 0x9a}, bytes.Repeat([]byte{0x41}, 64<<10)...)
	frames := probeSize/len(frame) + 1
	for range frames {
		proxytest.Must(t, d.Demux(video.appendPES(nil, appendPESHeader(nil, 0xe0, 0, 0, 0), frame, adaptationFlags{})))
	}
	if len(d.held) > 0 || len(r.Packets) == 0 {
		t.Errorf("%d packets are still held, and %d were released", len(d.held), len(r.Packets))
	}
	if proxytest.Must(t, d.Flush()); len(r.Packets) != 2*frames { // a frame exceeds maxPayload
		t.Errorf("%d packets for %d frames, want two for each", len(r.Packets), frames)
	}
}

// The PSI parser tracks a bounded number of programs, and forgets those that leave the PAT.
func TestPSIIsBounded(t *testing.T) {
	var psi psiParser
	pat := pidWriter{pid: patPID}
	for pid := uint16(firstPID); pid < 2000; pid++ {
		pmt := pidWriter{pid: pid}
		psi.consume(pat.appendSection(nil, 0, 1, binary.BigEndian.AppendUint16([]byte{0, 1}, pid)))
		psi.consume(pmt.appendSection(nil, 2, 1, []byte{0xe1, 0, 0xf0, 0}))
	}
	if len(psi.sections) != 2 || len(psi.programs) != 1 {
		t.Errorf("%d sections and %d programs are kept, want 2 and 1", len(psi.sections), len(psi.programs))
	}
	if psi.parsePAT(0, 0, bytes.Repeat([]byte{0, 1, 0xf0, 0}, 1000)); len(psi.programs) != maxPrograms {
		t.Errorf("%d programs, want %d", len(psi.programs), maxPrograms)
	}
	for number := range 256 { // a megabyte of entries for the NIT, with a program at the end
		psi.parsePAT(number, 255, append(make([]byte, 4000), 0, byte(number/255), 0xf0, 0))
	}
	if len(psi.programs) > 0 {
		t.Error("a huge PAT is read to its end")
	}
}

// A PAT that never ends opens the start filter instead of filling memory.
func TestStartFilterIsBounded(t *testing.T) {
	var filter KeyframeGate
	pat := pidWriter{pid: patPID}
	out, err := filter.Filter(pat.appendPES(nil, nil, make([]byte, maxHeld), adaptationFlags{}), time.Now())
	if err != nil || len(out) < maxHeld || filter.held != nil {
		t.Errorf("%d bytes passed, want all: %v", len(out), err)
	}
}
