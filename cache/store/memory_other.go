//go:build !linux || 386 || arm || mips || mipsle

package store

// blocks are all blocks of one size, on the heap after all: elsewhere pages cannot be
// given back one by one (darwin keeps those of MADV_DONTNEED until it is short of
// memory), or there is too little address space to reserve. What is freed waits for the
// garbage collector, and blocks cost all their bytes.
type sizeClass struct{ size int }

func newSizeClass(size, _ int64, _ int) (*sizeClass, error) { return &sizeClass{int(size)}, nil }

func (c *sizeClass) take() []byte { return make([]byte, c.size) }
func (c *sizeClass) trim([]byte)  {}
func (c *sizeClass) free([]byte)  {}
func (c *sizeClass) close()       {}
func (c *sizeClass) ping()        {}
