package stream

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/event"
)

const (
	// failureTTL is how long a failed pull determines the state if no other pull follows. Health checks cannot see
	// that a camera has a free session again, so without a limit an unwatched one would stay failed.
	failureTTL = 10 * time.Minute
	// maxErrorLength limits Status.LastError, in characters.
	maxErrorLength = 400
)

// A StateTracker holds the state of the configured streams, and logs and publishes each change. A stream that has never
// been pulled and passes its health checks takes no memory. A StateTracker is safe for concurrent use.
type StateTracker struct {
	Events *event.Log
	Alerts *alert.Registry // may be nil

	log     *zap.Logger
	redact  func(path, text string) string
	started time.Time

	mu     sync.Mutex // also guards the records; no other package's lock but that of Events is taken under it
	byPath map[string]*stateRecord
}

// A stateRecord holds what is known about one stream, and the Status that follows from it.
type stateRecord struct {
	Key
	Status

	pull         *PullReporter // the current one, or nil
	isDelivering bool
	pullFailure  FailureReason
	checkFailure FailureReason
	expiry       *time.Timer // clears pullFailure
	origin       string      // where media last came from
	announced    event.Type  // the last of StreamUp, StreamDown and StreamIdle
	isSilent     bool        // changes are neither logged nor published
	switchCause  string      // see PullReporter.Switching
}

// NewStateTracker returns a tracker in which all streams are idle. redact removes the credentials of a stream's source
// from an error text; it may be nil.
func NewStateTracker(log *zap.Logger, redact func(path, text string) string) *StateTracker {
	if redact == nil {
		redact = func(_, text string) string { return text }
	}
	return &StateTracker{
		Events: event.NewLog(), log: log, redact: redact, started: time.Now(), byPath: map[string]*stateRecord{},
	}
}

// Status returns the state of a configured stream.
func (t *StateTracker) Status(path string) Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.byPath[path]; r != nil {
		return r.Status
	}
	return Status{State: Idle, Since: t.started}
}

// Active returns the configured streams that are not idle, by path.
func (t *StateTracker) Active() map[string]Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]Status{}
	for path, r := range t.byPath {
		if r.State != Idle {
			all[path] = r.Status
		}
	}
	return all
}

// recordOf returns the record of a configured stream, and adds it if necessary. t.mu must be held.
func (t *StateTracker) recordOf(path string) *stateRecord {
	if t.byPath[path] == nil {
		t.byPath[path] = &stateRecord{Key: Key{Path: path}, Status: Status{State: Idle, Since: t.started}}
	}
	return t.byPath[path]
}

// Checked records the health check result of a configured source. An empty failure means that it has passed, which also
// ends a failure of a pull that the checks had confirmed.
func (t *StateTracker) Checked(path string, failure FailureReason, text string) {
	t.update(func() *stateRecord {
		if failure == "" && t.byPath[path] == nil {
			return nil
		}
		r := t.recordOf(path)
		if failure == r.checkFailure {
			return nil
		}
		if failure != "" || r.pullFailure == r.checkFailure {
			r.pullFailure = ""
		}
		if r.checkFailure = failure; failure != "" {
			r.setError(text)
		}
		return r
	})
}

// Reset forgets the failures of a stream whose source has been changed.
func (t *StateTracker) Reset(path string) {
	t.update(func() *stateRecord {
		r := t.byPath[path]
		if r != nil {
			r.pullFailure, r.checkFailure, r.LastError, r.LastErrorAt = "", "", "", time.Time{}
		}
		return r
	})
}

// Remove forgets a stream that is no longer configured. A running pull keeps its own state.
func (t *StateTracker) Remove(path string) {
	t.Reset(path)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byPath, path)
}

func (r *stateRecord) setError(text string) {
	r.LastError, r.LastErrorAt = fmt.Sprintf("%.*s", maxErrorLength, strings.ToValidUTF8(text, "\uFFFD")), time.Now()
}

// update calls change with t.mu held, and then derives the state of the record that it returns, if any.
func (t *StateTracker) update(change func() *stateRecord) {
	switch e := t.apply(change); e.Type {
	case event.StreamDown:
		t.log.Warn("source failed", zap.Stringer("path", Key{e.Path, e.Query}), zap.String("reason", e.Reason),
			zap.String("error", e.Error))
	case event.StreamUp:
		t.log.Info("source live", zap.Stringer("path", Key{e.Path, e.Query}), zap.String("origin", e.Origin))
	case event.StreamIdle:
		t.log.Info("source idle", zap.Stringer("path", Key{e.Path, e.Query}))
	}
}

