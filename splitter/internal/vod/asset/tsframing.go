package asset

// tsFraming locates the TS packets in a file. Packets may have a timestamp before them (192 bytes) or Reed-Solomon
// parity after them (204 bytes).
type tsFraming struct{ offset, stride int }

const (
	tsPacketSize   = 188
	minSyncPackets = 5 // consecutive sync bytes that identify MPEG-TS
)

// detectFraming returns the framing of a file that starts with head. Its stride is 0 if the file is not MPEG-TS.
func detectFraming(head []byte) tsFraming {
	for _, size := range []int{tsPacketSize, 192, 204} {
		for first := range min(size, len(head)) {
			n := 0
			for at := first; at < len(head) && head[at] == 0x47; at += size {
				n++
			}
			if n >= minSyncPackets {
				return tsFraming{first, size}
			}
		}
	}
	return tsFraming{}
}

// align rounds a file offset down to the start of a packet, or to 0 before the first packet.
func (f tsFraming) align(at int64) int64 {
	return max(0, at-(at-int64(f.offset)+int64(f.stride))%int64(f.stride))
}

// strip returns the 188-byte packets in b without the bytes between them.
func (f tsFraming) strip(b []byte) []byte {
	if b = f.resync(b); f.stride == tsPacketSize {
		return b
	}
	all := make([]byte, 0, len(b)/f.stride*tsPacketSize+tsPacketSize)
	for ; len(b) >= tsPacketSize; b = f.resync(b[min(f.stride, len(b)):]) {
		all = append(all, b[:tsPacketSize]...)
	}
	return all
}

// resync skips to the next TS packet boundary. A gap in the file can leave b in the middle of a packet.
func (f tsFraming) resync(b []byte) []byte {
	for len(b) >= tsPacketSize && (b[0] != 0x47 || len(b) > f.stride && b[f.stride] != 0x47) {
		b = b[1:]
	}
	return b
}
