package origin

import (
	"slices"

	"weir/passthrough/health"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/stream"
)

var _ stream.Catalog = (*Balancer)(nil)

// Streams returns the tracker of the stream states. The balancer reports its health checks of sources to it, and the
// splitter its pulls.
func (b *Balancer) Streams() *stream.StateTracker { return b.states }

// reportChecks passes the health of the source at path to the tracker. The source fails only if all its origins do.
func (r *healthRecorder) reportChecks(path string) {
	var failure stream.FailureReason
	var text string
	r.table.mu.Lock()
	if p := r.table.sources[path]; p != nil {
		for _, o := range slices.Backward(p.origins) {
			failure, text = o.checkFailure()
			if failure == "" {
				break
			}
		}
	}
	r.table.mu.Unlock()
	r.states.Checked(path, failure, text)
}

// checkFailure returns why the origin of a source fails its health checks, or "". o.mu must be held.
func (o *origin) checkFailure() (stream.FailureReason, string) {
	_, cause := o.loginProblem()
	switch {
	case o.health.Down && (o.health.Undialed || !o.login.isFailing()):
		return stream.Unreachable, o.downReason
	case o.login.isRejected():
		return stream.AuthFailed, cause
	case o.login.isFailing():
		return stream.NotFound, cause
	}
	return "", ""
}

// publishHealth publishes the new health state of an -origin.
func (r *healthRecorder) publishHealth(o *origin, state, text string) {
	e := event.Event{Type: event.OriginDown, Origin: o.name, Error: text}
	if state == health.Up {
		e.Type = event.OriginUp
	}
	r.states.Events.Publish(e)
}

// redactSourceError removes the credentials of the source at path from text.
func (t *originTable) redactSourceError(path, text string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.sources[path]; p != nil {
		for _, s := range p.configs {
			text = s.Redact(text)
		}
	}
	return text
}

// resetStreams makes the tracker forget what it knows from the given origins, which have been replaced or removed.
func (b *Balancer) resetStreams(left []*origin) {
	for _, o := range left {
		switch {
		case o.Source == "":
		case b.catalog.Has(o.Source):
			b.states.Reset(o.Source)
		default:
			b.states.Remove(o.Source)
		}
	}
}
