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

// A passwordVerifier checks passwords against one version of the users file, and caches the results. The cache is keyed
// by a keyed hash and stores no passwords.
type passwordVerifier struct {
	key     [32]byte
	limiter *passwordHashLimiter
	flight  singleflight.Group
	cache   *passwordCache
}

func newPasswordVerifier(queue *passwordHashLimiter) *passwordVerifier {
	p := &passwordVerifier{limiter: queue, cache: newPasswordCache()}
	rand.Read(p.key[:]) //nolint:errcheck // never fails
	return p
}

// A basicLogin is a user name and password from Basic authentication, with the client's address.
type basicLogin struct {
	name, password string
	from           netip.Addr
}

// verify reports whether the password of l matches hash. Errors are *proxy.Refusal.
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
			// This viewer was waiting for another viewer's check of the same password. That viewer has disconnected or
			// has too many checks queued, so try again.
		case errors.Is(err, errCanceled):
			return false, refuseBusy("viewer disconnected during the password check")
		case isFull:
			return false, refuseBusy(err.Error())
		default:
			return correct, err
		}
	}
}

// errCanceled reports that the viewer disconnected before its password was checked.
var errCanceled = errors.New("left")

// verifyShared coalesces concurrent checks of the same login. A hash computation that has started runs to completion
// even if all callers leave.
func (p *passwordVerifier) verifyShared(
	ctx context.Context, id [sha256.Size]byte, l basicLogin, hash passwordHash,
) (bool, error) {
	done := p.flight.DoChan(string(id[:]), func() (result any, err error) {
		defer proxy.Recover(p.limiter.log, proxy.ScopeAuth, func(error) {
			result, err = false, refuseUnavailable("password check panic")
		})
		if correct, ok := p.cache.get(id, time.Now()); ok {
			return correct, nil // another check finished after the caller's cache lookup
		}
		correct, err := p.limiter.matches(ctx, hash, l)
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

// cacheKey returns a keyed hash of a user name and password, both within their length limits. It does not allocate.
func (p *passwordVerifier) cacheKey(name, password string) [sha256.Size]byte {
	var b [32 + 4 + maxUserName + maxPassword]byte
	n := copy(b[:], p.key[:])
	binary.BigEndian.PutUint32(b[n:], uint32(len(name)))
	n += 4
	n += copy(b[n:], name)
	n += copy(b[n:], password)
	return sha256.Sum256(b[:n])
}
