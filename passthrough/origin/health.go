package origin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/health"
)

// dialed takes note of a viewer's dial. decisive is false where a failure may not
// be the origin's: it is then looked at, but not taken down.
func (b *Balancer) recordDial(o *origin, err error, decisive bool) {
	b.metrics.dials.Inc()
	b.updateState(o, err, func(now time.Time) {
		o.dials++
		o.lastDial = now
		switch {
		case err == nil:
			o.health.DialWorked(now)
		case decisive:
			o.health.DialFailed(now, b.probing && o.isProbed())
		}
		if err != nil {
			o.failures++
		}
	})
	if err != nil {
		b.metrics.dialFailures.Inc()
		o.requestProbe()
	}
}

// failed takes note that an origin that could be dialed let a viewer down: it
// reset, went silent, answered 5xx. Dials that failed are noted by connect, and a
// viewer who left is no failure.
func (b *Balancer) recordFailure(o *origin, err error) {
	var dial *dialError
	if err == nil || errors.As(err, &dial) || errors.Is(err, context.Canceled) || b.handleRejection(o, err) {
		return
	}
	ejected := false
	text := b.updateState(o, err, func(now time.Time) {
		ejected = o.health.Failed(now, o.sessions-int(o.awaitingHeader.Load()), b.canEject(o, now))
		if ejected {
			o.ejects++
		}
	})
	b.log.Debug("origin failed", zap.String("origin", o.name), zap.String("error", text))
	if ejected {
		b.metrics.ejections.Inc()
	}
	o.requestProbe()
}

// worked takes note that an origin did what was asked of it.
func (b *Balancer) recordSuccess(o *origin) {
	b.updateState(o, nil, func(time.Time) { o.health.Succeeded() })
}

// probed takes note of a probe, and of whether it could dial.
func (b *Balancer) recordProbe(o *origin, err error, dialed bool, took time.Duration) {
	b.metrics.probes.Inc()
	if err != nil {
		b.metrics.probeFailures.Inc()
	}
	b.updateState(o, err, func(now time.Time) {
		o.probes++
		o.probedAt, o.probeDuration = now, took
		if err != nil {
			o.probeFails++
		}
		o.health.Probed(err == nil, dialed, now, b.opts.Rise, b.opts.Fall)
		if err != nil && o.health.Down {
			o.login.checkedAt = time.Time{} // what comes back may have another password
		}
	})
}

// maxErrorLen limits the error text kept per origin, in characters. Errors may quote the origin's response.
const maxErrorLen = 1000

// observe lets change change what is known of o, with the lock held, and tells
// the log if o's state is another then. It returns err's text without secrets.
func (b *Balancer) updateState(o *origin, err error, change func(now time.Time)) (text string) {
	if err != nil {
		text = fmt.Sprintf("%.*s", maxErrorLen, o.redact(err.Error()))
	}
	now := time.Now()
	b.mu.Lock()
	o.health.EndEjection(now)
	before := o.health.State()
	change(now)
	if err != nil {
		o.setLastError(text, now)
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
	changed := o.logged != after && (err == nil || after != health.Up) // a failure that is not believed yet is no news
	if changed {
		o.logged = after
	}
	b.mu.Unlock()
	if changed {
		level := zap.InfoLevel
		if after != health.Up {
			level = zap.WarnLevel
		}
		b.log.Log(level, "origin "+after, zap.String("origin", o.name), sourceField(o), reasonField(text))
	}
	return text
}

// source tells cameras apart, whose origins may be one recorder.
func sourceField(o *origin) zap.Field {
	if o.source == "" {
		return zap.Skip()
	}
	return zap.String("path", o.source)
}

func reasonField(text string) zap.Field {
	if text == "" {
		return zap.Skip()
	}
	return zap.String("reason", text)
}

// mayEject asks all pools of o; the lock is held.
func (b *Balancer) canEject(o *origin, now time.Time) bool {
	for _, p := range b.table.pools {
		if p.has(o) && !p.canEject(now) {
			return false
		}
	}
	p := b.table.sources[o.source] // nil also for a source that is gone
	return p == nil || p.canEject(now)
}

func (p *pool) has(o *origin) bool {
	for _, other := range p.origins {
		if other.originState == o.originState {
			return true
		}
	}
	return false
}
