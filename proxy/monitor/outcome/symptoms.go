package outcome

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
)

const (
	// minFailures is how many failures in a slidingWindow raise an alert. One player that retries reaches it.
	minFailures = 3
	// minFailingShare is their least share of a stream's requests. An alert lasts until the share is below a fifth of
	// that, so that it does not flap.
	minFailingShare = 0.1
	// settleDelay is how long a stream's successes must have been counted before the share means anything.
	settleDelay = 3 * time.Second
	// minClients is how many clients must reach a limit that one of them could reach alone.
	minClients = 3

	maxWatched = 500 // streams; the failures of others count only for the edge
	maxCauses  = 8   // per bucket and symptom
)

// A symptom is a way in which the viewers of a stream suffer.
type symptom int

const (
	failing symptom = iota
	limited
	late // see Recorder.isLate
	numSymptoms
)

// A cause is what several failures have in common.
type cause struct {
	reason         proxy.Reason
	status         int
	origin, detail string
}

// A failureCount counts the failures with one symptom.
type failureCount struct {
	total   int
	causes  map[cause]int
	clients []netip.Addr // up to minClients
}

func (f *failureCount) add(r *Record) {
	c := cause{r.Reason, r.Status, r.upstream.name, strings.Clone(r.detail())}
	if r.upstream.isPeer {
		c.origin = "through the edge " + c.origin
	}
	f.total++
	f.addCause(c, 1)
	f.addClient(r.Viewer.Addr.Addr())
}

func (f *failureCount) addCause(c cause, n int) {
	if f.causes == nil {
		f.causes = map[cause]int{}
	}
	if f.causes[c] > 0 || len(f.causes) < maxCauses {
		f.causes[c] += n
	}
}

func (f *failureCount) addClient(a netip.Addr) {
	if len(f.clients) < minClients && !slices.Contains(f.clients, a) {
		f.clients = append(f.clients, a)
	}
}

func (f *failureCount) merge(other *failureCount) {
	f.total += other.total
	for c, n := range other.causes {
		f.addCause(c, n)
	}
	for _, a := range other.clients {
		f.addClient(a)
	}
}

// A tally counts the results of a stream.
type tally struct {
	served   int
	failures [numSymptoms]failureCount
}

// A watchedStream has recently had a failure.
type watchedStream struct {
	since  time.Time
	window slidingWindow[tally]
	raised [numSymptoms]time.Time // zero without an alert
}

// wholeEdge is the key of the watchedStream that counts for all streams. It shows failures that are spread too thinly
// for any one stream, and those of connections.
const wholeEdge = ""

// A symptomMonitor decides which streams need an alert. It counts a stream's successes only from its first failure on,
// so that a healthy edge takes no lock for it.
type symptomMonitor struct {
	streamOf   func(*proxy.Viewer) (stream string, isPlaying bool)
	noteGone   func(path string)
	isWatching atomic.Bool // streams or starving is not empty

	mu       sync.Mutex
	streams  map[string]*watchedStream
	starving map[string]*starvation
}

func (m *symptomMonitor) updateWatching() { m.isWatching.Store(len(m.streams)+len(m.starving) > 0) }

func (m *symptomMonitor) add(r *Record) {
	switch {
	case m.streamOf == nil:
	case r.isLate:
		m.countFailure(r, late)
		m.countServed(r.Viewer)
	case r.result == Served && r.Viewer.Protocol == "http": // a session has counted at its start
		m.countServed(r.Viewer)
	case r.result == Failed:
		m.countFailure(r, failing)
		m.countUnserved(r)
	case r.result == Limited:
		m.countFailure(r, limited)
	case r.result == Rejected:
		m.countUnserved(r)
	}
}

func (m *symptomMonitor) countServed(v *proxy.Viewer) {
	if !m.isWatching.Load() {
		return
	}
	stream, _ := m.streamOf(v)
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if w := m.streams[wholeEdge]; w != nil {
		w.window.current(now).served++
	}
	if w := m.streams[stream]; w != nil {
		w.window.current(now).served++
	}
	m.feed(stream, v)
}

func (m *symptomMonitor) countFailure(r *Record, s symptom) {
	keys, now := append(make([]string, 0, 2), wholeEdge), time.Now()
	if r.Viewer.Path != "" {
		stream, _ := m.streamOf(r.Viewer)
		keys = append(keys, stream)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range keys {
		if w := m.watch(key, now); w != nil {
			w.window.current(now).failures[s].add(r)
		}
	}
}

// watch returns the entry of a stream, or nil if there is no room for it. m.mu must be held.
func (m *symptomMonitor) watch(stream string, now time.Time) *watchedStream {
	hasRoom := len(m.streams) < maxWatched || stream == wholeEdge
	if m.streams[stream] == nil && hasRoom {
		m.streams[strings.Clone(stream)] = &watchedStream{since: now}
		m.isWatching.Store(true)
	}
	return m.streams[stream]
}

// A finding is a symptom that needs an alert.
type finding struct {
	stream  string
	symptom symptom
	since   time.Time
	served  int
	failureCount
	isStarved bool // see starvation
}

// findings returns the current symptoms, and the streams that have any failures. It stops watching the others.
func (m *symptomMonitor) findings() (all []finding, watched []string) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for stream, w := range m.streams {
		sum, failures := w.sum(now), 0
		for s := range numSymptoms {
			failures += sum.failures[s].total
			if !w.has(s, &sum, now) {
				w.raised[s] = time.Time{}
				continue
			}
			if w.raised[s].IsZero() {
				w.raised[s] = now
			}
			all = append(all, finding{stream, s, w.raised[s], sum.served, sum.failures[s], false})
		}
		if failures == 0 {
			delete(m.streams, stream)
		} else {
			watched = append(watched, stream)
		}
	}
	all = append(all, m.starvedStreams(now)...)
	m.updateWatching()
	return all, watched
}

func (w *watchedStream) sum(now time.Time) (sum tally) {
	for _, t := range w.window.all(now) {
		sum.served += t.served
		for s := range numSymptoms {
			sum.failures[s].merge(&t.failures[s])
		}
	}
	return sum
}

// has reports whether the counts of a stream show a symptom.
func (w *watchedStream) has(s symptom, sum *tally, now time.Time) bool {
	f := &sum.failures[s]
	minCount, minShare := minFailures, minFailingShare
	if !w.raised[s].IsZero() {
		minCount, minShare = 1, minFailingShare/5
	}
	switch {
	case f.total < minCount:
		return false
	case s == limited:
		return len(f.clients) >= minClients || f.hasSharedLimit()
	case s == late:
		isLasting := !w.raised[late].IsZero() || w.lateBuckets(now) >= minLateBuckets
		return isLasting && w.raised[failing].IsZero() && float64(f.total) >= minShare*float64(sum.served)
	}
	return now.Sub(w.since) >= settleDelay && float64(f.total) >= minShare*float64(f.total+sum.served)
}

// hasSharedLimit reports whether a limit has been reached that is not one client's own.
func (f *failureCount) hasSharedLimit() bool {
	for c := range f.causes {
		if c.reason != proxy.TooMany && c.reason != proxy.TooFast {
			return true
		}
	}
	return false
}
