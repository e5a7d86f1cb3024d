package origin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/health"
	"weir/passthrough/internal/httpclient"
	"weir/proxy/monitor/stream"
)

// A healthRecorder applies the results of dials, sessions and probes to the state of origins. It reports changes to the
// log, the metrics and the stream states.
type healthRecorder struct {
	opts    *Options
	table   *originTable
	metrics *metrics
	states  *stream.StateTracker
	log     *zap.Logger
}

// isOwnFault reports whether err may come from this process's lack of CPU, file descriptors or ports.
func (r *healthRecorder) isOwnFault(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	if isTimeout := ok && netErr.Timeout() || httpclient.IsTimeout(err); isTimeout {
		return r.opts.IsStarved != nil && r.opts.IsStarved()
	}
	return health.IsLocalError(err)
}

// recordDial records the result of a dial for a viewer. If decisive is false, a failure may not be the origin's fault,
// and it only triggers a probe.
func (r *healthRecorder) recordDial(o *origin, err error, decisive bool) {
	r.metrics.dials.Inc()
	r.updateState(o, err, func(now time.Time) {
		o.dials++
		o.lastDial = now
		switch {
		case err == nil:
			o.health.DialWorked(now)
		case decisive && !r.isOwnFault(err):
			o.health.DialFailed(now, r.table.probing && o.IsProbed())
		}
		if err != nil {
			o.failures++
		}
	})
	if err != nil {
		r.metrics.dialFailures.Inc()
		o.requestProbe()
		r.table.requestLookup(o.Entry)
	}
}

// recordFailure records that a session or request failed after connecting, for example by a reset, a stall or a 5xx
// response. It ignores dial errors, which connect records, and cancellations by the viewer.
func (r *healthRecorder) recordFailure(o *origin, err error) {
	if err == nil || isDialError(err) || errors.Is(err, context.Canceled) || o.handleRejection(err) {
		return
	}
	if r.isOwnFault(err) {
		o.requestProbe()
		return
	}
	ejected := false
	text := r.updateState(o, err, func(now time.Time) {
		ejected = o.health.Failed(now, o.sessions-int(o.awaitingHeader.Load()), r.table.canEject(o, now))
		if ejected {
			o.ejects++
		}
	})
	r.log.Debug("origin failed", zap.String("origin", o.name), zap.String("error", text))
	if ejected {
		r.metrics.ejections.Inc()
	}
	o.requestProbe()
}

// minDelivery is how long a session must have delivered media to show that its origin works, and maxMediaAge how
// recently another one must have.
const minDelivery, maxMediaAge = time.Second, 2 * time.Second

// recordSessionFailure is recordFailure for an RTSP session, whose connection c may be nil. A session also ends or
// stalls when its encoder stops. If it has played, or others at the same origin still do, the failure therefore only
// triggers a probe. A broken origin fails that probe, or the next sessions.
func (r *healthRecorder) recordSessionFailure(o *origin, c *originConn, err error) {
	hasPlayed := c != nil && c.lastMedia.Load().Sub(c.opened) >= minDelivery
	if err != nil && o.Source == "" && (hasPlayed || o.deliversBeside(c)) {
		o.requestProbe()
		return
	}
	r.recordFailure(o, err)
}

// deliversBeside reports whether media arrives on a connection to o other than c.
func (o *origin) deliversBeside(c *originConn) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for other := range o.links {
		last := other.lastMedia.Load()
		if other != c && time.Since(last) < maxMediaAge && last.Sub(other.opened) >= minDelivery {
			return true
		}
	}
	return false
}

// recordSuccess records that the origin served a request.
func (r *healthRecorder) recordSuccess(o *origin) {
	r.updateState(o, nil, func(time.Time) { o.health.Succeeded() })
}

// recordProbe records the result of a probe. dialed reports whether the probe was able to connect.
func (r *healthRecorder) recordProbe(o *origin, err error, dialed bool, elapsed time.Duration) {
	r.metrics.probes.Inc()
	if err != nil {
		r.metrics.probeFailures.Inc()
		r.table.requestLookup(o.Entry)
	}
	r.updateState(o, err, func(now time.Time) {
		o.probes++
		o.probedAt, o.probeDuration = now, elapsed
		if err != nil {
			o.probeFails++
		}
		o.health.Probed(err == nil, dialed, now, r.opts.Rise, r.opts.Fall)
		if err != nil && o.health.Down {
			o.login.checkedAt, o.login.isPostponed = time.Time{}, false // recheck the credentials after an outage
		}
	})
}

// recordEdgeProbe records what the last probe has found out about an -origin that is an edge of another tier.
func (r *healthRecorder) recordEdgeProbe(o *origin, dialed bool) {
	r.table.mu.Lock()
	was := o.isLeaving
	// An edge that shuts down closes its listeners before its sessions, possibly before a probe has seen it drain.
	o.isLeaving = o.checker.Edge == health.EdgeDraining || o.checker.Edge == health.EdgeReady && !dialed
	is := o.isLeaving
	if was && !is {
		o.health.Recovered = time.Now()
	}
	r.table.mu.Unlock()
	if is {
		r.table.requestLookup(o.Entry) // its replacement may have another address
	}
	if is && !was && dialed {
		r.log.Info("origin is an edge that is not ready; preferring others", zap.String("origin", o.name))
	}
}

// maxErrorLen limits the error text kept per origin, in characters. Errors may quote the origin's response.
const maxErrorLen = 1000

// updateState calls change with originTable.mu held, and logs any resulting change of o's health state. It returns the
// text of err with credentials removed.
func (r *healthRecorder) updateState(o *origin, err error, change func(now time.Time)) (text string) {
	if err != nil {
		text = fmt.Sprintf("%.*s", maxErrorLen, o.Redact(err.Error()))
	}
	now := time.Now()
	r.table.mu.Lock()
	o.health.EndEjection(now)
	before := o.health.State()
	change(now)
	if err != nil {
		o.lastErr, o.lastErrAt = text, now
	}
	after := o.health.State()
	if after != before {
		o.since = now
	}
	switch {
	case o.health.Usable():
		o.downReason = ""
	case after != before:
		o.downReason = text
	}
	// do not log "up" for a failure that is below the threshold
	changed := o.logged != after && (err == nil || after != health.Up)
	if changed && after != health.Up && r.table.isInMaintenance(o) {
		changed = false // the first health check after the maintenance reports it
	}
	if changed {
		o.logged = after
	}
	r.table.mu.Unlock()
	if changed {
		level := zap.InfoLevel
		if after != health.Up {
			level = zap.WarnLevel
		}
		// the path distinguishes cameras that share one recorder's address
		r.log.Log(level, "origin "+after, zap.String("origin", o.name), optionalField("path", o.Source),
			optionalField("reason", text))
	}
	if o.Source != "" {
		r.reportChecks(o.Source)
	} else if changed {
		r.publishHealth(o, after, text)
	}
	return text
}

// optionalField returns a log field that is left out if its value is empty.
func optionalField(key, value string) zap.Field {
	if value == "" {
		return zap.Skip()
	}
	return zap.String(key, value)
}

// canEject reports whether o may be ejected (taken out of rotation after repeated failures). Every pool that contains o
// must allow one more ejection. t.mu must be held.
func (t *originTable) canEject(o *origin, now time.Time) bool {
	for _, p := range t.pools {
		if o.isAmong(p.origins) && !p.canEject(now) {
			return false
		}
	}
	p := t.sources[o.Source] // nil for an -origin, and for a removed source
	return p == nil || p.canEject(now)
}
