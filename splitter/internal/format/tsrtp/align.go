package tsrtp

const (
	PacketSize = 188
	SyncByte   = 0x47
)

// strides are from one packet's beginning to the next: alone, behind a time stamp of four bytes (as recorders and
// players at home have it), and before 16 bytes of error correction.
var strides = []int{PacketSize, 192, 204}

// An aligner finds the packets of a transport stream, however it has been cut. The zero value is ready.
type Aligner struct {
	stride   int // 0: not found yet
	skip     int // bytes before the next packet
	partial  []byte
	stripped []byte // packets without what stood around them
}

// maxUnaligned is how many bytes may have no packets in them before it is said that there are none.
const MaxUnaligned = 64 << 10

// take gives runs of whole packets out of b, and what was left of the bytes before it. They are valid during the call.
func (a *Aligner) Align(b []byte, emit func(ts []byte)) {
	if len(a.partial) > 0 {
		a.partial = append(a.partial, b...)
		b = a.partial
	}
	for {
		n := min(a.skip, len(b))
		b, a.skip = b[n:], a.skip-n
		if a.stride == 0 && !a.sync(&b) {
			break
		}
		n = a.countPackets(b)
		if n == 0 {
			if len(b) > 0 && b[0] != SyncByte {
				a.stride = 0
				continue
			}
			break
		}
		emit(a.strip(b, n))
		end := n * a.stride
		a.skip = max(0, end-len(b))
		b = b[min(end, len(b)):]
	}
	a.partial = append(a.partial[:0], b...)
}

// find looks for a beginning from where on there is a packet at each stride. It leaves in b what may yet have one.
func (a *Aligner) sync(b *[]byte) bool {
	const sure = 3 // packets in a row
	for i, c := range *b {
		if c != SyncByte {
			continue
		}
		for _, stride := range strides {
			if rest := (*b)[i:]; len(rest) > (sure-1)*stride && hasSyncBytes(rest, stride) {
				a.stride, *b = stride, rest
				return true
			}
		}
	}
	*b = (*b)[max(0, len(*b)-sure*strides[len(strides)-1]):]
	return false
}

// repeats reports whether there is a packet at each stride, as far as some can be seen.
func hasSyncBytes(b []byte, stride int) bool {
	for i := 0; i < min(len(b), 8*stride); i += stride {
		if b[i] != SyncByte {
			return false
		}
	}
	return true
}

// whole counts the packets that b begins with.
func (a *Aligner) countPackets(b []byte) (n int) {
	for at := 0; at+PacketSize <= len(b) && b[at] == SyncByte; at += a.stride {
		n++
	}
	return n
}

// bare returns the first n packets of b without what stands between them.
func (a *Aligner) strip(b []byte, n int) []byte {
	if a.stride == PacketSize {
		return b[:n*PacketSize]
	}
	a.stripped = a.stripped[:0]
	for i := range n {
		a.stripped = append(a.stripped, b[i*a.stride:][:PacketSize]...)
	}
	return a.stripped
}

// IsSynced reports whether the packet boundaries are known.
func (a *Aligner) IsSynced() bool { return a.stride != 0 }

// Find returns b from its first TS packet on, and false if b is not a transport stream.
func Find(b []byte) ([]byte, bool) {
	ok := new(Aligner).sync(&b)
	return b, ok
}
