package rtp

import "testing"

func TestFramePrefixIsBounded(t *testing.T) {
	var p FramePrefixBuffer
	for seq := range uint16(2 * maxFramePrefix) {
		p.Hold(H264, append(headerOnly(seq, 0), 0x06, 0x05, 0x00)) // SEI
	}
	if got := len(p.Release()); got != maxFramePrefix {
		t.Errorf("%d packets held, want %d", got, maxFramePrefix)
	}
}
