package teletext

import "math/bits"

// hammingCodes are the Hamming 8/4 codes of 0 to 15 (§8.2).
const hammingCodes = "\x15\x02\x49\x5e\x64\x73\x38\x2f\xd0\xc7\x8c\x9b\xa1\xb6\xfd\xea"

// hammingValues maps a byte to the value whose code differs in at most one bit, or to -1.
var hammingValues = func() (values [256]int8) {
	for b := range values {
		values[b] = -1
		for v := range int8(len(hammingCodes)) {
			if bits.OnesCount8(byte(b)^hammingCodes[v]) <= 1 {
				values[b] = v
			}
		}
	}
	return values
}()

// hamming84 decodes four bits from each byte, the lowest first.
func hamming84(b []byte) (v int, ok bool) {
	for i, c := range b {
		if hammingValues[c] < 0 {
			return 0, false
		}
		v |= int(hammingValues[c]) << (4 * i)
	}
	return v, true
}

// hamming2418 decodes the 18 bits of a triplet, and corrects a single error (§8.3).
func hamming2418(b []byte) (v int, ok bool) {
	code := uint(b[0]) | uint(b[1])<<8 | uint(b[2])<<16
	wrong := uint(31) // the position of the wrong bit, from 1; all parities are odd
	for position := uint(1); position < 24; position++ {
		wrong ^= position * (code >> (position - 1) & 1)
	}
	if wrong != 0 {
		if wrong > 23 || bits.OnesCount(code)%2 == 1 {
			return 0, false
		}
		code ^= 1 << (wrong - 1)
	}
	return int(code>>2&1 | code>>4&7<<1 | code>>8&127<<4 | code>>16&127<<11), true
}
