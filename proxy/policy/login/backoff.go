// Package login limits the logins that servers reject, because cameras and recorders lock out an address after a few.
//
// A rejection may mean that the password is wrong, or only that the account may not see one resource. So it always
// delays that resource, and delays the account's other resources only while the account has never worked. Those then
// take turns, and the first that is accepted releases all.
package login

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// MinDelay is the time after a rejection during which a login is not repeated.
	MinDelay = 10 * time.Second
	// MaxDelay is the limit of the delay, which doubles with each rejection while no viewer asks.
	MaxDelay = 5 * time.Minute

	// viewerRejections is the number of rejected resources from which an account that has never worked delays viewers.
	// Background logins are delayed by the first; see also RejectPassword.
	viewerRejections = 3
	// turnTimeout limits the wait in Await, so that a resource that does not respond holds up no other.
	turnTimeout = 2 * time.Second
	// maxEntries limits each table. It lets every source of a large configuration have a wrong password.
	maxEntries = 1 << 16
)

// An Attempt describes a login. Its credentials are part of its identity, so a corrected password is tried at once.
type Attempt struct {
	Server   string
	User     *url.Userinfo
	Header   http.Header // added to the request; may hold credentials
	Resource string      // the path, and any query that matters

	IsBackground bool          // no viewer has caused it
	DemandedAt   time.Time     // when a viewer was last turned away; if since the rejection, MinDelay applies
	Delay        time.Duration // if not zero, a fixed delay after a rejection of this resource
}

// A Backoff remembers rejected logins. It is safe for concurrent use, and takes no other lock.
type Backoff struct {
	seed maphash.Seed

	mu        sync.Mutex
	resources simplelru.LRUCache[uint64, *rejection]
	accounts  simplelru.LRUCache[uint64, *account]
}

// A rejection is the last rejected login of a resource or an account.
type rejection struct {
	err       error
	at        time.Time
	delay     time.Duration
	retriedAt time.Time // when a retry began that has no result yet
}

// An account is one set of credentials at one server.
type account struct {
	rejection
	hasWorked  bool
	rejected   int           // number of rejected resources
	hasWaiting bool          // a resource that was not rejected itself is being delayed
	turn       chan struct{} // closed when the login that Await has admitted ends; nil if there is none
}

// NewBackoff returns an empty Backoff.
func NewBackoff() *Backoff {
	b := &Backoff{seed: maphash.MakeSeed()}
	b.resources, _ = simplelru.NewLRU[uint64, *rejection](maxEntries, nil) // fails only for a size below 1
	b.accounts, _ = simplelru.NewLRU[uint64, *account](maxEntries, nil)
	return b
}

// Begin returns the last rejection if it is too early for a. Otherwise the caller logs in, and reports the result with
// Accept or Reject. After a rejection, only one of several concurrent callers may retry.
func (b *Backoff) Begin(a Attempt) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, resource, acc := b.lookup(a)
	return begin(a, resource, acc)
}

// Check is like Begin for a login that may not be made.
func (b *Backoff) Check(a Attempt) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, resource, acc := b.lookup(a)
	return check(a, resource, acc)
}

// Await is like Begin, but while the account has never worked, it first waits for the result of a login in progress.
// The channels of a recorder start together, and would otherwise all be rejected. Unless there is an error, the caller
// must call end, after any Reject. hasWorked is true if the server has accepted the credentials so far.
func (b *Backoff) Await(ctx context.Context, a Attempt) (end func(hasWorked bool), err error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	for {
		end, turn, err := b.takeTurn(a, ctx.Err() == nil)
		if turn == nil {
			return end, err
		}
		select {
		case <-turn:
		case <-ctx.Done():
		}
	}
}

// takeTurn returns the results of Await, or the channel to wait for.
func (b *Backoff) takeTurn(a Attempt, mayWait bool) (end func(bool), other <-chan struct{}, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, resource, acc := b.lookup(a)
	if mayWait && !acc.hasWorked && acc.turn != nil {
		return nil, acc.turn, nil
	}
	if err := begin(a, resource, acc); err != nil {
		return nil, nil, err
	}
	turn := make(chan struct{})
	acc.turn = turn
	return func(hasWorked bool) {
		b.mu.Lock()
		defer b.mu.Unlock()
		acc.hasWorked = acc.hasWorked || hasWorked
		acc.retriedAt, resource.retriedAt = time.Time{}, time.Time{}
		if acc.turn == turn {
			acc.turn = nil
		}
		close(turn)
	}, nil, nil
}

