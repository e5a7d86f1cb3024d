package tcp

import (
	"errors"
	"io"
)

// A PipeSource is a reader that can sometimes move its bytes into a Pipe without copying them.
type PipeSource interface {
	// ReadToPipe is like Read into the empty pipe p. If it returns [errors.ErrUnsupported], it has done nothing, and
	// the caller must Read the next bytes.
	ReadToPipe(p *Pipe) (int, error)
}

// Fill calls ReadToPipe if r is a PipeSource, and otherwise returns [errors.ErrUnsupported].
func (p *Pipe) Fill(r io.Reader) (int, error) {
	if src, ok := r.(PipeSource); ok {
		return src.ReadToPipe(p)
	}
	return 0, errors.ErrUnsupported
}
