package timeshift

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/event"
)

// recoveryDelay is how long a recording must succeed before its next failure counts as another gap.
const recoveryDelay = 10 * time.Second

const crowdedMessage = "media is about to be deleted before its export"

var (
	errCrowded = errors.New("it fills the disk budget; repair the export, raise -timeshift.disk, or free space")
	errBehind  = errors.New("the disk is too slow for the stream")
	errOverrun = errors.New("segments have left the live window before they were recorded, as after a burst or a pause")
)

// Status describes the files of this edge.
type Status struct {
	Used, Budget  int64          // in bytes
	IsUnavailable bool           // the directory cannot be opened
	LastError     string         // the latest problem with files that are already written
	Streams       []StreamStatus // by path
}

// StreamStatus describes the files that this edge has of a stream.
type StreamStatus struct {
	Path        string
	Window      time.Duration // 0 if it is no longer time-shifted
	Kept        time.Duration // Window, or less if the budget has cut it
	Ranges      []Range       // within the window, if there is one
	Stored      []Range       // including those that have left it
	Bytes       int64
	IsRecording bool
	IsFailing   bool // the recording has not yet recovered from LastError
	LastError   string
}

// A failure is the latest loss of a recording.
type failure struct {
	err       error
	at        time.Time
	isOngoing bool
}

func (f *failure) noteSuccess() { f.isOngoing = f.isOngoing && time.Since(f.at) < recoveryDelay }

type counters struct{ written, read, gaps, lost atomic.Int64 }

// Status returns the state of the archive. It never waits for the disk.
func (a *Archive) Status() (status Status) {
	if a == nil {
		return status
	}
	a.update(func() {
		status = Status{Used: a.used, Budget: a.budget.Load(), IsUnavailable: a.openErr != nil}
		status.LastError = errorText(a.recentProblem())
	})
	for _, s := range a.allStreams() {
		t := StreamStatus{Path: s.path, Window: a.Keeps(s.path)}
		var files []file
		a.update(func() {
			files, t.Bytes, t.IsRecording = s.snapshot(), s.bytes(), s.appenders > 0
			t.Kept = min(t.Window, time.Since(s.evictedTo))
			t.IsFailing, t.LastError = s.failure.isOngoing, errorText(s.failure.err)
		})
		t.Stored = unionOf(files)
		t.Ranges = t.Stored
		if t.Window > 0 {
			t.Ranges = rangesFrom(t.Ranges, time.Now().Add(-t.Window))
		}
		status.Streams = append(status.Streams, t)
	}
	slices.SortFunc(status.Streams, func(a, b StreamStatus) int { return cmp.Compare(a.Path, b.Path) })
	return status
}

// recentProblem returns the latest error of report, unless that has passed. a.mu must be held.
func (a *Archive) recentProblem() error {
	if time.Since(a.reportedAt) < 5*retryDelay { // one that persists is reported again by then
		return a.problem
	}
	return nil
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// report logs a problem with the files, if err is one. It logs at most one in retryDelay.
func (a *Archive) report(message string, err error) {
	if err == nil {
		return
	}
	var isDue bool
	a.update(func() {
		a.problem, isDue = err, time.Since(a.reportedAt) >= retryDelay
		if isDue {
			a.reportedAt = time.Now()
		}
	})
	if isDue {
		a.cfg.Log.Warn(message, zap.Error(err))
	}
}

// fail records that a recording has lost media. Failures in a row make one gap, with one event.
func (a *Archive) fail(path string, err error, lost time.Duration) {
	a.counters.lost.Add(int64(lost))
	var isKnown bool
	a.update(func() {
		if s := a.streams[path]; s != nil {
			isKnown, s.failure = s.failure.isOngoing, failure{err, time.Now(), true}
		}
	})
	if isKnown {
		return
	}
	a.counters.gaps.Add(1)
	a.cfg.Log.Warn("time-shift window has a gap", zap.String("path", proxy.RedactPath(path)), zap.Error(err))
	if a.cfg.Events != nil {
		a.cfg.Events.Publish(event.Event{Type: event.TimeshiftGap, Path: path, Error: err.Error()})
	}
}

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("weir_timeshift_"+name, help, labels, nil)
}

var (
	usedDesc     = newDesc("disk_bytes", "Disk space that time-shift files use.")
	budgetDesc   = newDesc("disk_limit_bytes", "Disk space that time-shift files may use.")
	writtenDesc  = newDesc("written_bytes_total", "Media written to time-shift files.")
	readDesc     = newDesc("read_bytes_total", "Media read from time-shift files.")
	gapsDesc     = newDesc("gaps_total", "Gaps that a slow, full or failing disk has caused.")
	lostDesc     = newDesc("lost_seconds_total", "Media missing in those gaps, summed over the renditions.")
	recordedDesc = newDesc("recorded_seconds", "Media that this edge has within the window of a stream.", "path")
)

// A collector exports the metrics of an archive.
type collector struct {
	archive *Archive
	paths   proxy.LabelLimiter // publishers choose their paths
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		usedDesc, budgetDesc, writtenDesc, readDesc, gapsDesc, lostDesc, recordedDesc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	status, n := c.archive.Status(), &c.archive.counters
	ch <- prometheus.MustNewConstMetric(usedDesc, prometheus.GaugeValue, float64(status.Used))
	ch <- prometheus.MustNewConstMetric(budgetDesc, prometheus.GaugeValue, float64(status.Budget))
	ch <- prometheus.MustNewConstMetric(writtenDesc, prometheus.CounterValue, float64(n.written.Load()))
	ch <- prometheus.MustNewConstMetric(readDesc, prometheus.CounterValue, float64(n.read.Load()))
	ch <- prometheus.MustNewConstMetric(gapsDesc, prometheus.CounterValue, float64(n.gaps.Load()))
	ch <- prometheus.MustNewConstMetric(lostDesc, prometheus.CounterValue, time.Duration(n.lost.Load()).Seconds())
	var paths []string
	for _, s := range status.Streams {
		if len(s.Ranges) > 0 {
			paths = append(paths, s.Path)
		}
	}
	c.paths.Retain(paths)
	recorded := map[string]time.Duration{}
	for _, s := range status.Streams {
		for _, r := range s.Ranges {
			recorded[c.paths.Label(s.Path)] += r.End.Sub(r.Start)
		}
	}
	for path, d := range recorded {
		ch <- prometheus.MustNewConstMetric(recordedDesc, prometheus.GaugeValue, d.Seconds(), path)
	}
}

// Alerts is the alert.Source of the directory.
func (a *Archive) Alerts() (all []alert.Alert) {
	a.mu.Lock()
	defer a.mu.Unlock()
	add := func(kind alert.Kind, message string, err error) {
		all = append(all, alert.Alert{Kind: kind, Message: message, Error: err.Error()})
	}
	if a.openErr != nil {
		add(alert.StorageFailed, "-timeshift.dir is not available, so nothing is recorded", a.openErr)
	} else if err := a.recentProblem(); err != nil {
		add(alert.RecordingFailed, "a time-shift file is damaged or inaccessible", err)
	}
	if !a.crowdedAt.IsZero() {
		add(alert.RecordingShort, crowdedMessage, errCrowded)
	}
	return all
}
