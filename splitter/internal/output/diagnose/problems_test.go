package diagnose

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/monitor/outcome"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// Each cause is logged once, up to a limit, and again after the tracks have changed.
func TestProblemsAreLoggedOncePerCause(t *testing.T) {
	var m Monitor
	for range 2 {
		for i := range 2 * maxLoggedCauses {
			cause := strconv.Itoa(i)
			if a, b := m.addCause(cause), m.addCause(cause); a != (i < maxLoggedCauses) || b {
				t.Fatalf("cause %d: logged %v, and then %v", i, a, b)
			}
		}
		m.Reset()
	}
}

// A viewer waits for media in vain, until its timeout or until its packager closes.
func TestRefusalAfterAnEventNamesItsEnd(t *testing.T) {
	for name, start := range map[string]func(context.Context) *int{
		"timeout": func(ctx context.Context) *int { <-ctx.Done(); return nil },
		"close":   func(context.Context) *int { return nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			f, _ := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{}, nil), time.Now())
			f.MarkAway()
			for _, isOver := range []bool{false, true} {
				f.SetOver(isOver)
				_, err := AwaitStart(t.Context(), &TrackSelection{Feed: f, Carried: f.SDP.Media}, start)
				if err == nil || errors.Is(err, outcome.ErrEventOver) != isOver {
					t.Errorf("%s, over %v: %v", name, isOver, err)
				}
			}
		})
	}
}
