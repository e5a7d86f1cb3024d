//go:build e2e

package mpegts

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// demuxFile returns the RTP packets of a transport stream file.
func demuxFile(t testing.TB, name string) *cliptest.Clip {
	t.Helper()
	file, err := os.ReadFile(name)
	proxytest.Must(t, err)
	r := &cliptest.DemuxSink{}
	d := NewDemuxer(r)
	for b := range slices.Chunk(file, 7*packetSize) {
		proxytest.Must(t, d.Demux(b))
	}
	if r.Lives != 1 {
		t.Fatalf("a stream has %d epochs, want 1", r.Lives)
	}
	return &r.Clip
}

// The demuxer reads ffmpeg's streams with the audio codecs that broadcasters use.
func TestDemuxFFmpegStreams(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f := func(encoding string, args ...string) {
		t.Helper()
		name := filepath.Join(t.TempDir(), "film.ts")
		args = slices.Concat([]string{"-v", "error", "-f", "lavfi", "-i", "testsrc=size=160x120:rate=25:duration=2",
			"-f", "lavfi", "-i", "sine=frequency=440:duration=2",
			"-c:v", "libx264", "-g", "25"}, args, []string{name})
		if out, err := exec.Command("ffmpeg", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		c := demuxFile(t, name)
		if len(c.Media) != 2 || c.Media[1].Encoding != encoding {
			t.Fatalf("%s: %+v", encoding, c.Media)
		}
		file := writeFile(t, packageAll(t, c))
		videoFrames, _ := probeTimes(t, file, "v")
		audioFrames, _ := probeTimes(t, file, "a")
		if len(videoFrames) < 48 || len(audioFrames) < 35 {
			t.Errorf("%s: %d video and %d audio frames in 2 s", encoding, len(videoFrames), len(audioFrames))
		}
		run(t, "ffmpeg", "-v", "warning", "-i", file, "-f", "null", "-")
	}
	f("MPEG4-GENERIC", "-c:a", "aac", "-mpegts_flags", "latm")
	f("MPA", "-c:a", "mp2")
	f("AC3", "-c:a", "ac3", "-mpegts_flags", "system_b")
}

func encodeNoise(t *testing.T, args string) []byte {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	b, err := exec.Command("ffmpeg", strings.Fields("-v error -f lavfi -i anoisesrc=d=1:seed=1 "+args+" -")...).Output()
	proxytest.Must(t, err)
	return b
}

func audioFrames(t *testing.T, ts []byte) (c media.Codec, all [][]byte) {
	t.Helper()
	streams, err := ReadMain(0, ts)
	if err != nil {
		return "", nil
	}
	for _, f := range streams[0].Frames {
		all = append(all, f.Data)
	}
	return streams[0].Audio.Codec, all
}

// The content decides the codec, whatever the PMT says and wherever PES packets end.
func TestAudioIsDetectedByContent(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]media.Codec{
		"-f adts": media.AAC, "-c:a aac -f latm": media.AAC, "-f mp2": media.MPEGAudio, "-f ac3": media.AC3,
		"-f eac3": media.EAC3,
	} {
		es, first := encodeNoise(t, args), [][]byte(nil)
		for _, id := range []byte{0x03, 0x0f, 0x11, 0x81, 0x87, 0x06} {
			for _, maxPES := range []int{30, 3000} {
				got, all := audioFrames(t, radioTS(es, maxPES, streamType{id, nil}))
				if first == nil {
					first = all
				}
				if got != want || len(all) < 31 || !slices.EqualFunc(all, first, bytes.Equal) {
					t.Errorf("%s as type %#x in PES packets of %d: %d frames of %s", args, id, maxPES, len(all), got)
				}
			}
		}
	}
}

// remux converts ts to RTP with small packets, and back.
func remux(t *testing.T, ts []byte) (out []byte) {
	t.Helper()
	sink := &cliptest.DemuxSink{}
	d := NewDemuxer(sink)
	d.Most = 500
	proxytest.Must(t, d.Demux(ts))
	proxytest.Must(t, d.Flush())
	for _, b := range packageAll(t, &sink.Clip) {
		out = append(out, b.Bytes...)
	}
	return out
}

