package mpegts

import (
	"bytes"
	"slices"
	"testing"

	"weir/proxy/proxytest"
)

func withoutAudio(ts []byte) (out []byte) {
	var f AudioFilter
	header := []byte{0x80, 33, 11: 0}
	for some := range slices.Chunk(ts, 7*packetSize) {
		out = append(out, f.Filter(slices.Concat(header, some))[len(header):]...)
	}
	return out
}

func TestAudioFilter(t *testing.T) {
	clip := clipFile(t)
	out := withoutAudio(clip)
	before, err := ReadAll(0, clip)
	proxytest.Must(t, err)
	after, err := ReadAll(0, out)
	proxytest.Must(t, err)
	if len(after) != 1 || len(after[0].Frames) != len(before[0].Frames) || len(out) != len(clip) {
		t.Errorf("got %d tracks in %d of %d bytes", len(after), len(out), len(clip))
	}
	if HasAudio(out) || bytes.Contains(out, []byte{0, 0, 1, 0xc0}) {
		t.Error("audio remains")
	}
}

func TestAudioFilterKeepsThePCROfAudio(t *testing.T) {
	audio := pidWriter{pid: firstPID}
	out := withoutAudio(audio.appendPES(tables(0x82, 0x1b), []byte("speech"), nil, adaptationFlags{pcr: true}))
	if p := out[len(out)-packetSize:]; !hasPCR(p) || pidOf(p) != firstPID || bytes.Contains(p, []byte("speech")) {
		t.Errorf("got %x", p)
	}
}

func FuzzAudioFilter(f *testing.F) {
	f.Add(tables(0x1b, 0x0f))
	f.Fuzz(func(_ *testing.T, ts []byte) { withoutAudio(ts) })
}
