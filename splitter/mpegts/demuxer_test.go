package mpegts

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
)

// apart is what a file is taken apart into.
func apart(t testing.TB, name string) *cliptest.Clip {
	t.Helper()
	file, err := os.ReadFile(name)
	proxytest.Must(t, err)
	r := &cliptest.Recorder{}
	d := NewDemuxer(r)
	for b := range slices.Chunk(file, 7*size) {
		proxytest.Must(t, d.Demux(b))
	}
	if r.Lives != 1 {
		t.Fatalf("a stream has %d lives, want 1", r.Lives)
	}
	return &r.Clip
}

// Streams of other muxers are understood, with the codecs that broadcasters have.
func TestForeignStreams(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f := func(encoding string, args ...string) {
		t.Helper()
		name := filepath.Join(t.TempDir(), "film.ts")
		args = slices.Concat([]string{"-v", "error", "-f", "lavfi", "-i", "testsrc=size=160x120:rate=25:duration=2", "-f", "lavfi", "-i", "sine=frequency=440:duration=2",
			"-c:v", "libx264", "-g", "25"}, args, []string{name})
		if out, err := exec.Command("ffmpeg", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		c := apart(t, name)
		if len(c.Media) != 2 || c.Media[1].Encoding != encoding {
			t.Fatalf("%s: %+v", encoding, c.Media)
		}
		file := write(t, bursts(t, c))
		pictures, _ := times(t, file, "v")
		sounds, _ := times(t, file, "a")
		if len(pictures) < 48 || len(sounds) < 35 {
			t.Errorf("%s: %d pictures and %d frames of sound of 2 s", encoding, len(pictures), len(sounds))
		}
		run(t, "ffmpeg", "-v", "warning", "-i", file, "-f", "null", "-")
	}
	f("MPEG4-GENERIC", "-c:a", "aac", "-mpegts_flags", "latm")
	f("MPA", "-c:a", "mp2")
	f("AC3", "-c:a", "ac3", "-mpegts_flags", "system_b")
}

// A stream that begins anew, as when its source is started again, is another life of the same tracks, and one that passes the
// end of its 33 bits is none. A time that is damaged costs a picture.
func TestClockJumps(t *testing.T) {
	t.Parallel()
	clip, err := os.ReadFile("../../proxy/origintest/clip.ts")
	proxytest.Must(t, err)
	f := func(name string, stream []byte, lives int) {
		t.Helper()
		r := &cliptest.Recorder{}
		proxytest.Must(t, NewDemuxer(r).Demux(stream))
		if r.Lives != lives {
			t.Errorf("%s: %d lives, want %d", name, r.Lives, lives)
		}
		pictures := map[uint32]bool{}
		for _, p := range r.Packets {
			if p.Track == 0 {
				pictures[binary.BigEndian.Uint32(p.Raw[4:])] = true
			}
		}
		if len(pictures) < 195 {
			t.Errorf("%s: %d pictures, want about 200", name, len(pictures))
		}
	}
	f("8 s", clip, 1)
	f("twice", append(bytes.Clone(clip), clip...), 2)
	f("around the end", later(clip, 1<<33-4*90000-firstTime(clip)), 1)
	damaged := bytes.Clone(clip)
	n := 0
	for p := range slices.Chunk(damaged, size) {
		if at := date(p); at != nil && p[3]&0x10 != 0 {
			if n++; n%50 == 0 {
				at[1] ^= 0x80
			}
		}
	}
	f("damaged", damaged, 1)
}

// placed is a stream with other tables: its pictures, its sound, and what else there is to be stand in places of their own.
func placed(stream []byte, pictures, sound uint16, more ...kind) (out []byte) {
	program := channel{pid: programPID}
	about := declare([]byte{0xe0 | byte(pictures>>8), byte(pictures), 0xf0, 0}, pictures, kind{0x1b, nil})
	about = declare(about, sound, kind{0x0f, nil})
	for i, k := range more {
		about = declare(about, 0x200+uint16(i), k)
	}
	to := map[uint16]uint16{firstPID: pictures, firstPID + 1: sound}
	for p := range slices.Chunk(stream, size) {
		pid := pidOf(p)
		if pid == programPID {
			out = program.table(out, 2, 1, about)
			continue
		}
		out = append(out, p...)
		if at, is := to[pid]; is {
			binary.BigEndian.PutUint16(out[len(out)-size+1:], binary.BigEndian.Uint16(p[1:])&^0x1fff|at)
		}
	}
	return out
}

// A channel may move its tracks, and have a second language now and then: who watches it sees and hears nothing of that.
func TestTablesChange(t *testing.T) {
	t.Parallel()
	clip := clipFile(t)
	half := len(clip) / 2 / size * size
	aac, ac3, mpeg := kind{0x0f, nil}, kind{0x81, nil}, kind{0x03, nil}
	f := func(name string, before, after []byte, want error) {
		t.Helper()
		r := &cliptest.Recorder{}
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
			t.Errorf("%s: %d packets of pictures and %d of sound come in 4 s", name, n[0], n[1])
		}
	}
	one := func(pictures, sound uint16, more ...kind) []byte {
		return placed(clip[half:], pictures, sound, more...)
	}
	f("the same", clip[:half], one(firstPID, firstPID+1), nil)
	f("one place on", clip[:half], one(firstPID+1, firstPID+2), nil)
	f("swapped", clip[:half], one(firstPID+1, firstPID), nil)
	f("a second language comes", clip[:half], one(firstPID, firstPID+1, aac), nil)
	f("and goes", placed(clip[:half], firstPID, firstPID+1, aac), one(firstPID, firstPID+1), nil)
	first := placed(clip[half:], firstPID, 0x300, aac)
	for p := range slices.Chunk(first, size) {
		if pidOf(p) == 0x300 {
			binary.BigEndian.PutUint16(p[1:], binary.BigEndian.Uint16(p[1:])&^0x1fff|0x200)
		}
	}
	f("one comes before the first", placed(clip[:half], firstPID, 0x200), first, nil)
	f("AC-3 comes", clip[:half], one(firstPID, firstPID+1, ac3), nil)
	f("and goes", placed(clip[:half], firstPID, firstPID+1, ac3), one(firstPID, firstPID+1), nil)
	f("MPEG audio comes", clip[:half], one(firstPID, firstPID+1, mpeg), ErrTracksChanged)
	f("and goes", placed(clip[:half], firstPID, firstPID+1, mpeg), one(firstPID, firstPID+1), ErrTracksChanged)
}

