package tsrtp

import (
	"bytes"
	"slices"
	"testing"
)

// Wherever a viewer skips to, its stream has one new time base, and continues with whole PES packets.
func TestSkipMarker(t *testing.T) {
	all := generateTS(1, 0, 3)
	original, before := bytes.Clone(all), all[:secondSize]
	f := func(name string, after, want []byte) {
		t.Helper()
		var m ViewerSkipSplicer
		s := &splicedStream{t: t, ts: slices.Clip(m.Mark(before))}
		m.Skip()
		for ts := range slices.Chunk(after, 2*PacketSize) {
			s.ts = append(s.ts, m.Mark(ts)...)
		}
		s.check(name, 1, before, want)
		if last := after[len(after)-PacketSize:]; &m.Mark(last)[0] != &last[0] || !bytes.Equal(all, original) {
			t.Errorf("%s: a later packet is copied, or the shared ones are modified", name)
		}
	}
	second := all[2*secondSize:]
	f("to a PAT", second, second)
	f("into a frame", second[3*PacketSize:], second[6*PacketSize:])
}
