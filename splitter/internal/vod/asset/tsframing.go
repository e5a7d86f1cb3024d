package asset

// A grid is where the packets of a transport stream are in a file. There may be more around each: a time before, or a checksum behind.
type tsFraming struct{ offset, stride int }

const (
	tsPacketSize   = 188 // bytes of a packet
	minSyncPackets = 5   // packets in a row are no accident
)

// gridOf is that of a file which begins so; without a size it is none.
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

// align is where the packet begins that has a place, or that before the first one.
func (f tsFraming) align(at int64) int64 {
	return max(0, at-(at-int64(f.offset)+int64(f.stride))%int64(f.stride))
}

// bare returns packets without what is around them.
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

// next goes on to the next packet: some of a file may be missing.
func (f tsFraming) resync(b []byte) []byte {
	for len(b) >= tsPacketSize && (b[0] != 0x47 || len(b) > f.stride && b[f.stride] != 0x47) {
		b = b[1:]
	}
	return b
}
