package mpegts

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"os"
	"slices"
	"testing"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/media/codec"
)

// A stream that restarts begins a new epoch, and a 33-bit wraparound does not. A damaged PTS costs only its frame.
func TestClockJumps(t *testing.T) {
	t.Parallel()
	clip, err := os.ReadFile("../../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	f := func(name string, stream []byte, epochs int) {
		t.Helper()
		r := &cliptest.DemuxSink{}
		proxytest.Must(t, NewDemuxer(r).Demux(stream))
		if r.Lives != epochs {
			t.Errorf("%s: %d epochs, want %d", name, r.Lives, epochs)
		}
		videoFrames := map[uint32]bool{}
		for _, p := range r.Packets {
			if p.Track == 0 {
				videoFrames[binary.BigEndian.Uint32(p.Raw[4:])] = true
			}
		}
		if len(videoFrames) < 195 {
			t.Errorf("%s: %d frames, want about 200", name, len(videoFrames))
		}
	}
	f("8 s", clip, 1)
	f("twice", append(bytes.Clone(clip), clip...), 2)
	f("around the end", shiftPTS(clip, 1<<33-4*90000-firstPTS(clip)), 1)
	damaged := bytes.Clone(clip)
	n := 0
	for p := range slices.Chunk(damaged, packetSize) {
		if at := ptsField(p); at != nil && p[3]&0x10 != 0 {
			if n++; n%50 == 0 {
				at[1] ^= 0x80
			}
		}
	}
	f("damaged", damaged, 1)
}

// withPIDs returns stream with its video and audio moved to the given PIDs, and further streams added to the PMT.
func withPIDs(stream []byte, videoFrames, audio uint16, more ...streamType) (out []byte) {
	program := pidWriter{pid: pmtPID}
	info := appendPMTEntry([]byte{0xe0 | byte(videoFrames>>8), byte(videoFrames), 0xf0, 0}, videoFrames,
		streamType{0x1b, nil})
	info = appendPMTEntry(info, audio, streamType{0x0f, nil})
	for i, k := range more {
		info = appendPMTEntry(info, 0x200+uint16(i), k)
	}
	to := map[uint16]uint16{firstPID: videoFrames, firstPID + 1: audio}
	for p := range slices.Chunk(stream, packetSize) {
		pid := pidOf(p)
		if pid == pmtPID {
			out = program.appendSection(out, 2, 1, info)
			continue
		}
		out = append(out, p...)
		if at, is := to[pid]; is {
			binary.BigEndian.PutUint16(out[len(out)-packetSize+1:], binary.BigEndian.Uint16(p[1:])&^0x1fff|at)
		}
	}
	return out
}

// Playback continues when a PMT moves its streams to other PIDs or adds and removes a language. A new codec is an
// error.
func TestPMTChanges(t *testing.T) {
	t.Parallel()
	clip := clipFile(t)
	half := len(clip) / 2 / packetSize * packetSize
	aac, ac3, mpeg := streamType{0x0f, nil}, streamType{0x81, nil}, streamType{0x03, nil}
	f := func(name string, before, after []byte, want error) {
		t.Helper()
		r := &cliptest.DemuxSink{}
		d := NewDemuxer(r)
		proxytest.Must(t, d.Demux(before))
		r.Packets = nil
		if err := d.Demux(after); err != want {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
		var n [2]int
		for _, p := range r.Packets {
			n[p.Track]++
		}
		if want == nil && (n[0] < 90 || n[1] < 90) {
			t.Errorf("%s: %d video and %d audio packets in 4 s", name, n[0], n[1])
		}
	}
	one := func(videoFrames, audio uint16, more ...streamType) []byte {
		return withPIDs(clip[half:], videoFrames, audio, more...)
	}
	f("the same", clip[:half], one(firstPID, firstPID+1), nil)
	f("moved by one PID", clip[:half], one(firstPID+1, firstPID+2), nil)
	f("swapped", clip[:half], one(firstPID+1, firstPID), nil)
	f("a second language comes", clip[:half], one(firstPID, firstPID+1, aac), nil)
	f("and goes", withPIDs(clip[:half], firstPID, firstPID+1, aac), one(firstPID, firstPID+1), nil)
	first := withPIDs(clip[half:], firstPID, 0x300, aac)
	for p := range slices.Chunk(first, packetSize) {
		if pidOf(p) == 0x300 {
			binary.BigEndian.PutUint16(p[1:], binary.BigEndian.Uint16(p[1:])&^0x1fff|0x200)
		}
	}
	f("one comes before the first", withPIDs(clip[:half], firstPID, 0x200), first, nil)
	f("AC-3 comes", clip[:half], one(firstPID, firstPID+1, ac3), nil)
	f("and goes", withPIDs(clip[:half], firstPID, firstPID+1, ac3), one(firstPID, firstPID+1), nil)
	f("MPEG audio comes", clip[:half], one(firstPID, firstPID+1, mpeg), ErrTracksChanged)
	f("and goes", withPIDs(clip[:half], firstPID, firstPID+1, mpeg), one(firstPID, firstPID+1), ErrTracksChanged)
}

// A stream whose PAT lists absent programs, as from a tuner that filters one, can be demultiplexed live and stored.
func TestPATListsMissingPrograms(t *testing.T) {
	t.Parallel()
	clip, list := clipFile(t), pidWriter{pid: patPID}
	var stream []byte
	for p := range slices.Chunk(clip, packetSize) {
		if pidOf(p) == patPID {
			stream = list.appendSection(stream, 0, 1, []byte{
				0, 1, 0xe2, 0, 0, 2, 0xe0 | pmtPID>>8, pmtPID & 0xff, 0, 3, 0xe2, 1,
			})
		} else {
			stream = append(stream, p...)
		}
	}
	r := &cliptest.DemuxSink{}
	d := NewDemuxer(r)
	proxytest.Must(t, d.Demux(stream))
	if len(r.Media) != 2 || len(r.Packets) < 300 {
		t.Errorf("%d packets of %d tracks come in 8 s", len(r.Packets), len(r.Media))
	}
	late := pidWriter{pid: 0x200}
	if err := d.Demux(late.appendSection(nil, 2, 1,
		appendPMTEntry([]byte{0xe3, 0, 0xf0, 0}, 0x300, streamType{0x24, nil}))); err != nil {
		t.Errorf("after a late PMT of another program: %v", err)
	}
	want, err := ReadMain(0, clip)
	proxytest.Must(t, err)
	for name, pieces := range map[string][][]byte{
		"whole": {stream}, "after its PSI": {PSIPackets(stream), stream},
	} {
		got, err := ReadMain(0, pieces...)
		if err != nil || len(got) != 2 || len(got[0].Frames) != len(want[0].Frames) ||
			len(got[1].Frames) != len(want[1].Frames) {
			t.Errorf("%s: %d tracks, %v, want all that there is", name, len(got), err)
		}
	}
}

// If the packets go to RTSP players, a lasting change from stereo to mono is an error, so that they get a new SDP. A
// few odd frames are not.
func TestAudioFormatChange(t *testing.T) {
	list, program, audio := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}, pidWriter{pid: firstPID}
	d := NewDemuxer(&cliptest.DemuxSink{})
	d.Most = 1400
	proxytest.Must(t, d.Demux(list.appendSection(nil, 0, 1, []byte{0, 1, 0xe0 | pmtPID>>8, pmtPID & 0xff})))
	proxytest.Must(t, d.Demux(program.appendSection(nil, 2, 1,
		appendPMTEntry([]byte{0xe0 | firstPID>>8, firstPID & 0xff, 0xf0, 0}, firstPID, streamType{0x0f, nil}))))
	at := int64(0)
	f := func(frames int, config string, want error) {
		t.Helper()
		var asc mpeg4audio.AudioSpecificConfig
		err := asc.Unmarshal([]byte(config))
		adts, _ := codec.NewADTSConfig(&asc)
		for range frames {
			frame := adts.AppendFrame(nil, make([]byte, 100))
			at += 1920
			err = cmp.Or(err,
				d.Demux(audio.appendPES(nil, appendPESHeader(nil, 0xc0, len(frame), at, at), frame, adaptationFlags{})))
		}
		if err != want {
			t.Errorf("%d frames of %x: %v, want %v", frames, config, err, want)
		}
	}
	const stereo, mono = "\x11\x90", "\x11\x88"
	f(50, stereo, nil)
	f(10, mono, nil)
	f(50, stereo, nil)
	f(50, mono, ErrTracksChanged)
}