// Accept records that a has succeeded.
func (b *Backoff) Accept(a Attempt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	key, _, acc := b.lookup(a)
	acc.hasWorked = true
	b.resources.Remove(key)
}

// Reject records that the server has rejected a with err, which must not be nil.
func (b *Backoff) Reject(a Attempt, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	key, resource, acc := b.lookup(a)
	isNew := resource.err == nil
	if isNew {
		acc.rejected++
		acc.hasWaiting = false
	}
	acc.record(err, isNew)
	resource.record(err, a.Delay == 0)
	b.resources.Add(key, resource)
}

// RejectPassword is like Reject for a camera's status 401, which is most likely due to the password. If the account has
// never worked, it also delays the viewers of its other resources.
func (b *Backoff) RejectPassword(a Attempt, err error) {
	b.Reject(a, err)
	b.mu.Lock()
	defer b.mu.Unlock()
	_, _, acc := b.lookup(a)
	acc.rejected = max(acc.rejected, viewerRejections)
}

// lookup returns the state of a's resource, which is not stored until it is rejected, and of its account. A login
// without credentials gets an account of its own. b.mu must be held.
func (b *Backoff) lookup(a Attempt) (key uint64, resource *rejection, acc *account) {
	id := [5]string{a.Server, a.User.String(), a.Header.Get("Authorization")}
	accountKey := maphash.Comparable(b.seed, id)
	id[3] = a.Resource
	if len(a.Header) > 0 {
		id[4] = fmt.Sprint(a.Header)
	}
	key = maphash.Comparable(b.seed, id)
	resource, ok := b.resources.Get(key)
	if !ok {
		resource = &rejection{}
	}
	acc, ok = b.accounts.Get(accountKey)
	if !ok {
		acc = &account{}
	}
	if hasCredentials := id[1] != "" || id[2] != ""; !ok && hasCredentials {
		b.accounts.Add(accountKey, acc)
	}
	return key, resource, acc
}

func begin(a Attempt, resource *rejection, acc *account) error {
	if err := check(a, resource, acc); err != nil {
		return err
	}
	if resource.err != nil {
		resource.retriedAt = time.Now()
	}
	if acc.limits(a) {
		acc.retriedAt = time.Now()
	}
	return nil
}

func check(a Attempt, resource *rejection, acc *account) error {
	delay := cmp.Or(a.Delay, resource.delay)
	if !a.DemandedAt.Before(resource.at) {
		delay = MinDelay
	}
	if resource.isWithin(delay) {
		return resource.err
	}
	if !acc.limits(a) {
		return nil
	}
	delay = MinDelay
	if acc.isBackground(a) {
		delay = acc.delay
	}
	wasRejected := resource.err != nil
	if wasRejected && acc.hasWaiting { // a forbidden resource must not take every turn
		delay += 2 * MinDelay
	}
	if !acc.isWithin(delay) {
		return nil
	}
	acc.hasWaiting = acc.hasWaiting || !wasRejected
	return acc.err
}

// isWithin reports whether the rejection is more recent than delay, or is being retried.
func (r *rejection) isWithin(delay time.Duration) bool {
	return r.err != nil && (time.Since(r.at) < delay || time.Since(r.retriedAt) < MinDelay)
}

func (r *rejection) record(err error, doubles bool) {
	if doubles {
		r.delay *= 2
	}
	*r = rejection{err: err, at: time.Now(), delay: min(max(r.delay, MinDelay), MaxDelay)}
}

// isBackground reports whether no viewer has asked for a since the account's last rejection.
func (acc *account) isBackground(a Attempt) bool {
	return a.IsBackground && a.DemandedAt.Before(acc.at)
}

// limits reports whether a has to take turns with the account's other resources.
func (acc *account) limits(a Attempt) bool {
	if acc.hasWorked || acc.rejected == 0 {
		return false
	}
	return acc.isBackground(a) || acc.rejected >= viewerRejections
}
