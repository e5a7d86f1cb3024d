package rtp

import (
	"fmt"
	"testing"
)

// Each case lists the expected parameter sets, and then the payloads that lead to them.
func TestUpdateParameterSets(t *testing.T) {
	f := func(c Codec, want string, payloads ...[]byte) {
		t.Helper()
		var sets [][]byte
		for _, p := range payloads {
			before := fmt.Sprintf("%x", sets)
			old := sets
			sets = c.UpdateParameterSets(sets, p)
			if after := fmt.Sprintf("%x", old); after != before {
				t.Errorf("%s became %s", before, after)
			}
		}
		if got := fmt.Sprintf("%x", sets); got != want {
			t.Errorf("codec %d, %x: %s, want %s", c, payloads, got, want)
		}
	}
	sps, pps, second := []byte{0x67, 0x42, 0, 30, 0x80}, []byte{0x68, 0x80}, []byte{0x68, 0x40}
	f(H264, "[6742001e80 6880]", pps, sps)
	f(H264, "[6880 6840]", pps, second, pps)                  // two PPS with different IDs
	f(H264, "[6842]", []byte{0x68, 0x40}, []byte{0x68, 0x42}) // same ID: the newer PPS wins
	f(H264, "[6742001e80 6880]", []byte{24, 0, 5, 0x67, 0x42, 0, 30, 0x80, 0, 2, 0x68, 0x80, 0, 2, 0x65, 0x88})
	f(H264, "[]", []byte{0x65, 0x88, 0x80}, []byte{0x7c, 0x87, 0x42}, nil)
	f(H265, "[40010c01ffff 420101012000 4401c0000000]", []byte{0x44, 1, 0xc0, 0, 0, 0}, []byte{0x42, 1, 1, 1, 0x20, 0},
		[]byte{0x40, 1, 0x0c, 1, 0xff, 0xff})
	f(VP8, "[]", sps)
}
