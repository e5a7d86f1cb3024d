package codec

// TSStartsUnit reports whether a PES packet or a PSI section starts in a TS packet (ISO 13818-1 §2.4.3.2).
func TSStartsUnit(p []byte) bool { return p[1]&0x40 != 0 }

// TSPayload returns the payload of a TS packet, or nil if it has none.
func TSPayload(p []byte) []byte {
	const headerSize = 4
	data := p[headerSize:]
	switch {
	case p[3]&0x10 == 0:
		return nil
	case p[3]&0x20 == 0:
		return data
	}
	return data[min(1+int(data[0]), len(data)):]
}

// PESTimestamp decodes a 33-bit PTS or DTS field (ISO 13818-1 §2.4.3.7).
func PESTimestamp(b []byte) int64 {
	return int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
}
