package codec

// UpdateCRC adds b to the CRC-32 of MPEG-TS sections and of Ogg pages. Unlike that of hash/crc32, it takes the most
// significant bit first. Ogg starts with 0.
func UpdateCRC(crc uint32, b []byte) uint32 {
	for _, x := range b {
		crc = crc<<8 ^ crcTable[byte(crc>>24)^x]
	}
	return crc
}

// SectionCRC returns the CRC of an MPEG-TS section (ISO 13818-1 annex A). It is 0 if b ends with a correct one.
func SectionCRC(b []byte) uint32 { return UpdateCRC(^uint32(0), b) }

var crcTable = func() (table [256]uint32) {
	for i := range table {
		crc := uint32(i) << 24
		for range 8 {
			crc = crc<<1 ^ crc>>31*0x04c11db7
		}
		table[i] = crc
	}
	return table
}()
