package search

import (
	"fmt"
	"math"
	"net/http"
	"sync/atomic"
)

// ExtraAttempts is how many more HTTP requests than there are origins one object or slice may cost for one request of a
// viewer. It covers redirects, polls for a segment that is due, and the cache's repeats with more of the viewer's
// credentials.
const ExtraAttempts = 6

// Attempts is the budget of HTTP requests for one request of a viewer, which the cache, the cluster and the balancer
// share. The zero value is ready for use, and a nil one has no limit.
type Attempts struct {
	others   atomic.Int32 // origins beyond the first
	spent    atomic.Int32
	reserved atomic.Int32
	doubts   atomic.Bool
	isRepeat atomic.Bool
	isFull   atomic.Pointer[func() bool] // see WatchLimit
}

// SetOrigins sets the number of origins that could serve the request. Until then it is one.
func (a *Attempts) SetOrigins(n int) { a.others.Store(int32(max(0, n-1))) }

// Origins returns that number.
func (a *Attempts) Origins() int {
	if a == nil {
		return 1
	}
	return 1 + int(a.others.Load())
}

// WatchLimit records how to tell whether the origin that is being asked has reached its connection limit.
func (a *Attempts) WatchLimit(isFull func() bool) { a.isFull.Store(&isFull) }

// IsAtLimit reports whether it has, so that a slow request keeps others out.
func (a *Attempts) IsAtLimit() bool {
	isFull := a.isFull.Load()
	return isFull != nil && (*isFull)()
}

// Left returns how many requests may still be sent.
func (a *Attempts) Left() int {
	if a == nil {
		return math.MaxInt32
	}
	return max(0, a.limit()-int(a.spent.Load()))
}

func (a *Attempts) limit() int { return 1 + int(a.others.Load()) + ExtraAttempts }

// Spend takes one request from the budget, and reports whether there was one.
func (a *Attempts) Spend() bool { return a == nil || int(a.spent.Add(1)) <= a.limit() }

// attemptsHeader has the requests that an edge has sent for a peer, and the number of its origins.
const attemptsHeader = "Weir-Attempts"

// Report adds what has been spent to the header of a response for a peer.
func (a *Attempts) Report(h http.Header) {
	if spent := a.spent.Load(); spent > 0 {
		h.Set(attemptsHeader, fmt.Sprint(spent, 1+a.others.Load()))
	}
}

// Charge spends what a peer has reported in the header of its response, and removes the report.
func (a *Attempts) Charge(h http.Header) {
	var spent, origins uint16
	if _, err := fmt.Sscan(h.Get(attemptsHeader), &spent, &origins); err == nil && a != nil {
		a.spent.Add(int32(spent))
		a.SetOrigins(int(origins))
	}
	h.Del(attemptsHeader)
}

// Reserve keeps the last n requests from Run, so that its caller can repeat the request in another form.
func (a *Attempts) Reserve(n int) {
	if a != nil {
		a.reserved.Store(int32(n))
	}
}

// DoubtLack says whether an origin that seems to lack the resource may be denying access instead. Run then neither
// searches nor records that, since every origin would do the same.
func (a *Attempts) DoubtLack(doubts bool) { a.doubts.Store(doubts) }

// DoubtsLack returns what DoubtLack has set.
func (a *Attempts) DoubtsLack() bool { return a != nil && (a.doubts.Load() || a.IsRepeat()) }

// SetRepeat says whether the next request repeats one that is still open. Such a request goes to one origin, leaves it
// the headroom of a prefetch, and shows nothing about what it lacks.
func (a *Attempts) SetRepeat(isRepeat bool) { a.isRepeat.Store(isRepeat) }

// IsRepeat returns what SetRepeat has set.
func (a *Attempts) IsRepeat() bool { return a != nil && a.isRepeat.Load() }

// spare returns how many origins Run may ask.
func (a *Attempts) spare() int {
	if a == nil {
		return math.MaxInt32
	}
	if a.IsRepeat() {
		return 0
	}
	return max(0, a.Left()-int(a.reserved.Load()))
}
