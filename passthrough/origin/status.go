package origin

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
)

// Status is the balancer's section of /status.json.
type Status struct {
	Origins []OriginStatus `json:"origins"` // in configuration order, with sources last
}

// OriginStatus is the state of one origin in /status.json.
type OriginStatus struct {
	Name     string   `json:"name"`
	Scheme   string   `json:"scheme"`
	Path     string   `json:"path,omitempty"`  // the path that a source serves
	Pools    []string `json:"pools,omitempty"` // path prefixes
	Strip    bool     `json:"strip,omitempty"` // the origin gets paths without those
	Weight   int      `json:"weight"`
	Sessions int      `json:"sessions"`         // active RTSP sessions and HTTP requests
	State    string   `json:"state"`            // idle (not tried yet), up, down or ejected
	Reason   string   `json:"reason,omitempty"` // why the origin is down or ejected

	Full    bool     `json:"full,omitempty"`    // it is at a limit, or has just refused a viewer for lack of room
	Streams []string `json:"streams,omitempty"` // paths that an -origin serves now

	Since   time.Time `json:"since,omitzero"`    // time of the last change of State; zero while idle
	Trouble string    `json:"trouble,omitempty"` // why a reachable source or bucket refuses; Worse is since when
	Worse   time.Time `json:"trouble_since,omitzero"`

	Stream stream.Status `json:"stream,omitzero"` // of a source, unless idle; if it has failed, State is down

	InMaintenance bool `json:"-"` // it is drained, and other origins serve its paths

	DrainedBy   []string `json:"-"` // operator, agent or both
	IsAgentLost bool     `json:"-"` // unlike Word, also during a drain

	Discovered bool     `json:"discovered,omitempty"` // reported by an agent rather than configured
	Agent      string   `json:"agent,omitempty"`
	Word       string   `json:"word,omitempty"`    // state according to the agent: ready, draining, unwell or silent
	Counted    *int     `json:"counted,omitempty"` // sessions of all edges according to the agent; nil if unknown
	Load       *float64 `json:"load,omitempty"`    // utilization of the host, from 0 to 1
	Reported   float64  `json:"reported_s_ago,omitempty"`

	Dials       uint64    `json:"dials"`    // dials for viewers
	Failures    uint64    `json:"failures"` // failed dials for viewers
	Ejections   uint64    `json:"ejections"`
	LastError   string    `json:"last_error,omitempty"` // from any dial, probe or session
	LastErrorAt time.Time `json:"last_error_at,omitzero"`

	Recent outcome.OriginResults `json:"recent,omitzero"`

	Probe         string    `json:"probe"` // kind of probe, or "off"
	Probes        uint64    `json:"probes"`
	ProbeFailures uint64    `json:"probe_failures"`
	LastProbeAt   time.Time `json:"last_probe_at,omitzero"`
	LastProbe     float64   `json:"last_probe_s"` // duration in seconds
}

// Status implements [proxy.Part].
func (b *Balancer) Status() any {
	s := Status{Origins: []OriginStatus{}}
	active := b.table.index.Active()
	for _, o := range b.table.all() {
		s.Origins = append(s.Origins, b.statusWithStreams(o, active))
	}
	return s
}

// Servers returns the status of the origins that are not sources.
func (b *Balancer) Servers() (all []OriginStatus) {
	active := b.table.index.Active()
	for _, o := range b.table.all() {
		if o.Source == "" {
			all = append(all, b.statusWithStreams(o, active))
		}
	}
	return all
}

// statusWithStreams adds the streams of an -origin to its status. active is the result of [search.Index.Active].
func (b *Balancer) statusWithStreams(o *origin, active map[string][]string) OriginStatus {
	s := b.status(o)
	if o.Source == "" {
		s.Streams = o.streamsAt(active[o.name])
	}
	return s
}

func (b *Balancer) status(o *origin) OriginStatus {
	probe := o.Entry.Probe.Kind
	if b.opts.HealthInterval == 0 {
		probe = "off"
	}
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	o.health.EndEjection(time.Now())
	s := OriginStatus{
		Name: o.name, Scheme: o.URL.Scheme, Path: o.Source, Pools: o.Paths, Strip: o.StripsPrefix,
		Weight: o.Weight, Sessions: o.sessions,
		Discovered: o.Discovered, Recent: o.meter.Load().Recent(),
		State: o.health.State(), Since: o.since, Worse: o.login.since,
		Dials: o.dials, Failures: o.failures, Ejections: o.ejects,
		LastError: o.lastErr, LastErrorAt: o.lastErrAt,
		Probe: probe, Probes: o.probes, ProbeFailures: o.probeFails,
		LastProbeAt: o.probedAt, LastProbe: o.probeDuration.Seconds(),
	}
	isAtLimit := o.isFull(time.Now()) || o.publishers > 0 && !o.takesEncoders(time.Now())
	s.Full = o.Source == "" && (isAtLimit || o.isRefusing(time.Now()))
	if !o.health.Usable() {
		s.Reason = o.downReason
	}
	if o.login.isFailing() {
		s.Trouble, _ = o.loginProblem()
	}
	if r := o.Bucket.Rejection(); r != nil {
		s.Trouble, s.Worse = r.Error(), r.Since
	}
	if status := b.states.Status(o.Source); status.State != stream.Idle {
		s.Stream = status
	}
	if s.Stream.State == stream.Failed && !o.health.Down {
		s.State, s.Since, s.Reason = health.Down, s.Stream.Since, s.Stream.LastError
	}
	s.InMaintenance = b.table.isInMaintenance(o)
	o.agent.fillStatus(&s, time.Now())
	return s
}

