package asset

// A grid is where the packets of a transport stream are in a file. There may be more around each: a time before, or a checksum behind.
type grid struct{ first, size int }

const (
	plain  = 188 // bytes of a packet
	enough = 5   // packets in a row are no accident
)

// gridOf is that of a file which begins so; without a size it is none.
func gridOf(head []byte) grid {
	for _, size := range []int{plain, 192, 204} {
		for first := range min(size, len(head)) {
			n := 0
			for at := first; at < len(head) && head[at] == 0x47; at += size {
				n++
			}
			if n >= enough {
				return grid{first, size}
			}
		}
	}
	return grid{}
}

// align is where the packet begins that has a place, or that before the first one.
func (g grid) align(at int64) int64 {
	return max(0, at-(at-int64(g.first)+int64(g.size))%int64(g.size))
}

// bare returns packets without what is around them.
func (g grid) bare(b []byte) []byte {
	if b = g.next(b); g.size == plain {
		return b
	}
	all := make([]byte, 0, len(b)/g.size*plain+plain)
	for ; len(b) >= plain; b = g.next(b[min(g.size, len(b)):]) {
		all = append(all, b[:plain]...)
	}
	return all
}

// next goes on to the next packet: some of a file may be missing.
func (g grid) next(b []byte) []byte {
	for len(b) >= plain && (b[0] != 0x47 || len(b) > g.size && b[g.size] != 0x47) {
		b = b[1:]
	}
	return b
}
