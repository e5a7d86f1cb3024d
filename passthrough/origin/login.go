package origin

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// How often a source is asked whether it has the stream and takes the edge's password. Cameras lock out those who
// try a wrong one too often, so one that refuses is asked seldom, unless a viewer seems to get the stream.
const (
	loginCheckInterval    = time.Hour
	rejectedLoginInterval = 5 * time.Minute
	missingStreamInterval = 30 * time.Second // it has no such stream, or not yet
	inUseLoginInterval    = 10 * time.Second
)

// minSessionAge tells a session that plays from one whose login is about to be rejected.
const minSessionAge = 3 * time.Second

// A login is whether a source has the stream and takes the edge's password. Cameras answer OPTIONS to everybody, so
// the usual probe cannot tell. The balancer's lock guards it.
type loginState struct {
	status    int       // what it has answered, if that is why there is no stream; 0: all is well
	since     time.Time // since when; zero if all is well
	checkedAt time.Time // zero: it is to be asked with the next probe
}

// fails reports whether there is no stream, and refused whether that is for the password.
func (l *loginState) isFailing() bool  { return l.status != 0 }
func (l *loginState) isRejected() bool { return l.status == 401 || l.status == 403 }

// due reports whether the next probe should send DESCRIBE. inUse says that a session seems to receive the stream.
func (l *loginState) isDue(now time.Time, inUse bool) bool {
	pause := loginCheckInterval
	switch {
	case l.isFailing() && inUse:
		pause = inUseLoginInterval
	case l.isRejected():
		pause = rejectedLoginInterval
	case l.isFailing():
		pause = missingStreamInterval
	}
	return l.checkedAt.IsZero() || now.Sub(l.checkedAt) >= pause
}

func (b *Balancer) isLoginCheckDue(o *origin) bool {
	if o.source == "" || o.checker.Kind != "rtsp" {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	inUse := false
	for _, l := range o.links {
		inUse = inUse || time.Since(l.opened) >= minSessionAge
	}
	return o.login.isDue(time.Now(), inUse)
}

// loggedIn takes note of the status with which a source has answered DESCRIBE, 0 for silence, and tells the log if
// that is news.
func (b *Balancer) recordLoginCheck(o *origin, status int) {
	now := loginState{checkedAt: time.Now()}
	if status == 401 || status == 403 || status == 404 || status == 410 {
		now.status, now.since = status, now.checkedAt
	}
	b.mu.Lock()
	was := o.login
	if status == 0 || now.status == was.status { // silence says nothing of it
		now.status, now.since = was.status, was.since
	}
	o.login = now
	b.mu.Unlock()
	switch fields := []zap.Field{zap.String("path", o.source), zap.String("origin", o.name)}; {
	case now.status == was.status:
	case now.isFailing():
		b.log.Warn("source "+o.loginProblem(now), fields...)
	default:
		b.log.Info("source gives the stream", fields...)
	}
}

// trouble says why a source gives no stream.
func (s *originConfig) loginProblem(l loginState) string {
	switch {
	case !l.isRejected():
		return "has no such stream" // some cameras have their password in the path
	case s.url.User == nil:
		return "wants a password, and its URL has none"
	}
	return "refuses the password"
}

// loginAnew has the next probe ask, since the URL has changed.
func (b *Balancer) resetLogin(s *originState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s.login, s.backoff = loginState{}, loginBackoff{}
}

// doubtLogin has the next probe ask, since a source has refused a pull. It reports whether err says so: that is no
// failure of the origin's.
func (b *Balancer) handleRejection(o *origin, err error) bool {
	refusal := (*proxy.Refusal)(nil)
	if !errors.As(err, &refusal) || refusal.Reason != proxy.OriginRefused && refusal.Reason != proxy.NotFound {
		return false
	}
	if o.source == "" { // a viewer has asked for what is not for them
		return true
	}
	if !o.isRTSP() { // no probe finds out more
		return false
	}
	b.mu.Lock()
	switch {
	case !o.login.isFailing():
		o.login.checkedAt = time.Time{}
	case o.login.isRejected() && refusal.Reason == proxy.OriginRefused: // a probe would only fail once more
		o.login.checkedAt = time.Now()
	}
	b.mu.Unlock()
	o.requestProbe()
	return true
}

// streamless names the sources that give no stream, "" if there are none; the balancer's lock is held.
func (b *Balancer) failingSources() string {
	var all []string
	for _, s := range b.table.sites {
		for _, o := range b.table.origins[s] {
			if o.login.isFailing() {
				all = append(all, fmt.Sprintf("source %s (%s) %s", s.source, o.name, s.loginProblem(o.login)))
			}
		}
	}
	return strings.Join(shorten(all), "; ")
}
