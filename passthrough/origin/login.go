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
	loginEvery   = time.Hour
	loginRefused = 5 * time.Minute
	loginAbsent  = 30 * time.Second // it has no such stream, or not yet
	loginInUse   = 10 * time.Second
)

// minSessionAge tells a session that plays from one whose login is about to be rejected.
const minSessionAge = 3 * time.Second

// A login is whether a source has the stream and takes the edge's password. Cameras answer OPTIONS to everybody, so
// the usual probe cannot tell. The balancer's lock guards it.
type login struct {
	status int       // what it has answered, if that is why there is no stream; 0: all is well
	since  time.Time // since when; zero if all is well
	asked  time.Time // zero: it is to be asked with the next probe
}

// fails reports whether there is no stream, and refused whether that is for the password.
func (l *login) fails() bool   { return l.status != 0 }
func (l *login) refused() bool { return l.status == 401 || l.status == 403 }

// due reports whether the next probe should send DESCRIBE. inUse says that a session seems to receive the stream.
func (l *login) due(now time.Time, inUse bool) bool {
	pause := loginEvery
	switch {
	case l.fails() && inUse:
		pause = loginInUse
	case l.refused():
		pause = loginRefused
	case l.fails():
		pause = loginAbsent
	}
	return l.asked.IsZero() || now.Sub(l.asked) >= pause
}

func (b *Balancer) loginDue(o *origin) bool {
	if o.source == "" || o.checker.Kind != "rtsp" {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	inUse := false
	for _, l := range o.links {
		inUse = inUse || time.Since(l.opened) >= minSessionAge
	}
	return o.login.due(time.Now(), inUse)
}

// loggedIn takes note of the status with which a source has answered DESCRIBE, 0 for silence, and tells the log if
// that is news.
func (b *Balancer) loggedIn(o *origin, status int) {
	now := login{asked: time.Now()}
	if status == 401 || status == 403 || status == 404 || status == 410 {
		now.status, now.since = status, now.asked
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
	case now.fails():
		b.log.Warn("source "+o.trouble(now), fields...)
	default:
		b.log.Info("source gives the stream", fields...)
	}
}

// trouble says why a source gives no stream.
func (s *site) trouble(l login) string {
	switch {
	case !l.refused():
		return "has no such stream" // some cameras have their password in the path
	case s.url.User == nil:
		return "wants a password, and its URL has none"
	}
	return "refuses the password"
}

// loginAnew has the next probe ask, since the URL has changed.
func (b *Balancer) loginAnew(s *state) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s.login, s.backoff = login{}, loginBackoff{}
}

// doubtLogin has the next probe ask, since a source has refused a pull. It reports whether err says so: that is no
// failure of the origin's.
func (b *Balancer) doubtLogin(o *origin, err error) bool {
	refusal := (*proxy.Refusal)(nil)
	if !errors.As(err, &refusal) || refusal.Reason != proxy.OriginRefused && refusal.Reason != proxy.NotFound {
		return false
	}
	if o.source == "" { // a viewer has asked for what is not for them
		return true
	}
	if !o.rtsp() { // no probe finds out more
		return false
	}
	b.mu.Lock()
	switch {
	case !o.login.fails():
		o.login.asked = time.Time{}
	case o.login.refused() && refusal.Reason == proxy.OriginRefused: // a probe would only fail once more
		o.login.asked = time.Now()
	}
	b.mu.Unlock()
	o.askForProbe()
	return true
}

// streamless names the sources that give no stream, "" if there are none; the balancer's lock is held.
func (b *Balancer) streamless() string {
	var all []string
	for _, s := range b.directory.sites {
		for _, o := range b.directory.origins[s] {
			if o.login.fails() {
				all = append(all, fmt.Sprintf("source %s (%s) %s", s.source, o.name, s.trouble(o.login)))
			}
		}
	}
	return strings.Join(shorten(all), "; ")
}
