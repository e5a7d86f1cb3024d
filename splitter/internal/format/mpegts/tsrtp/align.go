package tsrtp

import "slices"

const (
	PacketSize = 188
	SyncByte   = 0x47
)

// strides are the supported packet spacings: plain TS, M2TS with a 4-byte timestamp before each packet, and DVB with 16
// bytes of Reed-Solomon parity after it.
var strides = []int{PacketSize, 192, 204}

// A PacketAligner extracts TS packets from a byte stream that is split at arbitrary points. The zero value is ready to
// use.
type PacketAligner struct {
	// OnSyncLoss is called when a packet is followed by bytes that are not one. It may be nil.
	OnSyncLoss func()

	stride   int // 0 until the stream is synchronized
	skip     int // bytes to skip before the next packet
	partial  []byte
	stripped []byte // scratch space for strip
}

// MaxUnaligned is the number of bytes to search for a TS packet before concluding that a stream is not MPEG-TS.
const MaxUnaligned = 64 << 10

// Align calls emit with runs of whole 188-byte packets, and keeps an incomplete packet for the next call. The runs are
// valid only during emit.
func (a *PacketAligner) Align(b []byte, emit func(ts []byte)) {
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
				if a.OnSyncLoss != nil {
					a.OnSyncLoss()
				}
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

// sync searches b for a TS packet boundary, which is a position from which sync bytes repeat at a supported packet
// size. It advances b to that boundary or, if it finds none, to the bytes that may still contain one.
func (a *PacketAligner) sync(b *[]byte) bool {
	const sure = 3 // consecutive packets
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

// hasSyncBytes reports whether the first packets of b, up to eight, start with a sync byte.
func hasSyncBytes(b []byte, stride int) bool {
	for i := 0; i < min(len(b), 8*stride); i += stride {
		if b[i] != SyncByte {
			return false
		}
	}
	return true
}

// countPackets returns the number of complete packets at the start of b.
func (a *PacketAligner) countPackets(b []byte) (n int) {
	for at := 0; at+PacketSize <= len(b) && b[at] == SyncByte; at += a.stride {
		n++
	}
	return n
}

// strip returns the first n packets of b without timestamps or parity bytes.
func (a *PacketAligner) strip(b []byte, n int) []byte {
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
func (a *PacketAligner) IsSynced() bool { return a.stride != 0 }

// Find returns b from its first TS packet on, and false if b is not a transport stream.
func Find(b []byte) ([]byte, bool) {
	ok := new(PacketAligner).sync(&b)
	return b, ok
}

// Packets returns the whole 188-byte packets in b, without anything before or between them. It may return part of b.
func Packets(b []byte) (all []byte) {
	var a PacketAligner
	a.Align(b, func(ts []byte) {
		if all == nil && a.stride == PacketSize {
			all = slices.Clip(ts)
		} else {
			all = append(all, ts...)
		}
	})
	return all
}
