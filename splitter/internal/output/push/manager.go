package push

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/monitor/stream"
)

const (
	// updateInterval is how often the rules are matched against the sources and publishers.
	updateInterval = 500 * time.Millisecond
	// encoderTimeout is how long a push outlasts its encoder, so that a reconnect does not end the broadcast.
	encoderTimeout = 5 * time.Second
	// maxStored limits the rules of the admin API, and maxMatches the streams of all wildcards. Together they stay
	// below the number of claims that an edge can gossip.
	maxStored, maxMatches = 200, 200
)

// A Manager runs the pushes that its rules call for.
type Manager struct {
	cfg     Config
	view    atomic.Pointer[[]activeRule]
	yielded context.Context
	yield   context.CancelFunc
	done    chan struct{}

	changing   sync.Mutex // serializes changes, and is held while pushes disconnect; readers never wait for it
	configured []Rule
	stored     map[string]stream.PushConfig // by ID
	rules      []Rule                       // of both
	jobs       map[jobKey]*job
	isRunning  bool
}

// An activeRule is a rule with its current pushes.
type activeRule struct {
	Rule
	pushes []*Push
}

// A jobKey identifies a push across changes of its rule, so that only a new URL makes it reconnect.
type jobKey struct{ path, url string }

// A job is a push with its goroutine.
type job struct {
	*Push
	deliveredAt time.Time          // when its encoder was last seen
	stop        context.CancelFunc // nil until it has started
	running     sync.WaitGroup
}

// NewManager returns a manager without rules.
func NewManager(cfg Config) *Manager {
	m := &Manager{cfg: cfg, done: make(chan struct{})}
	m.yielded, m.yield = context.WithCancel(context.Background())
	m.view.Store(new([]activeRule))
	return m
}

// Run sends until ctx is done or Yield is called. A server takes one publisher per stream, so in an upgrade it first
// waits for the old process to yield.
func (m *Manager) Run(ctx context.Context) {
	defer close(m.done)
	defer context.AfterFunc(ctx, m.yield)()
	proxy.Wait(m.yielded, m.cfg.Released)
	m.change(func() { m.isRunning = true })
	for proxy.Sleep(m.yielded, updateInterval) {
		m.change(func() {})
	}
	m.change(func() {
		m.isRunning = false
		stopJobs(m.jobs)
	})
}

// Yield stops all pushes for good, and waits until they have disconnected. Run must have been called.
func (m *Manager) Yield() {
	m.yield()
	<-m.done
}

// SetConfigured replaces the rules of -push. When it returns, the pushes that they no longer call for have
// disconnected.
func (m *Manager) SetConfigured(rules []Rule) {
	m.change(func() {
		m.configured = rules
		m.mergeRules()
	})
}

// SetStored is like SetConfigured, for the pushes of the admin API by ID.
func (m *Manager) SetStored(pushes map[string]stream.PushConfig) {
	m.change(func() {
		m.stored = pushes
		m.mergeRules()
	})
}

// mergeRules sets m.rules. A configured rule hides a stored one with its ID. A stored rule that is invalid now disables
// only itself: a file that it names may be gone, or it may need a later release.
func (m *Manager) mergeRules() {
	m.rules = slices.Clone(m.configured)
	for _, id := range slices.Sorted(maps.Keys(m.stored)) {
		if !slices.ContainsFunc(m.configured, func(r Rule) bool { return r.ID == id }) {
			m.rules = append(m.rules, m.storedRule(id, m.stored[id], m.rules))
		}
	}
}

func (m *Manager) storedRule(id string, c stream.PushConfig, others []Rule) Rule {
	r := Rule{ID: id, PushConfig: c, isStored: true}
	if r.Target, r.err = r.parseTarget(m.cfg.Parse); r.err == nil {
		r.err = r.checkAgainst(others)
	}
	return r
}

// Check returns an error unless SetStored could add or replace the push with the given ID.
func (m *Manager) Check(id string, c stream.PushConfig) error {
	var others []Rule
	stored := 0
	for _, r := range *m.view.Load() {
		if r.ID == id {
			continue
		}
		others = append(others, r.Rule)
		if r.isStored {
			stored++
		}
	}
	switch {
	case !idPattern.MatchString(id):
		return errID
	case stored >= maxStored:
		return fmt.Errorf("there are already %d pushes; delete others first, or use a wildcard", maxStored)
	}
	return m.storedRule(id, c, others).err
}

