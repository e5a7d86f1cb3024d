package capacity

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A testOrigin is an origin and its agent, a few milliseconds away.
type testOrigin struct {
	ledger *Ledger
	conns  atomic.Int64
}

func newTestOrigin(capacity int) *testOrigin {
	o := &testOrigin{}
	o.ledger = NewLedger(capacity, func() (int, error) { return int(o.conns.Load()), nil })
	return o
}

func (o *testOrigin) send(_ context.Context, _, method, path string) (int, error) {
	<-time.After(rand.N(5 * time.Millisecond))
	w := httptest.NewRecorder()
	o.ledger.ServeHTTP(w, httptest.NewRequest(method, path, nil))
	<-time.After(rand.N(5 * time.Millisecond))
	return w.Code, nil
}

// rush dials for viewers that arrive at the edges at once. A dial may take longer than countTTL.
func (o *testOrigin) rush(t *testing.T, edges, viewers int) {
	var wg sync.WaitGroup
	for range edges {
		c := NewClient()
		for range viewers {
			wg.Go(func() {
				endDial, err := c.Reserve(t.Context(), o.send, "agent")
				if err == nil {
					<-time.After(rand.N(2 * countTTL))
					o.conns.Add(1)
					endDial()
				} else if !errors.Is(err, ErrFull) {
					t.Error(err)
				}
			})
		}
	}
	wg.Wait()
	<-time.After(100 * time.Millisecond) // for the last ends of dials
}

func TestRushStaysWithinCapacity(t *testing.T) {
	f := func(capacity, edges, viewers int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newTestOrigin(capacity)
			o.conns.Store(1) // a viewer that bypasses the edges
			for range 2 {
				if o.rush(t, edges, viewers); o.conns.Load() != int64(capacity) {
					t.Errorf("%d edges with %d viewers: %d of %d places", edges, viewers, o.conns.Load(), capacity)
				}
				o.conns.Store(1)
			}
		})
	}
	f(5, 1, 4)
	f(5, 3, 5)
	f(2, 40, 1)
	f(1000, 1, 999)
	f(1000, 7, 500)
}

func TestAbandonedDialExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newTestOrigin(1), NewClient()
		for i, want := range []error{nil, ErrFull, nil} {
			if _, err := c.Reserve(t.Context(), o.send, "agent"); !errors.Is(err, want) {
				t.Errorf("dial %d: %v, want %v", i+1, err, want)
			}
			<-time.After(dialTTL * 2 / 3)
		}
	})
}

func TestHungAgentDelaysViewersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _, _, _ string) (int, error) { <-ctx.Done(); return 0, ctx.Err() }
		c, began := NewClient(), time.Now()
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				if _, err := c.Reserve(t.Context(), hang, "agent"); errors.Is(err, ErrFull) {
					t.Error("a viewer was refused")
				}
			})
		}
		if wg.Wait(); time.Since(began) != requestTimeout {
			t.Errorf("the viewers waited for %v", time.Since(began))
		}
		<-time.After(retryDelay)
		if _, err := c.Reserve(t.Context(), newTestOrigin(0).send, "agent"); !errors.Is(err, ErrFull) {
			t.Errorf("the agent is not asked again: %v", err)
		}
	})
}
