package load

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"

	"weir/proxy"
)

const (
	userAgent = "weir load"
	// showEvery is how often progress is shown.
	progressInterval = 200 * time.Millisecond
	// silence is for how long nothing may come over RTSP until a viewer counts
	// as gone, though their session stands.
	idleTimeout = 2 * time.Second
)

// A seat is one viewer of a load. What it has seen any goroutine may ask.
type client interface {
	// watch views until ctx is done, and then returns nil; else, why it ended.
	watch(ctx context.Context) error
	// progress is what can be asked often: whether media can come, and how many
	// bytes did.
	progress() (opened bool, bytes uint64)
	stats() clientStats
}

// Moments of a viewer, as record has them: over RTSP the answer to PLAY, the
// first packet and the first key frame; over HTTP the first playlist, and the
// first byte of the first segment (or file) and its last.
const (
	milestoneResponse = iota
	milestoneFirstData
	milestonePlayable
	numMilestones
)

// A record is what a viewer has seen so far.
type clientStats struct {
	stalled    bool                         // on purpose
	milestones [numMilestones]time.Duration // since it came; 0 for not yet, and for what it has not

	packets, lost, reordered uint64 // RTSP

	requests, segments, missed uint64 // HTTP
	parts                      uint64 // of segments, with low latency
	stalls                     int    // segments or parts
	stallTime                  time.Duration
	latencies                  []time.Duration // the latest requests, in no order
	errors                     errorCounts     // of requests
}

// A Load is one run.
type Load struct {
	*Options
	clients     []client
	start       time.Time
	halfTime    time.Time // when half is from; zero before
	bytesAtHalf []uint64  // bytes of each seat then

	mu    sync.Mutex
	ended map[int]error // why seats ended before the end
}

// New makes the viewers; none views yet. Validate has passed the options.
func New(l *Options) *Load {
	r := &Load{Options: l, bytesAtHalf: make([]uint64, l.viewers), ended: map[int]error{}}
	for i := range l.viewers {
		r.clients = append(r.clients, l.newClient(i))
	}
	return r
}

// Run returns what was seen until the time was over, ctx was done, or no viewer was
// left; the viewers have then gone.
func (r *Load) Run(ctx context.Context, bar *progressbar.ProgressBar) *Report {
	r.start = time.Now()
	over := make(chan struct{})
	// They do not end with ctx: what they have seen by then is to be told before.
	views, leave := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(over)
		r.runClients(views)
	}()
	defer func() { leave(); <-over }()
	r.wait(ctx, over, bar)
	bar.Clear() //nolint:errcheck // it is for show
	return r.report()
}

// arrive lets viewers in, one after another, and returns when all have gone.
func (r *Load) runClients(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range r.clients {
		if !proxy.Sleep(ctx, time.Until(r.start.Add(time.Duration(i)*r.arrivalInterval))) {
			return
		}
		wg.Go(func() { r.watch(ctx, i) })
	}
}

func (r *Load) watch(ctx context.Context, i int) {
	err := r.clients[i].watch(ctx)
	if ctx.Err() != nil {
		return // it saw the end
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended[i] = err
}

func (r *Load) wait(ctx context.Context, over <-chan struct{}, bar *progressbar.ProgressBar) {
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	half, end := time.NewTimer(r.Length/2), time.NewTimer(r.Length)
	defer half.Stop()
	defer end.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-over:
			return
		case <-end.C:
			return
		case <-half.C:
			r.markHalfTime()
		case <-tick.C:
			r.show(bar)
		}
	}
}

// mark notes where the second half begins. Over HTTP halves say nothing: players
// fetch by the segment, and ahead.
func (r *Load) markHalfTime() {
	if !r.isRTSP() {
		return
	}
	for i, s := range r.clients {
		_, r.bytesAtHalf[i] = s.progress()
	}
	r.halfTime = time.Now()
}

// show moves the bar, which is never full before the end: it would not move any
// more.
func (r *Load) show(bar *progressbar.ProgressBar) {
	var opened int
	var bytes uint64
	for _, s := range r.clients {
		ok, n := s.progress()
		bytes += n
		if ok {
			opened++
		}
	}
	r.mu.Lock()
	ended := len(r.ended)
	r.mu.Unlock()
	took := time.Since(r.start)
	bar.Describe(fmt.Sprintf("%d of %d viewers opened, %d ended, %.1f Mbit/s", opened, r.viewers, ended, megabits(bytes, took)))
	bar.Set64(min(took.Milliseconds(), r.Length.Milliseconds()-1)) //nolint:errcheck // it is for show
}

// NewBar shows how far a load is; nothing where stderr is nil.
func NewBar(stderr io.Writer, length time.Duration) *progressbar.ProgressBar {
	return progressbar.NewOptions64(max(length.Milliseconds(), 1), progressbar.OptionSetWriter(stderr),
		progressbar.OptionSetVisibility(stderr != nil), progressbar.OptionThrottle(progressInterval/2), progressbar.OptionSetWidth(30))
}

func megabits(bytes uint64, in time.Duration) float64 {
	if in <= 0 {
		return 0
	}
	return float64(bytes) * 8 / 1e6 / in.Seconds()
}
