package live

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/stream"
	"weir/proxy/sys/udp"
)

// ReasonOf classifies the error of a pull. It returns "" for an error that says nothing against the source.
func ReasonOf(err error) stream.FailureReason {
	source, _ := errors.AsType[*SourceError](err)
	switch reason := proxy.Refused(err).Reason; {
	case errors.Is(err, ErrVOD), errors.Is(err, errListFull), errors.Is(err, context.Canceled),
		errors.Is(err, proxy.ErrOnlyHTTPOrigin):
		return ""
	case reason == proxy.OriginRefused:
		return stream.AuthFailed
	case reason == proxy.NotFound, reason == proxy.NoOrigin:
		return stream.NotFound
	case reason == proxy.UnsupportedCodec, errors.Is(err, ErrNoSupportedTrack):
		return stream.UnsupportedCodec
	case reason == proxy.Full, reason == proxy.Loop, errors.Is(err, ErrHTTPStatus),
		source != nil && source.IsStreamOnly:
		return stream.Refused
	case reason == proxy.OriginBad, reason == proxy.BadMedia, errors.Is(err, ErrNoMedia):
		return stream.NoMedia
	case reason == proxy.OriginDown, reason == proxy.OriginSlow:
		return stream.Unreachable
	}
	return ""
}

// trackerOf returns the tracker that the upstream reports its health checks to, or else a new one.
func trackerOf(cfg RegistryConfig) *stream.StateTracker {
	if tracker := cfg.Catalog.Streams(); tracker != nil {
		return tracker
	}
	return stream.NewStateTracker(cfg.Log, nil)
}

// beginPull tells the tracker about a new feed.
func (r *Registry) beginPull(f *Feed) *stream.PullReporter {
	if f.IsInput() {
		return stream.NewStateTracker(zap.NewNop(), nil).Begin(stream.Key{Path: f.Path}, false)
	}
	_, _, isGroup := udp.ParseUDPXYPath(f.Path)
	isConfigured := f.Query == "" && (f.Asset == f.Path || !isGroup && r.IsSource(f.Path))
	return r.States.Begin(stream.Key{Path: f.Path, Query: f.RedactedQuery()}, isConfigured)
}

// Running returns the streams that have a feed. It leaves out paths that are not configured until they have been
// opened, since they may not exist.
func (r *Registry) Running() (all []stream.ActiveStream) {
	for _, f := range r.Streams() {
		if f.State() != Ended && (f.IsOpen() || r.IsSource(f.Path)) {
			all = append(all, f.running())
		}
	}
	return all
}

func (f *Feed) running() stream.ActiveStream {
	r := stream.ActiveStream{
		Key: stream.Key{Path: f.Path, Query: f.RedactedQuery()}, Status: f.Progress.Status(), Stats: f.Stats,
		IsResponse: f.IsResponse(),
	}
	if f.IsOver() {
		r.Status.State, r.Status.Reason = stream.Idle, ""
	} else if f.IsOpen() {
		r.Problem, _ = f.problems()
		r.Packaging = f.packaging()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	r.Origin, r.Reception = f.origin.Name, f.meter.Reception()
	return r
}

// BackupAlerts is the alert.Source of the streams that a backup keeps on air.
func (r *Registry) BackupAlerts() (all []alert.Alert) {
	for _, f := range r.Streams() {
		f.mu.Lock()
		isOnBackup, since := f.state == Up && f.origin.IsBackup, f.since
		f.mu.Unlock()
		if isOnBackup {
			all = append(all, alert.Alert{
				Kind: alert.BackupOnAir, Path: f.Path, Query: f.RedactedQuery(),
				Message: "the backup is on air", Since: since,
			})
		}
	}
	return all
}
