package live

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy/moment"
	"weir/splitter/internal/format/codec"
)

// A TrackErrorReporter is a packager that knows why its tracks yield no frames.
type TrackErrorReporter interface {
	// TrackErrors returns *codec.TrackError values. It must be safe for concurrent use.
	TrackErrors() []error
}

// trackCheckInterval is how often a feed asks its packagers for track errors.
const trackCheckInterval = time.Second

// A trackErrorMonitor finds tracks that become unusable while viewers play them.
type trackErrorMonitor struct {
	sources   sync.Map // the keys are TrackErrorReporter
	lastCheck moment.Time
	problem   atomic.Value // string
}

// MonitorTracks makes the feed report the errors of a running packager, until stop is called.
func (f *Feed) MonitorTracks(p TrackErrorReporter) (stop func()) {
	f.monitor.sources.Store(p, nil)
	return func() { f.monitor.sources.Delete(p) }
}

// TrackProblem says which track the running packagers cannot use and why, or returns "". It is cheap.
func (f *Feed) TrackProblem() string {
	text, _ := f.monitor.problem.Load().(string)
	return text
}

// checkTracks updates TrackProblem if that is due, and logs each cause once.
func (f *Feed) checkTracks(now time.Time) {
	m, problem := &f.monitor, ""
	if now.Sub(m.lastCheck.Load()) < trackCheckInterval {
		return
	}
	m.lastCheck.Store(now)
	for p := range m.sources.Range {
		for _, err := range p.(TrackErrorReporter).TrackErrors() {
			e, ok := errors.AsType[*codec.TrackError](err)
			if !ok || !isBadMedia(e) {
				continue
			}
			text := describeUnusable(e.Codec+" "+e.Media, e.Err)
			if problem = max(problem, text); f.problems.addCause(text) { // max, because the map has no order
				f.Log.Warn("a track is unusable", zap.String("reason", text))
			}
		}
	}
	m.problem.Store(problem)
}

// isBadMedia reports whether a track error lasts until the source sends something else. Other errors end by waiting,
// or are reported as an omitted track.
func isBadMedia(err error) bool {
	return errors.Is(err, codec.ErrBadSPS) || errors.Is(err, codec.ErrBadHeader) || errors.Is(err, codec.ErrBadAudio)
}

func describeUnusable(track string, cause error) string {
	return fmt.Sprintf("the %s is unusable: %.200v", track, cause)
}
