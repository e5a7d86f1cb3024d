//go:build !linux || 386 || arm || mips || mipsle

package store

// A sizeClass allocates blocks of one size on the Go heap. These platforms either cannot return single pages (darwin
// keeps MADV_DONTNEED pages until memory is short) or have too little address space to reserve. Blocks use their full
// size, and freed ones wait for the garbage collector.
type sizeClass struct{ size int }

// canLendPages is false, because the Go heap reuses its pages.
const canLendPages = false

func newSizeClass(size, _ int64) (*sizeClass, error) { return &sizeClass{int(size)}, nil }

func (c *sizeClass) take() []byte          { return make([]byte, c.size) }
func (c *sizeClass) trim([]byte)           {}
func (c *sizeClass) setInUse([]byte, bool) {}
func (c *sizeClass) recycle([]byte, bool)  {}
func (c *sizeClass) close()                {}
func (c *sizeClass) ping()                 {}

func populate([]byte) {}