// change calls f with m.changing held, and then stops and starts pushes to fit the rules.
func (m *Manager) change(f func()) {
	m.changing.Lock()
	defer m.changing.Unlock()
	f()
	plan := jobPlan{Config: &m.cfg, old: m.jobs, jobs: map[jobKey]*job{}}
	view := make([]activeRule, len(m.rules))
	for i, r := range m.rules {
		view[i] = plan.add(r)
	}
	maps.DeleteFunc(m.jobs, func(k jobKey, _ *job) bool { return plan.jobs[k] != nil })
	stopJobs(m.jobs) // first, because a new push may have the same destination
	m.jobs = plan.jobs
	m.view.Store(&view)
	if m.isRunning {
		m.startJobs()
	}
}

func (m *Manager) startJobs() {
	for _, j := range m.jobs {
		if j.stop == nil {
			var ctx context.Context
			ctx, j.stop = context.WithCancel(m.yielded)
			j.running.Go(func() { j.run(ctx) })
		}
	}
}

func stopJobs(jobs map[jobKey]*job) {
	for _, j := range jobs {
		if j.stop != nil {
			j.stop()
		}
	}
	for _, j := range jobs {
		j.running.Wait()
	}
}

// A jobPlan collects the jobs that the rules call for now. It reuses the old ones.
type jobPlan struct {
	*Config
	old, jobs map[jobKey]*job
	matches   int // jobs of wildcards
}

func (p *jobPlan) add(r Rule) activeRule {
	a := activeRule{Rule: r}
	if r.Paused || r.err != nil {
		return a
	}
	for _, path := range p.pathsOf(r) {
		if r.IsWildcard() && p.matches >= maxMatches {
			a.err = fmt.Errorf("wildcards match more than %d streams, and the others are not sent", maxMatches)
			break
		}
		j, err := p.jobFor(r, path)
		if err != nil {
			a.err = err
		}
		if j == nil {
			continue
		}
		j.setID(r.ID)
		j.Measure()
		a.pushes = append(a.pushes, j.Push)
		if r.IsWildcard() {
			p.matches++
		}
	}
	return a
}

// pathsOf returns the streams that a rule may apply to. Those that it already sends come first, so that new ones do not
// displace them at maxMatches.
func (p *jobPlan) pathsOf(r Rule) []string {
	if !r.IsWildcard() {
		return []string{r.Path}
	}
	var sent, others []string
	for k := range p.old {
		if name, ok := pathrule.Glob(r.Path).Match(k.path); ok && r.urlFor(name) == k.url {
			sent = append(sent, k.path)
		}
	}
	for _, path := range slices.Concat(p.Feeds.Sources(), p.Publishers.PublishedPaths()) {
		if _, ok := pathrule.Glob(r.Path).Match(path); ok && p.old[keyOf(r, path)] == nil {
			others = append(others, path)
		}
	}
	slices.Sort(sent)
	slices.Sort(others)
	return append(sent, slices.Compact(others)...)
}

func keyOf(r Rule, path string) jobKey {
	name, _ := pathrule.Glob(r.Path).Match(path)
	return jobKey{path, r.urlFor(name)}
}

// jobFor returns the job that sends the stream at path for a rule, or nil while that must wait for an encoder.
func (p *jobPlan) jobFor(r Rule, path string) (*job, error) {
	k := keyOf(r, path)
	if j := p.jobs[k]; j != nil { // a wildcard overlaps another rule
		return j, nil
	}
	j := p.old[k]
	needsEncoder := r.PublishedOnly || r.IsWildcard() && !p.Feeds.IsSource(path)
	isDelivering := slices.ContainsFunc(p.Feeds.WithMembers(path), p.Publishers.IsDelivering)
	isRecent := j != nil && time.Since(j.deliveredAt) < encoderTimeout
	if needsEncoder && !isDelivering && !isRecent {
		return nil, nil
	}
	if j == nil {
		t, err := parseURL(k.url, p.Parse)
		if err != nil {
			return nil, err
		}
		p.Prepare(t)
		j = &job{Push: New(*p.Config, path, t)}
	}
	if isDelivering {
		j.deliveredAt = time.Now()
	}
	p.jobs[k] = j
	return j, nil
}
