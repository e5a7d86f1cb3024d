package codec

import (
	"encoding/binary"
	"fmt"
)

// AV1Config holds what a container needs from an AV1 sequence header.
type AV1Config struct {
	Width, Height int
	Codec         string  // RFC 6381 codec string
	Transfer      int     // transfer characteristics (ITU-T H.273); 0 if undeclared
	Record        [4]byte // the AV1CodecConfigurationRecord up to its OBUs
}

// OBUPayload returns the bytes of an AV1 OBU after its header and its size field (AV1 §5.3).
func OBUPayload(obu []byte) []byte {
	if len(obu) == 0 {
		return nil
	}
	payload := obu[min(len(obu), 1+int(obu[0]>>2&1)):]
	if obu[0]&2 == 0 {
		return payload
	}
	size, n := binary.Uvarint(payload)
	if n <= 0 || size > uint64(len(payload)-n) {
		return nil
	}
	return payload[n:][:size]
}

// AppendOBU appends an OBU to an MP4 sample, where it must have a size field.
func AppendOBU(sample, obu []byte) []byte {
	payload, header := OBUPayload(obu), len(sample)
	sample = append(sample, obu[:min(len(obu), 1+int(obu[0]>>2&1))]...)
	sample[header] |= 2
	return append(binary.AppendUvarint(sample, uint64(len(payload))), payload...)
}

// ParseAV1 parses a sequence header OBU (AV1 §5.5).
func ParseAV1(obu []byte) (c AV1Config, ok bool) {
	r := &BitReader{Data: OBUPayload(obu)}
	profile, isReduced := r.Read(3), r.Read(2)&1 == 1
	if profile > 2 {
		return c, false
	}
	var level, tier int
	if isReduced {
		level = r.Read(5)
	} else {
		level, tier = readAV1OperatingPoints(r)
	}
	widthBits, heightBits := r.Read(4)+1, r.Read(4)+1
	c.Width, c.Height = r.Read(widthBits)+1, r.Read(heightBits)+1
	if !isReduced {
		skipAV1InterTools(r)
	} else {
		r.Read(3)
	}
	r.Read(3) // superres, CDEF, restoration
	depth, format := c.readColor(r, profile)
	c.Codec = fmt.Sprintf("av01.%d.%02d%c.%02d", profile, level, "MH"[tier], depth)
	c.Record = [4]byte{0x81, byte(profile<<5 | level), byte(tier<<7 | format)}
	return c, !r.Overrun()
}

// readAV1OperatingPoints returns the level and tier of the first operating point.
func readAV1OperatingPoints(r *BitReader) (level, tier int) {
	delayBits := 0 // nonzero with a decoder model
	if r.Flag() {  // timing_info
		r.Pos += 64
		if r.Flag() { // equal_picture_interval, with a variable-length number
			r.Golomb()
		}
		if r.Flag() {
			delayBits = r.Read(5) + 1
			r.Pos += 32 + 5 + 5
		}
	}
	hasDisplayDelay := r.Flag()
	for i := range r.Read(5) + 1 {
		r.Read(12)
		l, t := r.Read(5), 0
		if l > 7 {
			t = r.Read(1)
		}
		if i == 0 {
			level, tier = l, t
		}
		if delayBits > 0 && r.Flag() {
			r.Pos += 2*delayBits + 1
		}
		if hasDisplayDelay && r.Flag() {
			r.Read(4)
		}
	}
	return level, tier
}

// skipAV1InterTools skips from frame_id_numbers_present_flag to order_hint_bits_minus_1.
func skipAV1InterTools(r *BitReader) {
	if r.Flag() {
		r.Read(7)
	}
	r.Read(7)
	hasOrderHint := r.Flag()
	if hasOrderHint {
		r.Read(2)
	}
	if isChosen := r.Flag(); isChosen || r.Flag() { // screen content tools
		if !r.Flag() {
			r.Read(1)
		}
	}
	if hasOrderHint {
		r.Read(3)
	}
}

// readColor parses color_config. format holds the bits from high_bitdepth to chroma_sample_position, as in av1C.
func (c *AV1Config) readColor(r *BitReader, profile int) (depth, format int) {
	const srgb = 1<<16 | 13<<8 // BT.709 primaries, sRGB transfer, identity matrix
	high, twelve := r.Read(1), 0
	if profile == 2 && high == 1 {
		twelve = r.Read(1)
	}
	depth, format = 8+2*high+2*twelve, high<<6|twelve<<5
	isMonochrome := profile != 1 && r.Flag()
	description := 0
	if r.Flag() {
		description = r.Read(24)
	}
	c.Transfer = description >> 8 & 0xff
	if isMonochrome {
		return depth, format | 0x1c
	}
	if description == srgb || profile == 1 {
		return depth, format
	}
	r.Read(1) // color_range
	x, y := 1, 1-profile/2
	if twelve == 1 {
		x = r.Read(1)
		y = r.Read(x)
	}
	return depth, format | x<<3 | y<<2 | r.Read(2*y)
}
