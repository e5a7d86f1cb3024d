package mpegts

import (
	"bytes"
	"encoding/binary"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/media/codec"
)

func clipFile(t *testing.T) []byte {
	t.Helper()
	clip, err := os.ReadFile("../../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	return clip
}

// filterAll passes stream through a filter, seven packets at a time as in UDP, and returns the output.
func filterAll(t *testing.T, e *KeyframeGate, stream []byte) (passes []byte) {
	t.Helper()
	now := time.Now()
	for b := range slices.Chunk(stream, 7*packetSize) {
		out, err := e.Filter(b, now)
		proxytest.Must(t, err)
		passes = append(passes, out...)
	}
	return passes
}

// countFrames returns the number of video frames, and how many have random_access_indicator set.
func countFrames(stream []byte) (videoFrames, marked int) {
	for p := range slices.Chunk(stream, packetSize) {
		if data := codec.TSPayload(p); p[1]&0x40 != 0 && len(data) > 3 && data[3]>>4 == 0xe &&
			bytes.HasPrefix(data, startCode) {
			if videoFrames++; rtp.MP2T.IsKey(p) {
				marked++
			}
		}
	}
	return videoFrames, marked
}

// From any starting offset, the first frame after the PAT is a keyframe, even if the stream never signals random
// access.
func TestStartFilter(t *testing.T) {
	clip := clipFile(t)
	silent := bytes.Clone(clip)
	for p := range slices.Chunk(silent, packetSize) {
		if p[3]&0x20 != 0 && p[4] > 0 {
			p[5] &^= 0x40
		}
	}
	f := func(name string, stream []byte) {
		t.Helper()
		for _, from := range []int{0, 30, 1000} { // packets
			passes := filterAll(t, &KeyframeGate{}, stream[from*packetSize:])
			begins := 0
			for begins < len(passes) && pidOf(passes[begins:]) != patPID {
				begins += packetSize
			}
			var first []byte
			for p := range slices.Chunk(passes[begins:], packetSize) {
				if data := codec.TSPayload(p); p[1]&0x40 != 0 && len(data) > 3 && data[3]>>4 == 0xe &&
					bytes.HasPrefix(data, startCode) {
					first = p
					break
				}
			}
			if first == nil || !hasParameterSets(codec.TSPayload(first)) {
				t.Errorf("%s from packet %d: PAT after %d of %d bytes, and no keyframe after it", name, from,
					begins, len(passes))
			}
		}
	}
	f("a stream", clip)
	f("one that does not say where to begin", silent)

	videoFrames, want := countFrames(clip)
	var e KeyframeGate
	for p := range slices.Chunk(silent, packetSize) {
		e.MarkRandomAccess(p)
	}
	if all, marked := countFrames(silent); all != videoFrames || marked != want || want < 8 {
		t.Errorf("%d of %d frames are marked as keyframes, want %d of %d", marked, all, want, videoFrames)
	}
}

// An audio-only stream starts at its PSI, and a stream without PSI passes unchanged.
func TestStartFilterWithoutVideo(t *testing.T) {
	var c, list, program pidWriter
	list.pid, program.pid, c.pid = patPID, pmtPID, firstPID
	audio := c.appendPES(nil, appendPESHeader(nil, 0xc0, 100, 0, 0), make([]byte, 100), adaptationFlags{})
	if got := filterAll(t, &KeyframeGate{}, audio); !bytes.Equal(got, audio) {
		t.Errorf("%d bytes pass of %d", len(got), len(audio))
	}
	info := append([]byte{0xe0 | firstPID>>8, firstPID & 0xff, 0xf0, 0},
		appendPMTEntry(nil, firstPID, streamType{0x0f, nil})...)
	stream := program.appendSection(list.appendSection(nil, 0, 1, []byte{0, 1, 0xe0 | pmtPID>>8, pmtPID & 0xff}), 2, 1,
		info)
	stream = append(stream, audio...)
	if got := filterAll(t, &KeyframeGate{}, stream); !bytes.Equal(got, stream) {
		t.Errorf("with PSI, %d of %d bytes pass", len(got), len(stream))
	}
}

// twoPrograms returns an MPTS with two copies of the test clip.
func twoPrograms(t *testing.T) (stream []byte) {
	t.Helper()
	const away = 0x200 // added to the PIDs of the second program
	clip := clipFile(t)
	var known psiParser
	for p := range slices.Chunk(clip[:100*packetSize], packetSize) {
		known.consume(p)
	}
	original := known.programs[0]
	first := original.pmtPID
	info := binary.BigEndian.AppendUint16(nil, 0xe000|original.pcrPID+away)
	info = append(info, 0xf0, 0)
	for _, x := range original.streams {
		info = appendPMTEntry(info, x.pid+away, streamType{x.streamType, x.descriptors})
	}
	list, program := pidWriter{pid: patPID}, pidWriter{pid: first + away}
	both := []byte{0, 1, 0xe0 | byte(first>>8), byte(first), 0, 2, 0xe0 | byte((first+away)>>8), byte(first + away)}
	for p := range slices.Chunk(clip, packetSize) {
		switch pid := pidOf(p); {
		case pid == patPID:
			stream = list.appendSection(stream, 0, 1, both)
		case pid == first:
			stream = program.appendSection(append(stream, p...), 2, 2, info)
		case pid < firstProgramPID:
			stream = append(stream, p...)
		default:
			stream = append(append(stream, p...), p...)
			binary.BigEndian.PutUint16(stream[len(stream)-packetSize+1:], binary.BigEndian.Uint16(p[1:])+away)
		}
	}
	return stream
}

// A selected program passes alone and can be demultiplexed. For an absent program, the error lists those that exist.
func TestProgramSelection(t *testing.T) {
	stream := twoPrograms(t)
	for n := range 2 {
		passes := filterAll(t, &KeyframeGate{Program: n + 1}, stream)
		channels := map[uint16]bool{}
		for p := range slices.Chunk(passes, packetSize) {
			if pid := pidOf(p); pid >= firstProgramPID {
				channels[pid] = true
			}
		}
		r := &cliptest.DemuxSink{}
		proxytest.Must(t, NewDemuxer(r).Demux(passes))
		if videoFrames, _ := countFrames(passes); len(channels) != 3 || len(r.Media) != 2 || videoFrames < 190 ||
			len(r.Packets) < 500 {
			t.Errorf("program %d has %d frames on %d PIDs, and yields %d packets on %d tracks", n+1,
				videoFrames, len(channels), len(r.Packets), len(r.Media))
		}
	}
	e := KeyframeGate{Program: 5}
	if _, err := e.Filter(stream[:20*packetSize], time.Now()); err == nil ||
		!strings.Contains(err.Error(), "no program 5: it has [1 2]") {
		t.Errorf("%v", err)
	}
	e, list := KeyframeGate{Program: 1}, pidWriter{pid: patPID}
	for _, number := range []byte{1, 3} { // with the same PMT PID
		_, err := e.Filter(list.appendSection(nil, 0, 1, []byte{0, number, 0xe0 | pmtPID>>8, pmtPID & 0xff}),
			time.Now())
		if (err == nil) != (number == 1) {
			t.Errorf("with program %d alone: %v", number, err)
		}
	}
	// Input that was already in flight when the program left the PAT is dropped without a panic.
	if out, err := e.Filter(list.appendSection(nil, 0, 1, []byte{0, 3, 0xe0 | pmtPID>>8, pmtPID & 0xff}),
		time.Now()); err != nil || len(out) > 0 {
		t.Errorf("%d bytes pass after the program left the PAT: %v", len(out), err)
	}
}

// A scrambled program passes at once, with its ECMs and the EMMs. Its PAT keeps the stream's ID and version.
func TestScrambledProgram(t *testing.T) {
	section := func(pid uint16, table byte, number uint16, body ...byte) []byte {
		return (&pidWriter{pid: pid}).appendSection(nil, table, number, body)
	}
	ca := func(pid byte) []byte { return []byte{9, 4, 0x0b, 0, 0xe0, pid} }
	stream := section(patPID, 0, 77, 0, 1, 0xe0, 0x31, 0, 2, 0xe0, 0x32)
	stream[10] |= 5 << 1 // version_number
	binary.BigEndian.PutUint32(stream[21:], codec.SectionCRC(stream[5:21]))
	pmt := appendPMTEntry(append([]byte{0xe0, 0x41, 0xf0, 6}, ca(0x51)...), 0x41, streamType{0x1b, ca(0x52)})
	stream = slices.Concat(stream, section(catPID, 1, 0xffff, ca(0x60)...), section(0x31, 2, 1, pmt...),
		section(0x32, 2, 2, append([]byte{0xe0, 0x42, 0xf0, 6}, ca(0x53)...)...))
	for _, pid := range []byte{0x42, 0x41, 0x51, 0x52, 0x53, 0x60} {
		stream = append(append(stream, 0x47, 0, pid, 0x90), Null[headerSize:]...)
	}
	var pids []uint16
	var psi psiParser
	for p := range slices.Chunk(filterAll(t, &KeyframeGate{Program: 1}, stream), packetSize) {
		pids = append(pids, pidOf(p))
		psi.consume(p)
	}
	if want := []uint16{catPID, patPID, 0x31, 0x41, 0x51, 0x52, 0x60}; !slices.Equal(pids, want) {
		t.Errorf("PIDs %x pass, want %x", pids, want)
	}
	if psi.streamID != 77 || psi.patVersion != 5 {
		t.Errorf("the PAT has ID %d and version %d, want 77 and 5", psi.streamID, psi.patVersion)
	}
}

// FuzzStartFilter feeds the filter an arbitrary PAT and PMT, and then a different PAT.
func FuzzStartFilter(f *testing.F) {
	one, other := []byte{0, 1, 0xe0 | pmtPID>>8, pmtPID & 0xff}, []byte{0, 3, 0xe0 | pmtPID>>8, pmtPID & 0xff}
	info := append([]byte{0xe0 | firstPID>>8, firstPID & 0xff, 0xf0, 0},
		appendPMTEntry(nil, firstPID, streamType{0x1b, nil})...)
	f.Add(one, info, other, 1)
	f.Add(other, info, one, 0)
	f.Fuzz(func(t *testing.T, before, info, after []byte, program int) {
		const most = 150 // bytes; each section must fit one packet
		if len(before) > most || len(info) > most || len(after) > most {
			return
		}
		list, pmt, video := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}, pidWriter{pid: firstPID}
		stream := pmt.appendSection(list.appendSection(nil, 0, 1, before), 2, 1, info)
		stream = (&pidWriter{pid: catPID}).appendPES(stream, nil, after, adaptationFlags{})
		stream = video.appendPES(stream, appendPESHeader(nil, 0xe0, 100, 0, 0),
			[]byte("\x00\x00\x01\x67"), adaptationFlags{})
		stream = list.appendSection(list.appendSection(stream, 0, 1, after), 0, 1, after)
		e := KeyframeGate{Program: program}
		for p := range slices.Chunk(append(stream, stream...), packetSize) {
			if out, _ := e.Filter(p, time.Now()); len(out)%packetSize != 0 { //nolint:errcheck // may be absent
				t.Errorf("%d bytes are not whole packets", len(out))
			}
		}
	})
}
