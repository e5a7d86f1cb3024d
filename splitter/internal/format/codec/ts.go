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
