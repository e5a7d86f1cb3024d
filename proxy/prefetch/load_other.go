//go:build !amd64

package prefetch

// load returns the sum of the bytes, since Go has no prefetch instruction. Other goroutines may be writing to them,
// which is harmless because the result is not used.
//
//go:norace
func load(lines []*byte) (sum byte) {
	for _, p := range lines {
		sum += *p
	}
	return sum
}
