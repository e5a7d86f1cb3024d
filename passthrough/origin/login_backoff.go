package origin

import (
	"errors"
	"hash/maphash"
	"slices"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
)

// Cameras and recorders lock out an address after a few failed logins. Relayed sessions, HTTP requests and health
// checks therefore all back off after an origin rejects the edge's credentials. The splitter paces its own pulls.

const (
	// loginRetryDelay is the time after a rejected login during which viewers cause no further attempt.
	loginRetryDelay = 10 * time.Second
	// maxLoginFailures is the number of rejections after which credentials that never worked are considered wrong for
	// all paths.
	maxLoginFailures = 3
	// maxRejectedPaths limits the entries of loginBackoff.paths.
	maxRejectedPaths = 256
)

// A loginBackoff limits the failed logins at one origin. Balancer.mu guards it.
//
// A rejection normally delays only the same path: an origin may deny single paths, and a viewer that requests one must
// not block the others.
type loginBackoff struct {
	accepted bool                 // the credentials have worked at least once
	failures int                  // rejected logins
	retryAt  time.Time            // earliest next attempt for any path, once failures reaches maxLoginFailures
	paths    map[uint64]time.Time // earliest next attempt, by hash of the path

	probeErr     error // the last rejection of a health check
	probeDelay   time.Duration
	probeRetryAt time.Time
}

// isDelayed reports whether a login for path has to wait.
func (l *loginBackoff) isDelayed(path uint64, now time.Time) bool {
	return now.Before(l.paths[path]) || !l.accepted && l.failures >= maxLoginFailures && now.Before(l.retryAt)
}

// begin records the start of a login. After a rejection this restarts the delay, so that only one of several
// concurrent viewers retries.
func (l *loginBackoff) begin(path uint64, now time.Time) {
	l.retryAt = now.Add(loginRetryDelay)
	if _, rejected := l.paths[path]; rejected {
		l.paths[path] = l.retryAt
	}
}

func (l *loginBackoff) finish(path uint64, accepted bool, now time.Time) {
	if accepted {
		l.accepted = true
		delete(l.paths, path)
		return
	}
	l.failures++
	l.retryAt = now.Add(loginRetryDelay)
	if l.paths == nil || len(l.paths) >= maxRejectedPaths {
		l.paths = map[uint64]time.Time{}
	}
	l.paths[path] = l.retryAt
}

// loginKey returns the key of path in loginBackoff.paths.
func loginKey(path string) uint64 { return maphash.String(loginSeed, path) }

var loginSeed = maphash.MakeSeed()

// beginLogin returns the origins that are not in login backoff for path, and records a login attempt at the first of
// them. It returns a *proxy.Refusal if all are in backoff.
func (b *Balancer) beginLogin(path string, origins ...*origin) ([]*origin, error) {
	key, now := loginKey(path), time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	origins = slices.DeleteFunc(origins, func(o *origin) bool { return o.backoff.isDelayed(key, now) })
	if len(origins) == 0 {
		return nil, &proxy.Refusal{Reason: proxy.OriginRefused, RetryAfter: loginRetryDelay, Err: errLoginDelayed}
	}
	origins[0].backoff.begin(key, now)
	return origins, nil
}

var errLoginDelayed = errors.New("the origin rejected the edge's credentials a moment ago; check its URL")

// finishLogin records whether o accepted the edge's credentials for path.
func (b *Balancer) finishLogin(o *origin, path string, accepted bool) {
	key := loginKey(path)
	b.mu.Lock()
	defer b.mu.Unlock()
	o.backoff.finish(key, accepted, time.Now())
}

// trackLogin makes link.Fail record the result of the login at o.
func (b *Balancer) trackLogin(link *proxy.Link, o *origin, path string) {
	fail := link.Fail
	link.Fail = func(err error) {
		if err == nil || proxy.Refused(err).Reason == proxy.OriginRefused {
			b.finishLogin(o, path, err == nil)
		}
		fail(err)
	}
}

// probeRejection returns the authentication error of o's last health check until the backoff after that error has
// expired. At other times it returns nil.
func (b *Balancer) probeRejection(o *origin) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Now().Before(o.backoff.probeRetryAt) {
		return o.backoff.probeErr
	}
	return nil
}

// finishProbeLogin updates the login backoff after a health check. If the credentials were rejected, the next check of
// a -source waits five minutes. An -origin counts as down while it waits, so its delay starts shorter and doubles.
func (b *Balancer) finishProbeLogin(o *origin, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch l := &o.backoff; {
	case err == nil:
		l.probeDelay = 0
	case health.IsAuthFailure(err) && o.HasCredentials():
		l.probeDelay = min(max(loginRetryDelay, 2*l.probeDelay), rejectedLoginInterval)
		if o.Source != "" {
			l.probeDelay = rejectedLoginInterval
		}
		l.probeErr, l.probeRetryAt = err, time.Now().Add(l.probeDelay)
	}
}