// isInMaintenance reports whether o is drained while other origins serve all of its paths. It may then be stopped
// without an alert. An agent also drains its origin when it stops, which must not end the alert on a crash. t.mu must
// be held.
func (t *originTable) isInMaintenance(o *origin) bool {
	isReported := o.logged == health.Down || o.logged == health.Ejected
	isPlanned := o.agent.isDrainedByAPI() || (o.agent.draining && !isReported)
	if o.Source != "" || !isPlanned {
		return false
	}
	return !slices.ContainsFunc(t.pools, func(p *pool) bool {
		return o.isAmong(p.origins) && !slices.ContainsFunc(p.origins, (*origin).isUsable)
	})
}

// errNoOrigins reports that there is no origin or source at all.
var errNoOrigins = alert.NoInputs.Wrap(errors.New("no origin is configured"))

// Ready implements [proxy.Part]. A pool without a usable origin only makes the node degraded, because it can still
// serve cached content and other pools.
func (b *Balancer) Ready() error {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	if b.table.isEmpty() {
		if b.opts.Optional {
			return nil
		}
		return alert.NoInputs.Wrap(proxy.DegradedError(errNoOrigins.Error()))
	}
	pools := b.table.serverPools()
	for _, s := range b.table.configs {
		if s.Source != "" {
			pools = append(pools, b.table.sources[s.Source])
		}
	}
	if problems := strings.Trim(outages(pools)+"; "+b.table.failingSources(), "; "); problems != "" {
		return alert.Outage.Wrap(proxy.DegradedError(problems))
	}
	return nil
}

// Usable returns an error that lists the outages if no -origin pool has a usable origin. It also fails if nothing is
// configured, unless Options.Optional is set. One working pool is enough: all edges share the same origins, so one dead
// pool must not make load balancers remove every edge. For the same reason, sources are ignored.
func (b *Balancer) Usable() error {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	if b.table.isEmpty() && !b.opts.Optional {
		return errNoOrigins
	}
	pools := b.table.serverPools()
	if len(pools) == 0 || slices.ContainsFunc(pools, func(p *pool) bool { return p.outage(time.Now()) == "" }) {
		return nil
	}
	return alert.Outage.Wrap(errors.New(outages(pools)))
}

// KeepsHost reports whether the client's host name is sent to HTTP and RTMP origins (-origin.host preserve). If so,
// caches must include it in their keys.
func (b *Balancer) KeepsHost() bool { return b.opts.Host == "preserve" }

// maxListed limits the pools or sources that one readiness message names.
const maxListed = 5

// outages describes the pools that have no usable origin, or returns "". originTable.mu must be held.
func outages(pools []*pool) string {
	var all []string
	now := time.Now()
	for _, p := range pools {
		isDuplicate := p.protocol == anyLive && !p.source
		if detail := p.outage(now); detail != "" && !isDuplicate {
			all = append(all, detail)
		}
	}
	return strings.Join(shorten(all), "; ")
}

func shorten(all []string) []string {
	if more := len(all) - maxListed; more > 0 {
		all = append(all[:maxListed], fmt.Sprintf("and %d more", more))
	}
	return all
}

// outage describes why the pool has no usable origin, or returns "" if it has one. originTable.mu must be held.
func (p *pool) outage(now time.Time) string {
	var detail []string
	for _, o := range p.origins {
		o.health.EndEjection(now)
		if o.isUsable() {
			return ""
		}
		state, reason := o.health.State(), o.downReason
		if o.agent.rejectsSessions() {
			state, reason = o.agent.label(), "reported by its agent"
			if o.agent.isDrainedByAPI() {
				reason = "set through the admin API"
			}
		}
		detail = append(detail, fmt.Sprintf("%s %s (%s)", o.name, state, reason))
	}
	return fmt.Sprintf("no origin for %s: %s", p.label(), strings.Join(detail, ", "))
}

func (p *pool) label() string {
	if p.source {
		return "source " + p.path
	}
	return string(p.protocol) + " " + p.path
}