// Receivers that let one programme pass may list others, which are not in the stream. It plays all the same, live and stored.
func TestListedProgrammesAreMissing(t *testing.T) {
	t.Parallel()
	clip, list := clipFile(t), channel{pid: programsPID}
	var stream []byte
	for p := range slices.Chunk(clip, size) {
		if pidOf(p) == programsPID {
			stream = list.table(stream, 0, 1, []byte{0, 1, 0xe2, 0, 0, 2, 0xe0 | programPID>>8, programPID & 0xff, 0, 3, 0xe2, 1})
		} else {
			stream = append(stream, p...)
		}
	}
	r := &cliptest.Recorder{}
	d := NewDemuxer(r)
	proxytest.Must(t, d.Demux(stream))
	if len(r.Media) != 2 || len(r.Packets) < 300 {
		t.Errorf("%d packets of %d tracks come in 8 s", len(r.Packets), len(r.Media))
	}
	late := channel{pid: 0x200}
	if err := d.Demux(late.table(nil, 2, 1, declare([]byte{0xe3, 0, 0xf0, 0}, 0x300, kind{0x24, nil}))); err != nil {
		t.Errorf("another programme comes late: %v", err)
	}
	want, err := Read(0, clip)
	proxytest.Must(t, err)
	for name, pieces := range map[string][][]byte{"whole": {stream}, "behind its tables": {PSIPackets(stream), stream}} {
		got, err := Read(0, pieces...)
		if err != nil || len(got) != 2 || len(got[0].Frames) != len(want[0].Frames) || len(got[1].Frames) != len(want[1].Frames) {
			t.Errorf("%s: %d tracks, %v, want all that there is", name, len(got), err)
		}
	}
}

