package vod

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A waiting caller gets the value even if the caller that started the load times out.
func TestLoadSurvivesFirstCallersTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoadingCache[int](100, nil)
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
			l.get(ctx, "film", fetch) //nolint:errcheck // it times out
		}()
		synctest.Wait()
		if got, err := l.get(t.Context(), "film", fetch); got != 7 || err != nil {
			t.Errorf("got %d, %v", got, err)
		}
	})
}
