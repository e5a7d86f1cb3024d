package backlog

import (
	"context"
	"testing"
	"testing/synctest"
)

type item struct {
	Link[item]
	n int
}

// All waiting readers receive every item, up to the end of the list.
func TestChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := &item{Link: NewLink[item]()}
		sums := make(chan int)
		for range 3 {
			go func() {
				sum := 0
				for p := first.Next(t.Context()); p != nil; p = p.Next(t.Context()) {
					sum += p.n
				}
				sums <- sum
			}()
		}
		synctest.Wait()
		if first.After() != nil {
			t.Error("something follows before it has come")
		}
		tail := first
		for n := range 5 {
			next := &item{NewLink[item](), n}
			tail.Add(next)
			tail = next
		}
		gone, leave := context.WithCancel(t.Context())
		leave()
		if tail.Next(gone) != nil {
			t.Error("Next returned an item to a canceled reader")
		}
		if tail.Over() {
			t.Error("it is over before its end")
		}
		tail.End()
		if !tail.Over() || first.Over() {
			t.Error("the end is not known, or known too early")
		}
		for range 3 {
			if sum := <-sums; sum != 10 {
				t.Errorf("a reader got %d, want 10", sum)
			}
		}
	})
}