func TestAudioSurvivesRTP(t *testing.T) {
	t.Parallel()
	for _, args := range []string{
		"-c:a eac3 -b:a 640k", "-ac 6 -c:a libopus", "-c:a aac -af aformat=channel_layouts=5.1(side)",
	} {
		ts := encodeNoise(t, args+" -f mpegts")
		want, _ := ReadMain(0, ts)
		got, err := ReadMain(0, remux(t, ts))
		proxytest.Must(t, err)
		a, b := want[0], got[0]
		if a.Audio.Codec != b.Audio.Codec || !bytes.Equal(a.Audio.Config, b.Audio.Config) ||
			len(b.Frames) < len(a.Frames)*8/10 || !bytes.HasSuffix(b.Frames[9].Data, a.Frames[9].Data) {
			t.Errorf("%s: %d of %d frames, configuration %x", args, len(b.Frames), len(a.Frames), b.Audio.Config)
		}
	}
}

// A dependent substream, as for 7.1, stays in one frame with the independent one.
func TestEAC3Substreams(t *testing.T) {
	t.Parallel()
	es := encodeNoise(t, "-f eac3")
	h, _ := codec.ParseAC3(es)
	var both []byte
	for frame := range slices.Chunk(es, h.Size) {
		both = append(append(both, frame...), frame...)
		both[len(both)-h.Size+2] |= 0x40
	}
	_, all := audioFrames(t, radioTS(both, 3000, streamType{0x87, nil}))
	_, again := audioFrames(t, remux(t, radioTS(both, 1<<30, streamType{0x87, nil})))
	if len(all) != len(es)/h.Size || !bytes.Equal(bytes.Join(all, nil), both) || !bytes.Equal(again[9], all[9]) {
		t.Errorf("%d frames, want %d; after RTP, one has %d bytes", len(all), len(es)/h.Size, len(again[9]))
	}
}

// After a loss anywhere, every frame is intact, no video frame lacks one that it refers to, and video resumes at the
// next keyframe.
func TestLostPackets(t *testing.T) {
	t.Parallel()
	f := func(v testVideo, size func(int) int) {
		ts := mux(v.frames(), testAudio(), size, func(w *pidWriter, ts, pes []byte) []byte {
			return w.appendPES(ts, nil, pes, adaptationFlags{})
		})
		want := demuxBoth(t, ts)
		for at := 12 * packetSize; at < len(ts)/2; at += packetSize {
			lost := 1 + at/packetSize%3*3
			name := fmt.Sprintf("%+v, %d packets lost at %d", v, lost, at/packetSize)
			got := demuxBoth(t, slices.Concat(ts[:at], ts[at+lost*packetSize:]))
			for i, all := range got.stored {
				last, resumed := -1, time.Duration(0)
				for _, x := range all {
					n := slices.IndexFunc(want.stored[i], func(w media.Frame) bool { return reflect.DeepEqual(w, x) })
					if n != last+1 && x.IsKey {
						resumed = x.PTS
					}
					skipsLeading := v.isOpen && last%testGOP == 0 && n == last+3
					if n < 0 || x.PTS < resumed || n != last+1 && !x.IsKey && !skipsLeading {
						t.Fatalf("%s: track %d has frame %d after %d", name, i, n, last)
					}
					last = n
				}
				if len(all) < len(want.stored[i])-2*testGOP-2 {
					t.Fatalf("%s: track %d has only %d frames", name, i, len(all))
				}
			}
			markers := slices.DeleteFunc(got.live[0], func(p string) bool { return !rtp.Marker([]byte(p)) })
			if len(markers) != len(got.stored[0]) {
				t.Fatalf("%s: %d live frames, want %d", name, len(markers), len(got.stored[0]))
			}
		}
	}
	f(testVideo{}, wholeFrames)
	f(testVideo{isOpen: true}, wholeFrames)
	f(testVideo{}, func(toNext int) int { return toNext + 5 + toNext%7 })
}
