package rtp

import "testing"

func TestPreludeIsBounded(t *testing.T) {
	var p FramePrefixBuffer
	for seq := range uint16(2 * maxPrelude) {
		p.Hold(H264, append(bare(seq, 0), 0x06, 0x05, 0x00)) // SEI
	}
	if got := len(p.Release()); got != maxPrelude {
		t.Errorf("%d packets held, want %d", got, maxPrelude)
	}
}