// Sound that becomes mono for good has outputs begin anew, or they would be silent. A few damaged frames do not.
func TestSoundChanges(t *testing.T) {
	list, program, sound := channel{pid: programsPID}, channel{pid: programPID}, channel{pid: firstPID}
	d := NewDemuxer(&cliptest.Recorder{})
	proxytest.Must(t, d.Demux(list.table(nil, 0, 1, []byte{0, 1, 0xe0 | programPID>>8, programPID & 0xff})))
	proxytest.Must(t, d.Demux(program.table(nil, 2, 1, declare([]byte{0xe0 | firstPID>>8, firstPID & 0xff, 0xf0, 0}, firstPID, kind{0x0f, nil}))))
	at := int64(0)
	f := func(frames int, config string, want error) {
		t.Helper()
		var asc mpeg4audio.AudioSpecificConfig
		err := asc.Unmarshal([]byte(config))
		adts, _ := codec.NewADTS(&asc)
		for range frames {
			frame := adts.AppendFrame(nil, make([]byte, 100))
			at += 1920
			err = cmp.Or(err, d.Demux(sound.cut(nil, unit(nil, 0xc0, len(frame), at, at), frame, start{})))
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

// date is where the time stands of a unit that begins with a packet, nil if none does.
func date(p []byte) []byte {
	i := bytes.Index(p[header:], startCode)
	if p[1]&0x40 == 0 || i < 0 || len(p) < header+i+19 || p[header+i+7]&0x80 == 0 || p[1]&0x1f == 0x10 {
		return nil
	}
	return p[header+i+9:]
}

func firstTime(stream []byte) int64 {
	for p := range slices.Chunk(stream, size) {
		if b := date(p); b != nil {
			return timeOf(b)
		}
	}
	return 0
}

func timeOf(b []byte) int64 {
	return int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
}

// later is a stream with other times.
func later(stream []byte, ticks int64) []byte {
	stream = bytes.Clone(stream)
	for p := range slices.Chunk(stream, size) {
		if b := date(p); b != nil {
			copy(b, when(nil, b[0]&0xf0, (timeOf(b)+ticks)&(1<<33-1)))
		}
	}
	return stream
}

// fuzzed adds pieces of a stream, of which one byte is damaged.
func fuzzed(f *testing.F, read func(t *testing.T, stream []byte)) {
	clip, err := os.ReadFile("../../proxy/origintest/clip.ts")
	proxytest.Must(f, err)
	for _, n := range []int{0, 20, 400} { // tables, and pictures or sound
		f.Add(slices.Concat(clip[:3*size], clip[n*size:][:8*size]), 3, byte(7))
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
	fuzzed(f, func(_ *testing.T, stream []byte) {
		d := NewDemuxer(&cliptest.Recorder{})
		if d.Demux(stream) == nil {
			d.Demux(stream) //nolint:errcheck // it is to end
		}
	})
}

// What is damaged in a stored stream is left out: the units that are left have something in them.
func FuzzRead(f *testing.F) {
	fuzzed(f, func(t *testing.T, stream []byte) {
		all, _ := Read(0, PSIPackets(stream), stream)
		sound, _ := ReadPackedAudio(0, stream)
		for _, s := range append(all, sound...) {
			for _, x := range s.Frames {
				if s.Sound != nil {
					continue
				}
				for unit := range x.NALUnits() {
					if len(unit) < 2 {
						t.Errorf("a unit has %d bytes", len(unit))
					}
				}
			}
		}
	})
}

// A unit that is damaged is no reason to leave out its picture.
func TestEmptyUnit(t *testing.T) {
	var f Frame
	f.add(rtp.H264, []byte{0, 0, 1, 0, 0, 0, 1, 0x65, 1, 2}, false)
	if !f.Key || string(f.Data) != "\x00\x00\x00\x03\x65\x01\x02" {
		t.Errorf("the picture has %x, a key frame: %v", f.Data, f.Key)
	}
}
