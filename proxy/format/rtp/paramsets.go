package rtp

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"math/bits"
	"slices"
	"strings"
)

// Limits of the parameter sets of one track.
const (
	maxParameterSets    = 16
	maxParameterSetSize = 1400 // bytes; each must fit in one UDP packet
)

// ParseParameterSets returns the parameter sets in an fmtp line (RFC 6184 §8.1, RFC 7798 §7.1), in the order VPS, SPS,
// PPS. It skips invalid ones and those that exceed the limits.
func ParseParameterSets(fmtp string) (sets [][]byte) {
	for _, name := range []string{"sprop-parameter-sets", "sprop-vps", "sprop-sps", "sprop-pps"} {
		for p := range strings.SplitSeq(fmtp, ";") {
			k, v, _ := strings.Cut(strings.TrimSpace(p), "=")
			if !strings.EqualFold(k, name) {
				continue
			}
			for s := range strings.SplitSeq(v, ",") {
				b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(s), "="))
				for err == nil && len(b) > 0 && len(sets) < maxParameterSets {
					var set []byte
					if set, b = cutAtStartCode(b); len(set) > 0 && len(set) <= maxParameterSetSize {
						sets = append(sets, set)
					}
				}
			}
		}
	}
	return sets
}

// cutAtStartCode returns the bytes before and after the first start code, or all of b if it has none.
func cutAtStartCode(b []byte) (unit, rest []byte) {
	unit, rest, found := bytes.Cut(b, startCode)
	if found {
		unit = bytes.TrimRight(unit, "\x00")
	}
	return unit, rest
}

// UpdateParameterSets returns sets updated with the parameter sets in payload, in the order VPS, SPS, PPS. It does not
// modify sets. It ignores parameter sets that span packets or exceed the limits.
func (c Codec) UpdateParameterSets(sets [][]byte, payload []byte) [][]byte {
	learn := func(units []byte) bool {
		for len(units) > 0 {
			if t, _ := c.cutHeader(units); c.isBulk(t) {
				break
			}
			var unit []byte
			unit, units = cutAtStartCode(units)
			if t, _ := c.parameterSetID(unit); t != 0 && len(unit) <= maxParameterSetSize {
				sets = c.withParameterSet(sets, unit)
			}
		}
		return false // continue with the next NAL unit
	}
	// The first fragment of a NAL unit may hold several units separated by start codes. Only those before the last
	// start code are complete.
	learnFragment := func(data []byte, header ...byte) {
		if t, _ := c.cutHeader(header); c.isBulk(t) {
			return
		}
		if end := bytes.LastIndex(data, startCode); end >= 0 {
			learn(slices.Concat(header, data[:end+len(startCode)]))
		}
	}
	switch {
	case len(payload) < 2:
	case c == H264 && payload[0]&31 == 24: // STAP-A
		anyAggregatedNAL(payload[1:], learn)
	case c == H265 && payload[0]>>1&63 == 48: // aggregation packet
		anyAggregatedNAL(payload[2:], learn)
	case c == H264 && payload[0]&31 == 28: // FU-A
		if payload[1]&0x80 != 0 {
			learnFragment(payload[2:], payload[0]&0xe0|payload[1]&31)
		}
	case c == H265 && payload[0]>>1&63 == 49: // fragmentation unit
		if len(payload) > 2 && payload[2]&0x80 != 0 {
			learnFragment(payload[3:], payload[0]&0x81|payload[2]&63<<1, payload[1])
		}
	case c == H264, c == H265:
		learn(payload)
	}
	return sets
}

// withParameterSet returns sets with unit added, replacing any parameter set of the same type and ID.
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

// parameterSetID returns the NAL type and the ID of a parameter set, or type 0 for any other NAL unit. An H.265 stream
// is assumed to have only one SPS.
func (c Codec) parameterSetID(unit []byte) (kind byte, id int) {
	if len(unit) < 6 && (c == H265 || len(unit) < 2) {
		return 0, 0
	}
	if c == H264 {
		switch kind = unit[0] & 31; kind {
		case 7:
			return kind, expGolomb(unit[min(4, len(unit)):]) // after profile and level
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

// expGolomb decodes the unsigned Exp-Golomb code at the start of b (H.264 §9.1). It returns -1 if the code is too long
// for a parameter set ID.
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
