package prefetch

// load starts to load the cache lines, and returns 0 without waiting for them.
//
//go:noescape
func load(lines []*byte) byte
