package diagnose

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/moment"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/live"
)

// A TrackErrorReporter is a packager that knows why its tracks yield no frames.
type TrackErrorReporter interface {
	// TrackErrors returns *codec.TrackError values. It must be safe for concurrent use.
	TrackErrors() []error
}

// trackCheckInterval is how often a monitor asks the packagers for track errors.
const trackCheckInterval = time.Second

// A Monitor is the output that records the problems of a feed's other outputs, for its status and the log. It also
// finds tracks that become unusable while viewers play them.
type Monitor struct {
	feed         *live.Feed
	problems     outputProblemLog
	packagers    sync.Map // the keys are TrackErrorReporter
	lastCheck    moment.Time
	trackProblem atomic.Value // string
}

var (
	_ live.DiagnosticOutput = (*Monitor)(nil)
	_ live.ResettableOutput = (*Monitor)(nil)
)

var monitors = live.OutputKind[*Monitor]{New: func(f *live.Feed) *Monitor { return &Monitor{feed: f} }}

// MonitorOf returns the monitor of a feed.
func MonitorOf(f *live.Feed) *Monitor { return monitors.Of(f) }

// Close implements live.Output.
func (m *Monitor) Close(context.Context) {}

// Reset implements live.ResettableOutput.
func (m *Monitor) Reset() { m.problems.reset() }

// Watch reports the errors of a running packager, until stop is called.
func (m *Monitor) Watch(p TrackErrorReporter) (stop func()) {
	m.packagers.Store(p, nil)
	return func() { m.packagers.Delete(p) }
}

// TrackProblem says which track the running packagers cannot use and why, or returns "". It is cheap.
func (m *Monitor) TrackProblem() string {
	text, _ := m.trackProblem.Load().(string)
	return text
}

// Check implements live.DiagnosticOutput. It updates TrackProblem if that is due, and logs each cause once.
func (m *Monitor) Check(now time.Time) {
	if now.Sub(m.lastCheck.Load()) < trackCheckInterval {
		return
	}
	m.lastCheck.Store(now)
	problem := ""
	for p := range m.packagers.Range {
		for _, err := range p.(TrackErrorReporter).TrackErrors() {
			e, ok := errors.AsType[*codec.TrackError](err)
			if !ok || !isBadMedia(e) {
				continue
			}
			text := describeUnusable(e.Codec+" "+e.Media, e.Err)
			problem = max(problem, text) // max, because the map has no order
			if m.problems.addCause(text) {
				m.feed.Log.Warn("a track is unusable", zap.String("reason", text))
			}
		}
	}
	m.trackProblem.Store(problem)
}

// Problems implements live.DiagnosticOutput. The problem is the last reported one if it persists, and otherwise
// TrackProblem.
func (m *Monitor) Problems() (problem string, warnings []string) {
	if track := m.problems.blocked.Load(); track != nil {
		if r := diagnose(m.feed, track); isMediaProblem(r) {
			return r.Detail, m.problems.warnings()
		}
		m.problems.blocked.CompareAndSwap(track, nil)
	}
	return m.TrackProblem(), m.problems.warnings()
}

// reportProblem returns why a new viewer of a track would get nothing, or nil. If the cause lies in the media, it logs
// that cause once and keeps it for the status. Package pull logs problems with the source.
func (m *Monitor) reportProblem(track *sdp.Media) *proxy.Refusal {
	r := diagnose(m.feed, track)
	if isMediaProblem(r) && m.problems.addBlocked(track, r.Detail) {
		m.feed.Log.Warn("viewers cannot start", zap.String("reason", r.Detail))
	}
	return r
}

func isMediaProblem(r *proxy.Refusal) bool {
	return r != nil && (r.Reason == proxy.MediaNotReady || r.Reason == proxy.BadMedia)
}

// isBadMedia reports whether a track error lasts until the source sends something else. Other errors end by waiting,
// or are reported as an omitted track.
func isBadMedia(err error) bool {
	return errors.Is(err, codec.ErrBadSPS) || errors.Is(err, codec.ErrBadHeader) || errors.Is(err, codec.ErrBadAudio)
}

func describeUnusable(track string, cause error) string {
	return fmt.Sprintf("the %s is unusable: %.200v", track, cause)
}
