package httpclient

import (
	"bufio"
	"bytes"
	"io"
)

// maxLine is the length of the longest line that ReplaceLines replaces.
const maxLine = 16 << 10

// ReplaceLines passes each line of the body through replace as it arrives. Lines above maxLine stay as they are.
func (b *Body) ReplaceLines(replace func(line []byte) []byte) {
	b.ReadCloser = &lineReplacer{Closer: b.ReadCloser, in: bufio.NewReaderSize(b.ReadCloser, maxLine), replace: replace}
}

type lineReplacer struct {
	io.Closer
	in        *bufio.Reader
	replace   func([]byte) []byte
	out       bytes.Buffer
	isMidLine bool  // the start of a line that is too long has been read
	err       error // follows out
}

// Read implements [io.Reader]. It waits for one line, and adds those that have arrived with it.
func (r *lineReplacer) Read(p []byte) (int, error) {
	for r.err == nil && (r.out.Len() == 0 || r.hasLine()) {
		r.readLine()
	}
	if r.out.Len() == 0 {
		return 0, r.err
	}
	return r.out.Read(p)
}

func (r *lineReplacer) hasLine() bool {
	buffered, _ := r.in.Peek(r.in.Buffered())
	return bytes.IndexByte(buffered, '\n') >= 0
}

func (r *lineReplacer) readLine() {
	line, err := r.in.ReadSlice('\n')
	switch {
	case err == bufio.ErrBufferFull:
		r.isMidLine, err = true, nil
	case r.isMidLine:
		r.isMidLine = false
	default:
		line = r.replace(line)
	}
	r.out.Write(line)
	r.err = err
}
