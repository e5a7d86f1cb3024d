package diagnose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/codec"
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
	lastCheck    moment.Time
	trackProblem atomic.Value              // string
	blocked      atomic.Pointer[sdp.Media] // the track that viewers last waited for in vain

	mu        sync.Mutex
	packagers []TrackErrorReporter // replaced, never modified
	logged    []string             // causes, at most maxLoggedCauses
	omitted   []omittedTrack
}

// An omittedTrack is a track, and the outputs that leave it out.
type omittedTrack struct {
	track   sdp.Media
	outputs []string
}

// maxLoggedCauses bounds the log lines for one set of tracks, since a cause may quote values from the stream.
const maxLoggedCauses = 16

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
func (m *Monitor) Reset() {
	m.blocked.Store(nil)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.logged, m.omitted = nil, nil
}

// Watch reports the errors of a running packager, until stop is called.
func (m *Monitor) Watch(p TrackErrorReporter) (stop func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.packagers = append(slices.Clip(m.packagers), p)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.packagers = slices.DeleteFunc(slices.Clone(m.packagers), func(o TrackErrorReporter) bool { return o == p })
	}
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
	m.mu.Lock()
	packagers := m.packagers
	m.mu.Unlock()
	for _, p := range packagers {
		for _, err := range p.TrackErrors() {
			e, ok := errors.AsType[*codec.TrackError](err)
			if !ok || !isBadMedia(e) {
				continue
			}
			text := describeUnusable(e.Codec+" "+e.Media, e.Err)
			problem = max(problem, text) // max, because the map has no order
			if m.addCause(text) {
				m.feed.Log.Warn("a track is unusable", zap.String("reason", text))
			}
		}
	}
	m.trackProblem.Store(problem)
}

// Problems implements live.DiagnosticOutput. The problem is the last reported one if it persists, and otherwise
// TrackProblem.
func (m *Monitor) Problems() (problem string, warnings []string) {
	if track := m.blocked.Load(); track != nil {
		if r := diagnose(m.feed, track); isMediaProblem(r) {
			return r.Detail, m.warnings()
		}
		m.blocked.CompareAndSwap(track, nil)
	}
	return m.TrackProblem(), m.warnings()
}

func (m *Monitor) warnings() (all []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range m.omitted {
		all = append(all, describeOmission(&o.track, strings.Join(o.outputs, ", ")))
	}
	return all
}

// reportProblem returns why a new viewer of a track would get nothing, or nil. If the cause lies in the media, it logs
// that cause once and keeps it for the status. Package pull logs problems with the source.
func (m *Monitor) reportProblem(track *sdp.Media) *proxy.Refusal {
	r := diagnose(m.feed, track)
	if isMediaProblem(r) {
		m.blocked.Store(track)
		if m.addCause(r.Detail) {
			m.feed.Log.Warn("viewers cannot start", zap.String("reason", r.Detail))
		}
	}
	return r
}

// addCause reports whether a cause should be logged, which it should be only once.
func (m *Monitor) addCause(cause string) (isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isNew = len(m.logged) < maxLoggedCauses && !slices.Contains(m.logged, cause)
	if isNew {
		m.logged = append(m.logged, cause)
	}
	return isNew
}

// addOmission records that an output leaves out a track, and reports whether it is the first to do so.
func (m *Monitor) addOmission(track *sdp.Media, output string) (isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.IndexFunc(m.omitted, func(o omittedTrack) bool { return o.track.Encoding == track.Encoding })
	if i < 0 {
		m.omitted = append(m.omitted, omittedTrack{*track, []string{output}})
	} else if o := &m.omitted[i]; !slices.Contains(o.outputs, output) {
		o.outputs = append(o.outputs, output)
	}
	return i < 0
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
