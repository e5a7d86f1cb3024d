package live

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
)

// A ViewerSession is an admitted viewer of a protocol with a listener of its own, which watches one feed per
// connection.
type ViewerSession struct {
	Feed  *Feed
	Meter *ViewerTrafficMeter

	viewer *proxy.Viewer
	ticket proxy.Ticket
	trace  *outcome.Trace
}

// Join authorizes v, opens the feed that it requests, takes a viewer slot and subscribes. ctx must carry the
// connection's proxy.Stopper. The caller must call Leave on the result. The error is a *proxy.Refusal.
func (r *Registry) Join(ctx context.Context, gate proxy.Admitter, v *proxy.Viewer) (*ViewerSession, error) {
	if err := gate.Check(ctx, v); err != nil {
		return nil, err
	}
	s, err := r.join(ctx, gate, v)
	if errors.Is(err, ErrVOD) {
		err = &proxy.Refusal{Reason: proxy.NotLive, Err: err}
	}
	if err != nil {
		r.Metrics.CountRefused(proxy.Refused(err).Reason)
	}
	return s, err
}

var errRecordingsOnly = errors.New("the credentials allow only recordings")

func (r *Registry) join(ctx context.Context, gate proxy.Admitter, v *proxy.Viewer) (*ViewerSession, error) {
	if v.Recorded {
		return nil, &proxy.Refusal{Reason: proxy.Forbidden, Err: errRecordingsOnly}
	}
	k := r.ViewerKey(v, v.Path, v.Query)
	if err := k.CheckLive(v.Query, r.TimeshiftWindow(v.Path) > 0); err != nil {
		return nil, err
	}
	open := r.OpenFor
	if strings.HasPrefix(v.Protocol, "rtmp") { // the handshakes of other protocols time out
		open = r.AwaitFor
	}
	f, err := open(ctx, v, k)
	if err != nil {
		return nil, err
	}
	return f.Admit(ctx, gate, v)
}

// Admit is the last part of Registry.Join, for a viewer that has been authorized by an HTTP request.
func (f *Feed) Admit(ctx context.Context, gate proxy.Admitter, v *proxy.Viewer) (*ViewerSession, error) {
	ticket, err := gate.Admit(ctx, v)
	if err != nil {
		return nil, err
	}
	s := &ViewerSession{Feed: f, Meter: f.Counters.NewMeter(ticket), viewer: v, ticket: ticket}
	s.trace = cmp.Or(outcome.TraceOfSession(ticket), outcome.TraceOf(ctx))
	if err = ticket.Declare(f.BitRate()); err == nil {
		err = f.Subscribe(s)
	}
	if err != nil {
		outcome.DiscardSession(ticket)
		ticket.Close()
		return nil, err
	}
	return s, nil
}

// MarkRefused notes before Leave that the viewer gets a refusal in place of media.
func (s *ViewerSession) MarkRefused() { outcome.DiscardSession(s.ticket) }

// TraceExit adds the feed's origin to the record of a viewer that leaves, and why it leaves unless that is its own
// choice or the end of the broadcast.
func (f *Feed) TraceExit(t *outcome.Trace, isSlow bool) {
	f.mu.Lock()
	from := f.lastOrigin
	f.mu.Unlock()
	t.SetSupplier(from.Name, from.IsPeer)
	if isSlow {
		t.Interrupt(outcome.SlowClient)
		return
	}
	if f.IsOver() {
		return
	}
	switch f.Progress.Status().Reason {
	case stream.Unreachable, stream.NoMedia, stream.AuthFailed:
		t.Interrupt(outcome.Truncated)
	default:
	}
}

// Leave unsubscribes the viewer and frees its slot. cause is why the session has ended, and may be nil.
func (s *ViewerSession) Leave(cause error) {
	s.Feed.Unsubscribe(s)
	isSlow := errors.Is(cause, os.ErrDeadlineExceeded)
	s.Feed.TraceExit(s.trace, isSlow)
	s.ticket.Close()
	if isSlow {
		s.Feed.reg.Metrics.Slow.Inc()
	}
	s.Feed.Log.Debug("viewer left", zap.Uint64("bytes", s.Meter.Bytes()), zap.Uint64("jumps", s.Meter.Jumps()),
		zap.Duration("duration", time.Since(s.Meter.Since)), zap.Error(cause))
}

// Status implements Viewer.
func (s *ViewerSession) Status() ViewerStatus {
	return s.Meter.Status(s.viewer.Protocol, s.viewer.Addr.String(), s.viewer.UserAgent)
}
