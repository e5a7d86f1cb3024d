package codec

import "github.com/bluenviron/mediacommon/v2/pkg/bits"

// A BitReader reads bit fields. Past the end of Data it returns zeros, so a parser checks Overrun only once.
type BitReader struct {
	Data []byte
	Pos  int // in bits
}

// Read returns the next n bits, for n from 0 to 32.
func (r *BitReader) Read(n int) int {
	at := r.Pos
	if r.Pos += n; n == 0 || r.Overrun() {
		return 0
	}
	return int(bits.ReadBitsUnsafe(r.Data, &at, n))
}

// Flag returns the next bit.
func (r *BitReader) Flag() bool { return r.Read(1) == 1 }

// Golomb returns the next Exp-Golomb code (H.264 §9.1), which AV1 calls uvlc.
func (r *BitReader) Golomb() int {
	zeros, n := 0, 1
	for !r.Flag() && !r.Overrun() {
		zeros++
	}
	for range zeros {
		n = n<<1 | r.Read(1)
	}
	return n - 1
}

// Overrun reports whether the position is beyond the end.
func (r *BitReader) Overrun() bool { return r.Pos > 8*len(r.Data) }

// align skips to the next byte boundary, counted from the bit position origin.
func (r *BitReader) align(origin int) { r.Pos += (origin - r.Pos) & 7 }

// A bitWriter appends bit fields. The last byte of data is padded with zeros.
type bitWriter struct {
	data []byte
	free int // unused bits in the last byte
}

// write appends the low n bits of v.
func (w *bitWriter) write(v, n int) {
	for n > 0 {
		if w.free == 0 {
			w.data, w.free = append(w.data, 0), 8
		}
		k := min(n, w.free)
		n, w.free = n-k, w.free-k
		w.data[len(w.data)-1] |= byte(v >> n & (1<<k - 1) << w.free)
	}
}

// copy moves n bits from r, for n from 0 to 32, and returns their value.
func (w *bitWriter) copy(r *BitReader, n int) int {
	v := r.Read(n)
	w.write(v, n)
	return v
}
