package api

import (
	"context"
	"net/http"
	"slices"
	"sort"
	"sync"
	"time"

	"weir/cache"
	"weir/proxy"
	"weir/proxy/monitor/stream"
)

// The history covers one hour.
const (
	sampleInterval = 5 * time.Second
	maxSamples     = 720
)

// A LoadSample is the load of an edge at one time. Ratios and CPU are averages since the previous sample.
type LoadSample struct {
	Time          time.Time `json:"time"`
	Viewers       int       `json:"viewers"`
	BitrateOut    int64     `json:"out_bits_per_second"`
	BitrateSpared int64     `json:"spared_bits_per_second"` // what the origins did not have to send
	LiveStreams   int       `json:"live_streams"`
	FailureRate   float64   `json:"failures_per_second"`       // of viewers, including refusals at a limit
	CacheHitRatio *float64  `json:"cache_hit_ratio,omitempty"` // nil without cacheable requests
	CPUCores      *float64  `json:"cpu_cores,omitempty"`       // nil in the first sample
	MemoryBytes   int64     `json:"memory_bytes"`
	BitrateIn     int64     `json:"origin_bits_per_second"`

	RequestRates map[string]float64 `json:"requests_per_second,omitempty"` // of viewers, by status class
}

// LoadHistory lists samples, oldest first.
type LoadHistory struct {
	Samples []LoadSample `json:"samples"`
}

// A loadSampleLog holds the last maxSamples samples.
type loadSampleLog struct {
	mu      sync.Mutex
	samples []LoadSample
}

func (l *loadSampleLog) add(s LoadSample) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.samples = append(l.samples[max(0, len(l.samples)+1-maxSamples):], s)
}

func (l *loadSampleLog) after(t time.Time) []LoadSample {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := sort.Search(len(l.samples), func(i int) bool { return l.samples[i].Time.After(t) })
	return append([]LoadSample{}, l.samples[first:]...)
}

// latest returns nil before the first sample.
func (l *loadSampleLog) latest() *LoadSample {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.samples) == 0 {
		return nil
	}
	return new(l.samples[len(l.samples)-1])
}

// cumulativeLoadCounters are the totals whose differences make up a sample's averages.
type cumulativeLoadCounters struct {
	at           time.Time
	cpuSeconds   float64
	failures     uint64
	statuses     map[string]uint64
	sent, filled int64 // bytes of the cache
	received     int64 // bytes from origins
}

// Run samples the edge's load and alerts until ctx is done.
func (s *Server) Run(ctx context.Context) {
	var last cumulativeLoadCounters
	for {
		sample := s.sample(&last)
		s.addStreams(&sample)
		s.samples.add(sample)
		if !proxy.Sleep(ctx, sampleInterval) {
			return
		}
		s.alerts.set(s.states.Alerts.Publish(s.states.Events))
	}
}

// addStreams adds the figures of the live streams. All viewers of a feed but one are spared from its origin.
func (s *Server) addStreams(sample *LoadSample) {
	proxied := s.proxiedStreams()
	audiences, failing := s.cfg.Gate.Audiences(), s.failingStreams(proxied)
	for _, p := range proxied {
		if p.status().State == stream.Live && failing[p.path].State != stream.Failed {
			sample.LiveStreams++
		}
	}
	for _, r := range s.liveStreams() {
		if failing[r.String()].State != stream.Failed {
			sample.LiveStreams++
		}
		a := audiences[r.String()]
		sample.BitrateSpared += int64(a.Egress - a.MaxEgress)
	}
}

func (s *Server) liveStreams() []stream.ActiveStream {
	return slices.DeleteFunc(s.running(), func(r stream.ActiveStream) bool { return r.Status.State != stream.Live })
}

// sample measures the load since last, and updates last.
func (s *Server) sample(last *cumulativeLoadCounters) LoadSample {
	now := cumulativeLoadCounters{at: time.Now(), failures: s.cfg.Outcomes.Failures()}
	sample := LoadSample{Time: now.at.UTC().Truncate(time.Second)}
	sample.Viewers, sample.BitrateOut = s.audience()
	now.cpuSeconds, sample.MemoryBytes = s.resourceUsage()
	now.statuses = s.cfg.Outcomes.StatusCounts()
	now.received = s.cfg.Balancer.Uplink().Received()
	if !last.at.IsZero() {
		sample.BitrateIn = int64(8 * float64(now.received-last.received) / now.at.Sub(last.at).Seconds())
		sample.FailureRate = float64(now.failures-last.failures) / sampleInterval.Seconds()
		sample.RequestRates = requestRates(last.statuses, now.statuses)
		sample.CPUCores = ratio(now.cpuSeconds-last.cpuSeconds, now.at.Sub(last.at).Seconds())
	}
	if s.cfg.Cache != nil {
		c := s.cfg.Cache.Status().(cache.Status)
		now.sent, now.filled = CacheBytes(c)
		sent, filled := now.sent-last.sent, now.filled-last.filled
		sample.BitrateSpared = 8 * max(sent-filled, 0) / int64(sampleInterval/time.Second)
		sample.CacheHitRatio = hitRatio(sent, filled)
	}
	*last = now
	return sample
}

// requestRates returns the rates of the status classes that have occurred between two samples.
func requestRates(before, after map[string]uint64) map[string]float64 {
	rates := map[string]float64{}
	for class, n := range after {
		if n > before[class] {
			rates[class] = float64(n-before[class]) / sampleInterval.Seconds()
		}
	}
	return rates
}

// hitRatio returns the share of the bytes sent from the cache that it has not fetched, or nil if none were sent.
func hitRatio(sent, filled int64) *float64 { return ratio(float64(max(sent-filled, 0)), float64(sent)) }

// ratio returns a / b with four decimals, or nil if b is 0.
func ratio(a, b float64) *float64 {
	if b == 0 {
		return nil
	}
	return new(float64(int64(1e4*a/b+0.5)) / 1e4)
}

func (s *Server) history(r *http.Request) (LoadHistory, error) {
	var after time.Time
	if text := r.URL.Query().Get("after"); text != "" && after.UnmarshalText([]byte(text)) != nil {
		return LoadHistory{}, badRequest("after must be the time of a sample")
	}
	return LoadHistory{s.samples.after(after)}, nil
}
