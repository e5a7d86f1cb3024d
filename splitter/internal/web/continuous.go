package web

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/diagnose"
)

// A SharedPackager shares one packager among the viewers of a feed, as remux.PackagerOutput does.
type SharedPackager[P any] interface {
	Acquire() (P, error)
	Release(P)
	Select() diagnose.TrackSelection
}

// A startablePackager is a packager whose Start method waits for the first chunk that a new viewer gets, of type F.
// Start returns nil if the stream ends or ctx is done first.
type startablePackager[F any] interface{ Start(context.Context) *F }

// An EarlyHeaderWriter is a ResponseWriter that starts its response before the wait for the first media, and can still
// deliver a refusal after that.
type EarlyHeaderWriter interface{ RespondEarly() }

// ServeContinuous serves a response that lasts until the viewer leaves. It takes a slot, subscribes the viewer and
// waits for the first output of the stream, or refuses the request and says why. It then calls play, which writes the
// response with deadlines, and counts it on the meter.
func ServeContinuous[P startablePackager[F], F any](
	s *Router, w http.ResponseWriter, r *http.Request, stream SharedPackager[P],
	play func(*live.ViewerTrafficMeter, P, *F) error,
) {
	ticket := s.Admit(w, r)
	if ticket == nil {
		return
	}
	defer ticket.Close()
	refuse := func(err error) {
		ticket.Failed()
		w.Header().Set("Access-Control-Allow-Origin", "*")
		s.Refuse(w, err)
	}
	tracks := stream.Select()
	WarnOfOmitted(w, &tracks)
	packager, err := stream.Acquire()
	if err != nil {
		tracks = stream.Select() // they may have changed
		refuse(tracks.Refusal())
		return
	}
	defer stream.Release(packager)
	f := tracks.Feed
	v := &progressiveViewer{proxy.ViewerFrom(r.Context()), f.Counters.NewMeter(ticket)}
	if err = ticket.Declare(f.BitRate()); err == nil {
		err = f.Subscribe(v)
	}
	if err != nil {
		refuse(err)
		return
	}
	defer f.Unsubscribe(v)
	if early, ok := w.(EarlyHeaderWriter); ok {
		early.RespondEarly()
	}
	first, err := diagnose.AwaitStart(r.Context(), &tracks, packager.Start)
	if err != nil {
		refuse(err)
		return
	}
	s.recordExit(r.Context(), f, v.meter, play(v.meter, packager, first))
}

// recordExit logs that a viewer has left, and counts it if it was too slow.
func (s *Router) recordExit(ctx context.Context, f *live.Feed, meter *live.ViewerTrafficMeter, err error) {
	isSlow := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	f.TraceExit(outcome.TraceOf(ctx), isSlow)
	if isSlow {
		s.cfg.Feeds.Metrics.Slow.Inc()
	}
	s.cfg.Log.Debug("viewer left", zap.String("path", f.StreamKey.Path), zap.Uint64("bytes", meter.Bytes()),
		zap.Uint64("jumps", meter.Jumps()), zap.Duration("duration", time.Since(meter.Since)), zap.Error(err))
}

type progressiveViewer struct {
	viewer *proxy.Viewer
	meter  *live.ViewerTrafficMeter
}

// Status implements live.Viewer.
func (v *progressiveViewer) Status() live.ViewerStatus {
	return v.meter.Status("http", v.viewer.Addr.String(), v.viewer.UserAgent)
}

// SetContinuousHeaders sets the headers of a continuous response that any web page may read.
func SetContinuousHeaders(h http.Header, contentType string) {
	h.Set("Content-Type", contentType)
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("X-Accel-Buffering", "no") // disables nginx's response buffering
}

// WarnOfOmitted reports the tracks that an output leaves out, and names them in the Weir-Warning header. That also
// names a track that has become unusable.
func WarnOfOmitted(w http.ResponseWriter, tracks *diagnose.TrackSelection) {
	tracks.ReportOmitted()
	for _, text := range []string{tracks.Warning(), diagnose.MonitorOf(tracks.Feed).TrackProblem()} {
		if text != "" {
			w.Header().Add("Weir-Warning", text)
		}
	}
}
