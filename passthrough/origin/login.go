package origin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/policy/login"
)

// Intervals at which a probe sends DESCRIBE to verify a source's URL and credentials. Cameras lock out clients after
// repeated failed logins, so a rejected login is rarely retried.
const (
	loginCheckInterval    = time.Hour
	rejectedLoginInterval = login.MaxDelay
	missingStreamInterval = 30 * time.Second // the source responded with 404 or 410
)

// sourceLoginResult is the result of the last DESCRIBE check of a source. The regular probe cannot detect wrong
// credentials, because cameras accept OPTIONS without them. originTable.mu guards it.
type sourceLoginResult struct {
	status    int       // 401, 403, 404 or 410; 0 if the check succeeded
	since     time.Time // when status was first seen; zero if the check succeeded
	checkedAt time.Time // zero schedules a check with the next probe
	// isPostponed means that the check was not made, because the same credentials have just been rejected elsewhere.
	isPostponed bool
}

// isFailing reports whether the source refuses the stream, and isRejected whether that is due to the credentials.
func (l *sourceLoginResult) isFailing() bool  { return l.status != 0 }
func (l *sourceLoginResult) isRejected() bool { return l.status == 401 || l.status == 403 }

// isDue reports whether the next probe should send DESCRIBE.
func (l *sourceLoginResult) isDue(now time.Time) bool {
	pause := loginCheckInterval
	switch {
	case l.isRejected():
		pause = rejectedLoginInterval
	case l.isFailing():
		pause = missingStreamInterval
	}
	return l.isPostponed || l.checkedAt.IsZero() || now.Sub(l.checkedAt) >= pause
}

func (o *origin) isLoginCheckDue() bool {
	if o.Source == "" || o.checker.Kind != "rtsp" {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.login.isDue(time.Now())
}

func (o *origin) isLoginPostponed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.login.isPostponed
}

// recordPostponedLogin records that the login backoff has kept a source from being checked. It counts as rejected until
// the check can be made.
func (r *healthRecorder) recordPostponedLogin(o *origin) {
	r.table.mu.Lock()
	if !o.login.isRejected() {
		o.login.status, o.login.since = http.StatusUnauthorized, time.Now()
	}
	o.login.isPostponed = true
	r.table.mu.Unlock()
	r.reportChecks(o.Source)
}

// recordLoginCheck records the status with which a source responded to DESCRIBE, or 0 for no response.
func (r *healthRecorder) recordLoginCheck(o *origin, status int) {
	now := sourceLoginResult{checkedAt: time.Now()}
	if status == 401 || status == 403 || status == 404 || status == 410 {
		now.status, now.since = status, now.checkedAt
	}
	r.table.mu.Lock()
	was := o.login
	if status == 0 || now.status == was.status { // a missing response does not change the result
		now.status, now.since = was.status, was.since
	}
	o.login = now
	r.table.mu.Unlock()
	r.reportChecks(o.Source)
}

// loginProblem describes why a source refuses its stream: a wrong path, or missing or wrong credentials. It returns two
// texts: trouble for the admin API, where scripts may compare it, and cause for the stream's state.
func (o *origin) loginProblem() (trouble, cause string) {
	switch {
	case !o.login.isRejected():
		return "has no such stream", "stream not found" // omit the path: some cameras put the password in it
	case o.URL.User == nil:
		return "wants a password, and its URL has none", "credentials required"
	}
	return "refuses the password", "authentication failed"
}

// resetLogin clears the login state after the credentials have changed.
func (o *origin) resetLogin() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.login = sourceLoginResult{}
}

// handleRejection reports whether err means that the origin refused a stream, which is not a health failure. For an
// RTSP source, it also schedules a DESCRIBE check.
func (o *origin) handleRejection(err error) bool {
	refusal := (*proxy.Refusal)(nil)
	if !errors.As(err, &refusal) || refusal.Reason != proxy.OriginRefused && refusal.Reason != proxy.NotFound {
		return false
	}
	if o.Source == "" { // a viewer requested a missing or forbidden path
		return true
	}
	if !o.IsRTSP() { // only RTSP sources have a login check
		return false
	}
	o.mu.Lock()
	switch {
	case !o.login.isFailing():
		o.login.checkedAt = time.Time{}
	case o.login.isRejected() && refusal.Reason == proxy.OriginRefused: // a probe would only fail once more
		o.login.checkedAt = time.Now()
	}
	o.mu.Unlock()
	o.requestProbe()
	return true
}

// failingSources describes the sources that refuse their stream, or returns "". t.mu must be held.
func (t *originTable) failingSources() string {
	var all []string
	for _, s := range t.configs {
		for _, o := range t.origins[s] {
			if o.login.isFailing() {
				trouble, _ := o.loginProblem()
				all = append(all, fmt.Sprintf("source %s (%s) %s", s.Source, o.name, trouble))
			}
		}
	}
	return strings.Join(shorten(all), "; ")
}

// Relayed sessions, HTTP requests, health checks and the splitter's pulls share one login.Backoff.

var errLoginDelayed = errors.New("the origin rejected the edge's credentials a moment ago; check its URL")

func loginRefusal() error {
	return &proxy.Refusal{Reason: proxy.OriginRefused, RetryAfter: login.MinDelay, Err: errLoginDelayed}
}

// loginTo returns the login to a resource of o, with a delay that does not double.
func (o *origin) loginTo(resource string) login.Attempt {
	return login.Attempt{Server: o.name, User: o.URL.User, Header: o.Header, Resource: resource, Delay: login.MinDelay}
}

// sessionLogin returns the login of a relayed session for path.
func (o *origin) sessionLogin(path string) login.Attempt {
	return o.loginTo(o.targetOf(path).RequestURI())
}

// candidates is like originTable.candidates. For a relayed session, it leaves out the origins in login backoff, and
// begins the login at the first of the others.
func (d *dialer) candidates(q selectionCriteria) ([]*origin, error) {
	origins, err := d.table.candidates(q)
	if err != nil || q.protocol != rtspProtocol {
		return origins, err
	}
	origins = slices.DeleteFunc(origins, func(o *origin) bool {
		return o.HasCredentials() && d.logins.Check(o.sessionLogin(q.path)) != nil
	})
	if len(origins) == 0 || origins[0].HasCredentials() && d.logins.Begin(origins[0].sessionLogin(q.path)) != nil {
		return nil, loginRefusal()
	}
	return origins, nil
}

// trackLogin makes link.Fail record the result of a login.
func trackLogin(link *proxy.Link, attempt login.Attempt) {
	fail := link.Fail
	link.Fail = func(err error) {
		switch {
		case err == nil:
			link.Logins.Accept(attempt)
		case proxy.Refused(err).Reason == proxy.OriginRefused:
			link.Logins.Reject(attempt, loginRefusal())
		}
		fail(err)
	}
}

// probeLogin returns the login of the next health check of o, if that has one. After a rejection, the next check of a
// -source waits five minutes. An -origin counts as down while it waits, so its delay starts shorter and doubles.
func (o *origin) probeLogin() (_ login.Attempt, ok bool) {
	attempt := o.loginTo(o.checker.URL(health.Target{URL: o.ProbeURL()}).RequestURI())
	switch {
	case o.Source == "":
		attempt.Server += " probe" // a public health page says nothing about the credentials
		attempt.Delay = 0
	case !o.checker.SignIn || o.isLoginPostponed():
		attempt.Delay = rejectedLoginInterval
	}
	attempt.IsBackground = true
	logsIn := o.checker.SignIn || o.checker.Kind == "describe" || o.checker.IsHTTP()
	return attempt, logsIn && o.HasCredentials()
}
