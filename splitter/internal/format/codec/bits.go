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

// Overrun reports whether the position is beyond the end.
func (r *BitReader) Overrun() bool { return r.Pos > 8*len(r.Data) }