// apply is the part of update that holds t.mu. It returns the event that it has published, or the zero value.
func (t *StateTracker) apply(change func() *stateRecord) event.Event {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := change()
	if r == nil {
		return event.Event{}
	}
	state, reason := r.derive()
	if state == r.State && reason == r.Reason {
		return event.Event{}
	}
	r.State, r.Reason, r.Since = state, reason, time.Now()
	e := event.Event{Path: r.Path, Query: r.Query}
	switch {
	case r.isSilent:
	case state == Failed:
		e.Type, e.Reason, e.Error = event.StreamDown, string(reason), r.LastError
	case state == Live && r.announced != event.StreamUp: // a reconnect at the first attempt is not an event
		e.Type, e.Origin = event.StreamUp, r.origin
	case state == Idle && r.announced != "" && r.announced != event.StreamIdle:
		e.Type = event.StreamIdle
	}
	if e.Type != "" {
		r.announced = e.Type
		t.Events.Publish(e)
	}
	return e
}

func (r *stateRecord) derive() (State, FailureReason) {
	switch failure := cmp.Or(r.pullFailure, r.checkFailure); {
	case r.isDelivering:
		return Live, ""
	case failure != "":
		return Failed, failure
	case r.pull != nil:
		return Connecting, ""
	}
	return Idle, ""
}

// A PullReporter reports the progress of one pull, through all its reconnects. Once a newer pull of the same configured
// stream has begun, its reports are ignored.
type PullReporter struct {
	tracker *StateTracker
	record  *stateRecord
}

// Begin records that a pull has started. A stream that is not configured is known only through the result, and is
// not announced before it is live, because clients can invent any number of paths.
func (t *StateTracker) Begin(k Key, isConfigured bool) *PullReporter {
	p := &PullReporter{t, &stateRecord{Key: k, isSilent: true}}
	t.apply(func() *stateRecord {
		if isConfigured {
			p.record = t.recordOf(k.Path)
		}
		p.record.pull, p.record.isDelivering = p, false
		return p.record
	})
	return p
}

func (p *PullReporter) update(change func(*stateRecord)) {
	p.tracker.update(func() *stateRecord {
		if p.record.pull != p {
			return nil
		}
		change(p.record)
		return p.record
	})
}

// Status returns the state of the pull's stream.
func (p *PullReporter) Status() Status {
	p.tracker.mu.Lock()
	defer p.tracker.mu.Unlock()
	return p.record.Status
}

// Delivering records that media has begun to arrive from an origin.
func (p *PullReporter) Delivering(origin string) {
	var previous, cause string
	p.update(func(r *stateRecord) {
		previous, r.origin, cause = r.origin, origin, cmp.Or(r.switchCause, r.LastError)
		r.switchCause = ""
		r.isDelivering, r.isSilent, r.pullFailure, r.checkFailure = true, false, "", ""
	})
	if previous != "" && previous != origin {
		p.tracker.Events.Publish(event.Event{
			Type: event.StreamSwitched, Path: p.record.Path, Query: p.record.Query, Origin: origin,
			PreviousOrigin: previous, Error: cause,
		})
	}
}

// Interrupted records that a connection has ended or an attempt has failed. With an empty reason the stream does not
// fail, since the next attempt may succeed at once.
func (p *PullReporter) Interrupted(reason FailureReason, err error) {
	if r, ok := err.(*proxy.Refusal); ok && r.Err != nil { //nolint:errorlint // only its prefix is redundant
		err = r.Err
	}
	text := p.tracker.redact(p.record.Path, err.Error())
	p.update(func(r *stateRecord) {
		r.isDelivering, r.pullFailure = false, cmp.Or(reason, r.pullFailure)
		r.setError(text)
	})
}

// Switching records that the pull leaves an origin that still delivers. The cause is for the event, and is no error.
func (p *PullReporter) Switching(cause string) {
	p.update(func(r *stateRecord) { r.switchCause = cause })
}

// End records that the pull has stopped. Its failure, if any, lasts for failureTTL.
func (p *PullReporter) End() {
	t := p.tracker
	p.update(func(r *stateRecord) {
		if r.isDelivering {
			r.origin = "" // the next pull is not a switch
		}
		r.pull, r.isDelivering = nil, false
		switch {
		case r.pullFailure == "" || t.byPath[r.Path] != r:
		case r.expiry == nil:
			r.expiry = time.AfterFunc(failureTTL, func() { t.expire(r) })
		default:
			r.expiry.Reset(failureTTL)
		}
	})
}

func (t *StateTracker) expire(r *stateRecord) {
	t.update(func() *stateRecord {
		if r.pull == nil {
			r.pullFailure = ""
		}
		return r
	})
}

var stateDesc = prometheus.NewDesc("weir_stream_state",
	"1 for each configured stream that is connecting, live or failed; an idle one has no series. reason says why it "+
		"has failed.", []string{"stream", "state", "reason"}, nil)

// Describe implements prometheus.Collector.
func (t *StateTracker) Describe(to chan<- *prometheus.Desc) { to <- stateDesc }

// Collect implements prometheus.Collector.
func (t *StateTracker) Collect(to chan<- prometheus.Metric) {
	for path, s := range t.Active() {
		to <- prometheus.MustNewConstMetric(stateDesc, prometheus.GaugeValue, 1, strings.ToValidUTF8(path, "\uFFFD"),
			string(s.State), string(s.Reason))
	}
}
