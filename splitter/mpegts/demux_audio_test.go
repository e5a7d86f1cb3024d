package mpegts

import (
	"bytes"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// radioTS returns a program whose streams all carry es, in PES packets of random sizes up to maxPES.
func radioTS(es []byte, maxPES int, streams ...streamType) (ts []byte) {
	pat, pmt, body := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}, []byte{0xe0 | firstPID>>8, 0, 0xf0, 0}
	for i, k := range streams {
		body = appendPMTEntry(body, firstPID+uint16(i), k)
	}
	ts = pmt.appendSection(pat.appendSection(nil, 0, 1, []byte{0, 1, 0xe0 | pmtPID>>8, pmtPID & 0xff}), 2, 1, body)
	for i := range streams {
		w, random := pidWriter{pid: firstPID + uint16(i)}, rand.New(rand.NewPCG(1, 2))
		for b, at := es, int64(90000); len(b) > 0; at++ {
			n := min(len(b), 4+random.IntN(maxPES))
			ts, b = w.appendPES(ts, appendPESHeader(nil, 0xc0, n, at, at), b[:n], adaptationFlags{}), b[n:]
		}
	}
	return ts
}

func encodeNoise(t *testing.T, args string) []byte {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	b, err := exec.Command("ffmpeg", strings.Fields("-v error -f lavfi -i anoisesrc=d=1:seed=1 "+args+" -")...).Output()
	proxytest.Must(t, err)
	return b
}

func audioFrames(t *testing.T, ts []byte) (c frames.AudioCodec, all [][]byte) {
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
	for args, want := range map[string]frames.AudioCodec{
		"-f adts": frames.AAC, "-c:a aac -f latm": frames.AAC, "-f mp2": frames.MPEG, "-f ac3": frames.AC3,
		"-f eac3": frames.EAC3,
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

func TestMainAudioIsChosen(t *testing.T) {
	f := func(name, descriptors string, want int) {
		t.Helper()
		first := pmtEntry{pid: 0, streamType: 0x0f, descriptors: []byte(descriptors)}
		got := withMainAudio([]pmtEntry{first, {pid: 1, streamType: 0x81}}, true)
		if int(got[0].pid) != want || len(withMainAudio([]pmtEntry{first}, false)) != 1 {
			t.Errorf("%s: chose %+v", name, got)
		}
	}
	f("a language", "\x0a\x04eng\x00", 0)
	f("commentary", "\x0a\x04eng\x03", 1)
	f("hard of hearing", "\x0a\x04eng\x02", 1)
	f("narration as the language", "\x0a\x04nar\x00", 1)
	f("supplementary audio", "\x0a\x04deu\x00\x7f\x02\x06\x86", 1)
	f("supplementary descriptor of the main audio", "\x0a\x04deu\x01\x7f\x02\x06\x82", 0)
	f("AC-3 in DVB", "\x6a\x02\x80\x52", 1)
	f("AC-3 in DVB, main", "\x6a\x02\x80\x42", 0)
	f("AC-3 in ATSC", "\x81\x03\x08\x28\x45", 1)
	f("HE-AAC", "\x7c\x03\x58\x80\x47", 1)
}

func FuzzAudioFramings(f *testing.F) {
	for _, header := range []string{
		"\xff\xf1\x4c\x00\x01\x9f\xfd", "\x56\xe0\x09", "\x0b\x77\x00\x05\x34\x87", "\x7f\xe4\x02",
	} {
		f.Add(bytes.Repeat(append([]byte(header), make([]byte, 12-len(header))...), 4))
	}
	f.Fuzz(func(_ *testing.T, es []byte) {
		ReadMain(0, radioTS(es, 40, streamType{0x06, nil})) //nolint:errcheck // only panics matter
	})
}
