package loadcache

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// A waiting caller gets the value even if the caller that started the load times out.
func TestLoadSurvivesFirstCallersTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](100, nil)
		fetch := func(ctx context.Context) (int, int64, error) {
			select {
			case <-time.After(3 * time.Second):
				return 7, 1, nil
			case <-ctx.Done():
				return 0, 0, ctx.Err()
			}
		}
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			l.Get(ctx, "film", fetch) //nolint:errcheck // it times out
		}()
		synctest.Wait()
		if got, err := l.Get(t.Context(), "film", fetch); got != 7 || err != nil {
			t.Errorf("got %d, %v", got, err)
		}
	})
}

func TestLoadingCacheEvictsAtItsCapacity(t *testing.T) {
	c, loads := New[int](100, nil), 0
	for _, key := range []string{"a", "b", "a", "c", "a", "b"} {
		_, err := c.Get(t.Context(), key, func(context.Context) (int, int64, error) { loads++; return 0, 50, nil })
		proxytest.Must(t, err)
	}
	if loads != 4 || c.size != 100 {
		t.Errorf("%d loads and %d bytes, want 4 and 100", loads, c.size)
	}
}