// ptsField returns the PTS field of the PES packet that starts in TS packet p, or nil.
func ptsField(p []byte) []byte {
	i := bytes.Index(p[headerSize:], startCode)
	if p[1]&0x40 == 0 || i < 0 || len(p) < headerSize+i+19 || p[headerSize+i+7]&0x80 == 0 || p[1]&0x1f == 0x10 {
		return nil
	}
	return p[headerSize+i+9:]
}

func firstPTS(stream []byte) int64 {
	for p := range slices.Chunk(stream, packetSize) {
		if b := ptsField(p); b != nil {
			return decodePTS(b)
		}
	}
	return 0
}

func decodePTS(b []byte) int64 {
	return int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
}

// shiftPTS returns a copy of stream with ticks added to every PTS.
func shiftPTS(stream []byte, ticks int64) []byte {
	stream = bytes.Clone(stream)
	for p := range slices.Chunk(stream, packetSize) {
		if b := ptsField(p); b != nil {
			copy(b, appendTimestamp(nil, b[0]&0xf0, (decodePTS(b)+ticks)&(1<<33-1)))
		}
	}
	return stream
}

// fuzzDamagedClip fuzzes read with excerpts of the test clip in which one byte is changed.
func fuzzDamagedClip(f *testing.F, read func(t *testing.T, stream []byte)) {
	clip, err := os.ReadFile("../../../../proxy/server/origintest/clip.ts")
	proxytest.Must(f, err)
	for _, n := range []int{0, 20, 400} { // PSI, followed by video or audio
		f.Add(slices.Concat(clip[:3*packetSize], clip[n*packetSize:][:8*packetSize]), 3, byte(7))
	}
	f.Fuzz(func(t *testing.T, stream []byte, at int, with byte) {
		if len(stream) > 0 {
			stream = bytes.Clone(stream)
			stream[uint(at)%uint(len(stream))] ^= with
		}
		read(t, stream)
	})
}

func FuzzDemuxer(f *testing.F) {
	fuzzDamagedClip(f, func(_ *testing.T, stream []byte) {
		d := NewDemuxer(&cliptest.DemuxSink{})
		if d.Demux(stream) == nil {
			d.Demux(stream) //nolint:errcheck // only panics matter
		}
	})
}

// FuzzRead checks that damaged input never yields a NAL unit without a payload.
func FuzzRead(f *testing.F) {
	fuzzDamagedClip(f, func(t *testing.T, stream []byte) {
		all, _ := ReadMain(0, PSIPackets(stream), stream)
		audio, _ := ReadPacked(0, stream)
		for _, s := range append(all, audio...) {
			for _, x := range s.Frames {
				if s.Audio != nil {
					continue
				}
				for unit := range codec.NALUnits(x.Data) {
					if len(unit) < 2 {
						t.Errorf("a NAL unit has %d bytes", len(unit))
					}
				}
			}
		}
	})
}
