package credentials

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sync/singleflight"

	"weir/admission/addresses"
	"weir/proxy"
)

// passwords verifies them against one reading of a file, and remembers what it
// found out, by a keyed hash: it has no secrets but the key.
type passwordVerifier struct {
	key    [32]byte
	queue  *hashQueue
	flight singleflight.Group
	cache  *passwordCache
}

func newPasswordVerifier(queue *hashQueue) *passwordVerifier {
	p := &passwordVerifier{queue: queue, cache: newPasswordCache()}
	rand.Read(p.key[:]) //nolint:errcheck // never fails
	return p
}

// A login is what somebody shows for Basic.
type basicLogin struct {
	name, password string
	from           netip.Addr
}

// verify reports whether a password is right for a name that has a hash. Its
// errors are *proxy.Refusal.
func (p *passwordVerifier) verify(ctx context.Context, l basicLogin, hash passwordHash) (bool, error) {
	if hash.cost() == 0 {
		return hash.matches(l.password), nil
	}
	id := p.cacheKey(l.name, l.password)
	if correct, ok := p.cache.get(id, time.Now()); ok {
		return correct, nil
	}
	for {
		correct, err := p.verifyShared(ctx, id, l, hash)
		crowd, isFull := errors.AsType[clientQueueFullError](err)
		switch {
		case errors.Is(err, errCanceled) && ctx.Err() == nil, isFull && crowd.client != addresses.Client(l.from):
			// Another viewer had asked for the same first, and has gone while waiting, or is
			// one of too many at his address.
		case errors.Is(err, errCanceled):
			return false, refuseBusy("gone before a password was verified")
		case isFull:
			return false, refuseBusy(err.Error())
		default:
			return correct, err
		}
	}
}

// errLeft is the error of those whose viewer has gone.
var errCanceled = errors.New("left")

// once computes what several ask for together one time. What has begun goes on
// when they leave, for as long as one hash takes.
func (p *passwordVerifier) verifyShared(ctx context.Context, id [sha256.Size]byte, l basicLogin, hash passwordHash) (bool, error) {
	done := p.flight.DoChan(string(id[:]), func() (result any, err error) {
		defer proxy.Recover(p.queue.log, proxy.ScopeAuth, func(e error) { result, err = false, refuseUnavailable(e.Error()) })
		if correct, ok := p.cache.get(id, time.Now()); ok {
			return correct, nil // somebody was faster between the look and here
		}
		correct, err := p.queue.matches(ctx, hash, l)
		if err == nil {
			p.cache.add(id, correct, time.Now())
		}
		return correct, err
	})
	select {
	case <-ctx.Done():
		return false, errCanceled
	case r := <-done:
		return r.Val.(bool), r.Err
	}
}

// id stands for a name and a password, which are bounded, without allocation.
func (p *passwordVerifier) cacheKey(name, password string) [sha256.Size]byte {
	var b [32 + 4 + maxUserName + maxPassword]byte
	n := copy(b[:], p.key[:])
	binary.BigEndian.PutUint32(b[n:], uint32(len(name)))
	n += 4
	n += copy(b[n:], name)
	n += copy(b[n:], password)
	return sha256.Sum256(b[:n])
}
