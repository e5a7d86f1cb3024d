package flv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// A Reader is the TagReader for a byte stream. It allocates only for bytes that have arrived.
type Reader struct {
	in  io.Reader
	tag bytes.Buffer
}

// NewReader returns a reader of the tags in r. For a file or an HTTP response, call SkipHeader first.
func NewReader(r io.Reader) *Reader { return &Reader{in: r} }

// SkipHeader skips the file header. Its flags are ignored, since servers often name tracks that they do not have.
func (r *Reader) SkipHeader() error {
	const headerLen, maxHeaderLen = 9, 1 << 10
	if err := r.fill(headerLen); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(r.tag.Bytes()[5:])
	if size < headerLen || size > maxHeaderLen {
		return fmt.Errorf("invalid FLV: a header of %d bytes", size)
	}
	return r.fill(int(size) - headerLen + tagTrailerLen)
}

// ReadTag implements TagReader.
func (r *Reader) ReadTag() (Tag, error) {
	const maxType = 0x1f // the higher bits are reserved, or mean encryption
	r.tag.Reset()
	if err := r.fill(tagHeaderLen); err != nil {
		return Tag{}, err
	}
	t, size := readTagHeader(&reader{data: r.tag.Bytes()})
	if t.Type > maxType {
		return Tag{}, fmt.Errorf("invalid or encrypted FLV: a tag of type %#x", t.Type)
	}
	if err := r.fill(size + tagTrailerLen); err != nil {
		return Tag{}, err
	}
	t.Body = r.tag.Bytes()[tagHeaderLen:][:size]
	return t, nil
}

func (r *Reader) fill(n int) error {
	_, err := io.CopyN(&r.tag, r.in, int64(n))
	return err
}
