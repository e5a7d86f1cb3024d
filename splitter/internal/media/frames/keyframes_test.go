package frames

import (
	"slices"
	"testing"
)

// I-frames stand in for keyframes unless the stream has regular ones. Each letter is a frame: (K)eyframe, (I)-frame
// with parameter sets, (R) the same with a recovery point, bare (i)-frame, (p)redicted frame, and (b) for one that is
// shown before the previous frame. The result has K for a keyframe, and a dot for any other.
func TestKeyframeSubstitutes(t *testing.T) {
	c := testH264
	intra, sei := []byte("\x41\x88intra"), []byte("\x06\x06\x01\xc4\x80")
	units := map[rune][][]byte{
		'K': c.units(0, 1), 'p': c.units(1, 1), 'b': c.units(1, 1), 'i': {intra},
		'I': append(slices.Clone(c.sets), intra), 'R': append(slices.Clone(c.sets), sei, intra),
	}
	f := func(sends, want string) {
		t.Helper()
		var packets [][]byte
		for n, kind := range sends + "p" {
			ts, all := uint32(100+2*n), c.payloads(t, units[kind])
			if kind == 'b' {
				ts -= 3
			}
			for i, p := range all {
				packets = append(packets, newPacket(len(packets), ts*18000, i == len(all)-1, p))
			}
		}
		frames, err := c.depacketize(t, packets)
		got := ""
		for _, u := range frames {
			got += map[bool]string{true: "K", false: "."}[u.IsKey && !u.IsIntraRefresh]
		}
		if err != nil || got != want {
			t.Errorf("%s yields %s, want %s: %v", sends, got, want, err)
		}
	}
	f("ppIppIp", "K..K.")
	f("pRbpRbp", "K.K..")
	f("Ipipi", "K.K.K")
	f("KpRpIp", "K.K.K.")
	f("KpipKpRpKpIp", "K...K...K...")
	f("KpKpppipppppppppppppppppip", "K.K.....................K.")
}

// In an open GOP of one I-frame and its leading frames, only those of the first GOPs are dropped.
func TestGOPsWithoutTrailingFrames(t *testing.T) {
	c := testH264
	intra := [][]byte{[]byte("\x06\x06\x01\xc4\x80"), []byte("\x41\x88intra")} // with a recovery point
	f := func(fps, maxDropped int) {
		t.Helper()
		var packets [][]byte
		send := func(position int, units [][]byte) {
			all := c.payloads(t, units)
			for i, p := range all {
				packets = append(packets, newPacket(len(packets), uint32(position*90000/fps), i == len(all)-1, p))
			}
		}
		const last = 30
		send(0, c.units(0, 1))
		for n := 3; n <= last; n += 3 {
			send(n, intra)
			send(n-1, c.units(1, 1))
			send(n-2, c.units(1, 1))
		}
		if frames, err := c.depacketize(t, packets); err != nil || len(frames) < last-maxDropped {
			t.Errorf("%d fps: %d of %d frames: %v", fps, len(frames), last, err)
		}
	}
	f(25, 2)
	f(1, 6) // the first step is taken for a gap, and the frame duration is learned after it
}
