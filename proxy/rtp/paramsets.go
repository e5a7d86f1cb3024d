package rtp

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"math/bits"
	"slices"
	"strings"
)

// Bounds of the parameter sets of one description.
const (
	maxParameterSets    = 16
	maxParameterSetSize = 1400 // bytes: one goes into one packet, also over UDP
)

// Sets are the parameter sets that the fmtp of a track has (RFC 6184 §8.1, RFC
// 7798 §7.1), in the order in which a decoder wants them. What is out of bounds is
// left out.
func ParseParameterSets(fmtp string) (sets [][]byte) {
	for _, name := range []string{"sprop-parameter-sets", "sprop-vps", "sprop-sps", "sprop-pps"} {
		for p := range strings.SplitSeq(fmtp, ";") {
			k, v, _ := strings.Cut(strings.TrimSpace(p), "=")
			if !strings.EqualFold(k, name) {
				continue
			}
			for s := range strings.SplitSeq(v, ",") {
				b, err := base64.StdEncoding.DecodeString(strings.TrimSpace(s))
				if err == nil && len(b) > 0 && len(b) <= maxParameterSetSize && len(sets) < maxParameterSets {
					sets = append(sets, b)
				}
			}
		}
	}
	return sets
}

// Learn returns the parameter sets that a decoder has that had others and then reads a payload, in
// the order in which it wants them. sets is not changed. What is out of bounds is left out, and
// so is what comes in fragments.
func (c Codec) UpdateParameterSets(sets [][]byte, payload []byte) [][]byte {
	learn := func(unit []byte) bool {
		if t, _ := c.parameterSetID(unit); t != 0 && len(unit) <= maxParameterSetSize {
			sets = c.withParameterSet(sets, unit)
		}
		return false // all of them
	}
	switch {
	case len(payload) < 2:
	case c == H264 && payload[0]&31 == 24: // STAP-A
		anyAggregatedNAL(payload[1:], learn)
	case c == H265 && payload[0]>>1&63 == 48: // aggregation packet
		anyAggregatedNAL(payload[2:], learn)
	case c == H264, c == H265:
		learn(payload)
	}
	return sets
}

// with has a set take the place of an older one, if that was another.
func (c Codec) withParameterSet(sets [][]byte, unit []byte) [][]byte {
	kind, id := c.parameterSetID(unit)
	i := slices.IndexFunc(sets, func(s []byte) bool {
		k, n := c.parameterSetID(s)
		return k == kind && n == id
	})
	switch {
	case i >= 0 && bytes.Equal(sets[i], unit):
		return sets
	case i >= 0:
		sets = slices.Clone(sets)
		sets[i] = bytes.Clone(unit)
	case len(sets) < maxParameterSets:
		sets = append(slices.Clone(sets), bytes.Clone(unit))
		slices.SortStableFunc(sets, func(a, b []byte) int {
			x, _ := c.parameterSetID(a)
			y, _ := c.parameterSetID(b)
			return cmp.Compare(x, y)
		})
	}
	return sets
}

// set is the type of a parameter set, and its number among those of its type; 0 for any other unit. Of
// H.265's sequence parameter sets streams have one.
func (c Codec) parameterSetID(unit []byte) (kind byte, id int) {
	if len(unit) < 6 && (c == H265 || len(unit) < 2) {
		return 0, 0
	}
	if c == H264 {
		switch kind = unit[0] & 31; kind {
		case 7:
			return kind, expGolomb(unit[min(4, len(unit)):]) // behind profile and level
		case 8:
			return kind, expGolomb(unit[1:])
		}
		return 0, 0
	}
	switch kind = unit[0] >> 1 & 63; kind {
	case 32:
		return kind, int(unit[2] >> 4)
	case 33:
		return kind, 0
	case 34:
		return kind, expGolomb(unit[2:])
	}
	return 0, 0
}

// golomb reads the number that begins a row of bits (H.264 §9.1); of what is too long for the number of
// a set, nothing.
func expGolomb(b []byte) int {
	var row uint32
	for i := range min(4, len(b)) {
		row |= uint32(b[i]) << (24 - 8*i)
	}
	zeros := bits.LeadingZeros32(row)
	if zeros > 15 {
		return -1
	}
	return int(row>>(31-2*zeros)) - 1
}
