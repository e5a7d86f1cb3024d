package loadcache

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestIdleEntriesAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, loads := New[int](1<<20, zap.NewNop()), map[string]int{}
		get := func(name string) int {
			n, _ := c.Get(t.Context(), name, func(context.Context) (int, int64, error) {
				loads[name]++
				return loads[name], 1, nil
			})
			return n
		}
		get("idle")
		for range 11 {
			get("busy")
			<-time.After(time.Minute)
		}
		if get("busy") != 1 || get("idle") != 2 {
			t.Errorf("loads: %v", loads)
		}
	})
}
