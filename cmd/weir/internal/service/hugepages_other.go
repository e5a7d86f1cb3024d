//go:build !linux

package service

// hugePages does nothing on this platform.
type hugePages struct{}

func newHugePages() *hugePages { return nil }

func (*hugePages) collapse(uint64) {}

func (*hugePages) collapseCode(uint64) {}
