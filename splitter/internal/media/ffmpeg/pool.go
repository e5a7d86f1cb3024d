package ffmpeg

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"weir/proxy"
	"weir/proxy/sys/host"
)

// The reasons why audio is not converted. Viewers may see them.
var (
	ErrOff     = errors.New("audio conversion is turned off")
	ErrMissing = errors.New("audio conversion needs ffmpeg, which was not found")
	ErrLimit   = errors.New("audio conversion is at its limit of ffmpeg processes")
	ErrFailed  = errors.New("audio conversion has failed, because ffmpeg has crashed or hangs")
)

// Refusal returns the 503 response for one of those reasons.
func Refusal(reason error) *proxy.Refusal {
	return &proxy.Refusal{Reason: proxy.MediaNotReady, RetryAfter: time.Second, Detail: reason.Error(), Err: reason}
}

const (
	// FailureTTL is how long a stream or file is offered without converted audio after ffmpeg has failed on it.
	FailureTTL = 30 * time.Second
	// slotTimeout is how long Reserve waits for another process to end.
	slotTimeout   = time.Second
	maxStartDelay = 8 * time.Second
)

// defaultLimit returns the number of conversions that take at most half of the host's cores, at 5% of one each, and a
// quarter of its memory, at 16 MiB each.
func defaultLimit() int {
	limit := 10 * runtime.GOMAXPROCS(0)
	if memory := host.Memory(); memory > 0 {
		limit = min(limit, int(memory/(64<<20)))
	}
	return max(limit, 1)
}

// A Pool limits the processes that convert audio. A nil pool has a limit of 0.
type Pool struct {
	program  Program
	slots    chan struct{}
	failures prometheus.Counter
}

// NewPool returns a pool of at most limit processes, or with a default if that is negative. program and
// metrics may be nil.
func NewPool(program Program, limit int, metrics prometheus.Registerer) *Pool {
	if limit < 0 {
		limit = defaultLimit()
	}
	p, auto := &Pool{program: program, slots: make(chan struct{}, limit)}, promauto.With(metrics)
	p.failures = auto.NewCounter(prometheus.CounterOpts{
		Name: "weir_splitter_audio_conversion_failures_total",
		Help: "Audio conversions in which ffmpeg crashed or hung.",
	})
	auto.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_splitter_audio_conversions", Help: "Running ffmpeg processes that convert audio.",
	}, func() float64 { return float64(len(p.slots)) })
	auto.NewGauge(prometheus.GaugeOpts{
		Name: "weir_splitter_audio_conversions_limit", Help: "The most ffmpeg processes that may convert audio.",
	}).Set(float64(limit))
	return p
}

// IsEnabled reports whether the pool can ever start a process.
func (p *Pool) IsEnabled() bool { return p != nil && cap(p.slots) > 0 && p.program != nil }

// Err returns why no process can start now: ErrOff, ErrMissing or ErrLimit.
func (p *Pool) Err() error {
	switch {
	case p == nil || cap(p.slots) == 0:
		return ErrOff
	case p.program == nil:
		return ErrMissing
	case len(p.slots) == cap(p.slots):
		return ErrLimit
	}
	return nil
}

// StartDelay returns how much longer a process may take to start because of the others: a second for each that shares
// its core. Loading ffmpeg and working off a backlog take far more CPU time than keeping up.
func (p *Pool) StartDelay() time.Duration {
	if p == nil {
		return 0
	}
	return min(time.Duration(max(len(p.slots)-1, 0)/runtime.GOMAXPROCS(0))*time.Second, maxStartDelay)
}

// Reserve takes a slot, in which the caller may run one job at a time until it calls release. It waits briefly for
// one, and fails as Err does.
func (p *Pool) Reserve(ctx context.Context) (_ Program, release func(), err error) {
	if !p.IsEnabled() {
		return nil, nil, p.Err()
	}
	select {
	case p.slots <- struct{}{}:
		return p.run, func() { <-p.slots }, nil
	case <-ctx.Done():
		return nil, nil, ErrLimit
	case <-time.After(slotTimeout):
		return nil, nil, ErrLimit
	}
}

func (p *Pool) run(ctx context.Context, j Job) error {
	err := p.program(ctx, j)
	if err != nil && !errors.Is(err, context.Canceled) {
		p.failures.Inc()
	}
	return err
}
