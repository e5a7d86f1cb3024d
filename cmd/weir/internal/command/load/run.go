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
	// progressInterval is how often the progress bar is updated.
	progressInterval = 200 * time.Millisecond
	// idleTimeout is how long an RTSP viewer may receive nothing before it counts as failed, although its session is
	// open.
	idleTimeout = 2 * time.Second
)

// A client is one simulated viewer. Its progress and stats methods are safe for concurrent use.
type client interface {
	// watch plays until ctx is done and then returns nil, or returns the error that ended playback.
	watch(ctx context.Context) error
	// progress cheaply reports whether the viewer is ready for media, and how many bytes it has received.
	progress() (opened bool, bytes uint64)
	stats() clientStats
}

// Startup milestones of a viewer. For RTSP and WHEP they are the PLAY response or the answer, the first packet and the
// first keyframe. For HTTP they are the first playlist, and the first and last byte of the first segment or file.
const (
	milestoneResponse = iota
	milestoneFirstData
	milestonePlayable
	numMilestones
)

// clientStats is what one viewer has received so far.
type clientStats struct {
	stalled    bool                         // deliberately, by -stall
	milestones [numMilestones]time.Duration // since the viewer started; 0 if not reached

	packets, lost, reordered uint64 // RTSP and WHEP

	requests, segments, missed uint64 // HTTP
	parts                      uint64 // LL-HLS only
	stalls                     int    // late segments or parts
	stallTime                  time.Duration
	latencies                  []time.Duration // of recent requests, unordered
	errors                     errorCounts     // failed requests
}

// A Load is one run of a load test.
type Load struct {
	*Options
	clients     []client
	start       time.Time
	halfTime    time.Time // when the second half began; zero until then
	bytesAtHalf []uint64  // by viewer

	mu    sync.Mutex
	ended map[int]error // errors of the viewers that ended early, by index
}

// New creates the viewers, but starts none. The options must have passed Validate.
func New(l *Options) *Load {
	r := &Load{Options: l, bytesAtHalf: make([]uint64, l.viewers), ended: map[int]error{}}
	for i := range l.viewers {
		r.clients = append(r.clients, l.newClient(i))
	}
	return r
}

// Run runs the test until its time is up, ctx is done or no viewer is left. All viewers have disconnected when it
// returns.
func (l *Load) Run(ctx context.Context, bar *progressbar.ProgressBar) *Report {
	l.start = time.Now()
	over := make(chan struct{})
	// The viewers get a context that outlives ctx, so that they are still playing when the report is made.
	views, leave := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(over)
		l.runClients(views)
	}()
	defer func() { leave(); <-over }()
	l.wait(ctx, over, bar)
	bar.Clear() //nolint:errcheck // the bar is cosmetic
	return l.report()
}

// runClients starts the viewers at the arrival interval, and waits for all of them.
func (l *Load) runClients(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range l.clients {
		if !proxy.Sleep(ctx, time.Until(l.start.Add(time.Duration(i)*l.arrivalInterval))) {
			return
		}
		wg.Go(func() { l.watch(ctx, i) })
	}
}

func (l *Load) watch(ctx context.Context, i int) {
	err := l.clients[i].watch(ctx)
	if ctx.Err() != nil {
		return // played to the end
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended[i] = err
}

func (l *Load) wait(ctx context.Context, over <-chan struct{}, bar *progressbar.ProgressBar) {
	tick, half, end := time.Tick(progressInterval), time.After(l.Length/2), time.After(l.Length)
	for {
		select {
		case <-ctx.Done():
			return
		case <-over:
			return
		case <-end:
			return
		case <-half:
			l.markHalfTime()
		case <-tick:
			l.show(bar)
		}
	}
}

// markHalfTime records each RTSP viewer's byte count halfway through the test, so that bit rates cover only the second
// half. HTTP rates cover the whole test, because players fetch whole segments ahead of time.
func (l *Load) markHalfTime() {
	if !l.isRTP() {
		return
	}
	for i, s := range l.clients {
		_, l.bytesAtHalf[i] = s.progress()
	}
	l.halfTime = time.Now()
}

// show updates the progress bar. It keeps the bar short of full, because a full bar stops updating.
func (l *Load) show(bar *progressbar.ProgressBar) {
	var opened int
	var bytes uint64
	for _, s := range l.clients {
		ok, n := s.progress()
		bytes += n
		if ok {
			opened++
		}
	}
	l.mu.Lock()
	ended := len(l.ended)
	l.mu.Unlock()
	took := time.Since(l.start)
	bar.Describe(fmt.Sprintf("%d of %d viewers opened, %d ended, %.1f Mbit/s", opened, l.viewers, ended,
		megabits(bytes, took)))
	bar.Set64(min(took.Milliseconds(), l.Length.Milliseconds()-1)) //nolint:errcheck // the bar is cosmetic
}

// NewBar returns a progress bar for a test of the given length. It is invisible if stderr is nil.
func NewBar(stderr io.Writer, length time.Duration) *progressbar.ProgressBar {
	return progressbar.NewOptions64(max(length.Milliseconds(), 1), progressbar.OptionSetWriter(stderr),
		progressbar.OptionSetVisibility(stderr != nil), progressbar.OptionThrottle(progressInterval/2),
		progressbar.OptionSetWidth(30))
}

func megabits(bytes uint64, in time.Duration) float64 {
	if in <= 0 {
		return 0
	}
	return float64(bytes) * 8 / 1e6 / in.Seconds()
}
