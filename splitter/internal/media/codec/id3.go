package codec

import (
	"bytes"
	"encoding/binary"
)

// id3HeaderLen is the length of an ID3v2 header, of its footer, and of a frame header.
const id3HeaderLen = 10

// timestampOwner identifies the PRIV frame with the PTS of an HLS packed audio segment (RFC 8216 §3.4).
const timestampOwner = "com.apple.streaming.transportStreamTimestamp\x00"

// ID3Size returns the size of the ID3v2 tag that starts b, or 0 if there is none. The size may exceed len(b).
func ID3Size(b []byte) int {
	if len(b) < id3HeaderLen || string(b[:3]) != "ID3" || b[6]|b[7]|b[8]|b[9] >= 0x80 {
		return 0
	}
	n := id3HeaderLen + int(b[6])<<21 + int(b[7])<<14 + int(b[8])<<7 + int(b[9])
	if b[5]&0x10 != 0 {
		n += id3HeaderLen // footer
	}
	return n
}

// TimestampTag returns the ID3 tag that starts a packed audio segment. pts is in 90 kHz ticks.
func TimestampTag(pts int64) []byte {
	const size = byte(len(timestampOwner) + 8)
	b := []byte{'I', 'D', '3', 4, 0, 0, 0, 0, 0, id3HeaderLen + size, 'P', 'R', 'I', 'V', 0, 0, 0, size, 0, 0}
	return binary.BigEndian.AppendUint64(append(b, timestampOwner...), uint64(pts&ptsMask))
}

// CutTimestampTags removes the ID3 tags from the start of a packed audio segment. It returns the 33-bit PTS that they
// give, or else the low 33 bits of fallback.
func CutTimestampTags(segment []byte, fallback int64) (audio []byte, pts int64) {
	pts = fallback
	for n := ID3Size(segment); n > 0; n = ID3Size(segment) {
		n = min(n, len(segment))
		if _, value, _ := bytes.Cut(segment[:n], []byte(timestampOwner)); len(value) >= 8 {
			pts = int64(binary.BigEndian.Uint64(value))
		}
		segment = segment[n:]
	}
	return segment, pts & ptsMask
}
