package credential

import (
	"context"
	"math"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/sharing"
	"weir/proxy/policy/search"
	"weir/proxy/policy/verdict"
)

// This file extends a verdict from one segment to its rendition.

// extend turns the acceptance of a segment into a verdict on its rendition.
func (k *Claim) extend(ctx context.Context, size int64, expires time.Time) {
	switch k.answerToStranger(ctx, size) {
	case refused:
		k.verdicts.Accept(k.key(allFiles), expires)
	case accepted:
		if k.isRepeat { // the address makes the difference, so each file needs a check
			k.pause()
			return
		}
		k.verdicts.Accept(k.key(openFiles), expires.Add(check.ViewerTTL-verdict.TTL))
	}
}

// answerToStranger returns what the origin says to the viewer's request without credentials. A refusal is not
// remembered, since the file may be open at another address or a moment later.
func (k *Claim) answerToStranger(ctx context.Context, size int64) answer {
	c, stranger, now := k.checker, k.own.WithoutCredentials(), time.Now()
	openUntil, _ := k.verdicts.Use(k.openKey())
	pausedUntil, _ := c.pausedUntil.Get(k.key(allFiles))
	switch {
	case pausedUntil.After(now):
		return noVerdict
	case openUntil.After(now), stranger.Credentials() == k.credentials:
		return accepted
	}
	r := c.sendForStranger(ctx, stranger, size)
	if r.answer == noVerdict || (r.answer == refused && !k.refusesWrongCredentials(ctx, size)) {
		k.pause()
		return noVerdict
	}
	return r.answer
}

func (k *Claim) pause() { k.checker.pausedUntil.Add(k.key(allFiles), time.Now().Add(extensionPause)) }

// refusesWrongCredentials reports whether the origin verifies credentials for the file. For a preview, it may only
// require that there are some.
func (k *Claim) refusesWrongCredentials(ctx context.Context, size int64) bool {
	c := k.checker
	if until, _ := c.verifiedUntil.Get(k.own.Key.ID); until.After(time.Now()) {
		return true
	}
	if c.sendForStranger(ctx, k.own.WithWrongCredentials(), size).answer != refused {
		return false
	}
	c.verifiedUntil.Add(k.own.Key.ID, time.Now().Add(verdict.TTL))
	return true
}

// sendForStranger checks a file that the origin has just served. The response is closed.
func (c *Checker) sendForStranger(ctx context.Context, stranger sharing.Request, size int64) result {
	attempts := new(search.Attempts)
	attempts.DoubtLack(true)        // a 404 is a refusal
	attempts.Reserve(math.MaxInt32) // and no other origin knows a made-up session
	r := c.send(ctx, question{&stranger, size, renewalTimeout, attempts})
	r.close()
	return r
}

// beginExtension returns nil if a verdict is already being extended to the rendition of k, or too many are.
func (c *Checker) beginExtension(k verdict.Key) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.extensions[k] != nil || len(c.extensions) >= verdict.MaxRenewals {
		return nil
	}
	c.extensions[k] = make(chan struct{})
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		close(c.extensions[k])
		delete(c.extensions, k)
	}
}

// awaitExtension saves a player that fills its buffer a check for each segment.
func (c *Checker) awaitExtension(k verdict.Key) {
	c.mu.Lock()
	done := c.extensions[k]
	c.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(maxExtensionWait):
	}
}
