package load

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestRateLimiterIsSharedByReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := RateLimiter{Rate: 8e6}
		began := time.Now()
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 10 {
					if err := p.Wait(t.Context(), 50_000); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if took := time.Since(began); took < 1990*time.Millisecond || took > 2010*time.Millisecond {
			t.Errorf("2 MB at 1 MB a second took %v", took)
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(ErrIdle)
		if err := p.Wait(ctx, 1); err != ErrIdle {
			t.Errorf("%v, want %v", err, ErrIdle)
		}
	})
}
