package live

import (
	"io"
	"strings"
	"testing"

	"weir/proxy"
)

func TestLongQueryIsNotCached(t *testing.T) {
	c := newNegativeCache()
	for size, isCached := range map[int]bool{maxCachedQuery: true, maxCachedQuery + 1: false} {
		k := StreamKey{"/a", strings.Repeat("q", size)}
		c.add(k, io.EOF)
		c.isRepeated(k, proxy.NotFound)
		if c.errors.Contains(k) != isCached || c.logged.Contains(k) != isCached {
			t.Errorf("a query of %d bytes: want cached %v", size, isCached)
		}
	}
}
