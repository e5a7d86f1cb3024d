package cluster

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptrace"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"weir/proxy"
)

const (
	// A peer that sends nothing for probeDelay during a read is probed, and must respond within peerProbeTimeout. Their
	// sum is the time to detect a hung peer. Shorter times would exclude peers that are only busy.
	probeDelay       = 400 * time.Millisecond
	peerProbeTimeout = 600 * time.Millisecond
	// probeRoundTrips is the timeout for a distant peer. A probe takes three round trips on a new connection.
	probeRoundTrips = 4
	// probeStep is the length of the sleeps that make up the timeout; see awaitProbe.
	probeStep = 50 * time.Millisecond
	// probeResultTTL is how long a probe's result is reused, because many requests may wait for the same peer.
	probeResultTTL = 100 * time.Millisecond
	// standInTimeout is how long after an exclusion this edge may still be deciding whether it keeps the peer's streams.
	standInTimeout = 8 * time.Second
)

var errHung = errors.New("not responding: it accepts connections but sends nothing")

// A peerHangDetector watches a peer while a read waits for it. Silence alone is no failure, because the peer's origin
// may be slow. A peer that also fails a probe is hung: its process is stopped, or its host is gone.
type peerHangDetector struct {
	u      *Upstream
	n      *Node
	onHang func() // aborts the wait
	// isCutOff reports whether the peer waits for origins that it cannot reach. It may be nil.
	isCutOff func() bool

	mu         sync.Mutex
	timer      *time.Timer
	waiting    bool
	generation int // counts the waits
}

// begin starts the hang detection timer before a blocking read from another edge. Call end when the read returns.
func (p *peerHangDetector) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = true
	p.generation++
	if p.timer == nil {
		p.timer = time.AfterFunc(probeDelay, p.onSilence)
	} else {
		p.timer.Reset(probeDelay)
	}
}

func (p *peerHangDetector) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = false
	p.timer.Stop()
}

// onSilence probes the peer after probeDelay without data, and calls onHang if there is no response.
func (p *peerHangDetector) onSilence() {
	p.mu.Lock()
	wait, waits := p.generation, p.waiting
	p.mu.Unlock()
	if !waits {
		return
	}
	alive := p.u.probe(p.n) != probeFailed
	isCutOff := p.isCutOff != nil && p.isCutOff()
	p.mu.Lock()
	if !p.waiting || p.generation != wait { // data has arrived meanwhile
		p.mu.Unlock()
		return
	}
	mayAnswer := alive && !isCutOff
	if mayAnswer {
		p.timer.Reset(probeDelay)
	}
	p.mu.Unlock()
	if !alive {
		p.u.exclude(p.n, errHung)
	}
	if !mayAnswer {
		p.onHang()
	}
}

// confirmFailure probes a peer after a request has failed with err, and reports whether the peer is excluded.
func (u *Upstream) confirmFailure(n *Node, err error) bool {
	if err == nil || errors.Is(err, context.Canceled) {
		return false
	}
	if u.isExcluded(n.ID, time.Now()) {
		return true
	}
	if last, ok := u.lastProbes.Load(n.ID); ok { // it predates the failure
		time.Sleep(probeResultTTL - time.Since(last.(probeResult).at))
	}
	if u.probe(n) != probeFailed {
		return false
	}
	u.exclude(n, err)
	return true
}

// These results of a probe take the place of a status code.
const (
	probeFailed       = 0
	probeInconclusive = -1 // this process is short of CPU or file descriptors
)

// A probeResult is the status code of a peer's last successful probe, and its time.
type probeResult struct {
	code int
	at   time.Time
}

// probe returns the status of a peer's response to OPTIONS. Concurrent callers share one request.
func (u *Upstream) probe(n *Node) (code int) {
	v, _, _ := u.probes.Do(n.ID.String(), func() (any, error) {
		if last, ok := u.lastProbes.Load(n.ID); ok && time.Since(last.(probeResult).at) < probeResultTTL {
			return last.(probeResult).code, nil
		}
		code := u.awaitProbe(n)
		if code != probeFailed {
			u.lastProbes.Store(n.ID, probeResult{code, time.Now()})
		}
		return code, nil
	})
	return v.(int)
}

// awaitProbe sends a probe, and waits for the result. The timeout is a series of sleeps, which show whether this
// process runs on time. If it does not, the response of a healthy peer may be lying unread.
func (u *Upstream) awaitProbe(n *Node) (code int) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	result, connected := make(chan int, 1), make(chan struct{}, 1)
	go func() {
		code, err := u.sendProbe(ctx, n, connected)
		if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
			code = probeInconclusive
		}
		if !os.IsTimeout(err) { // the dialer's timer also fires after a stall of this process
			result <- code
		}
	}()
	// A request may have been waiting for a good reason, so the peer's silence counts from its last media.
	timeout := u.probeTimeout + probeDelay - n.contact.silence()
	began, slept := time.Now(), time.Duration(0)
	for slept < max(timeout, probeRoundTrips*n.contact.roundTrip()) {
		select {
		case code := <-result:
			return code
		case <-connected: // a completed handshake is a sign of life
			began, slept = time.Now(), 0
		case <-u.after(probeStep):
			slept += probeStep
		}
	}
	if time.Since(began) > slept*3/2 {
		return probeInconclusive
	}
	return probeFailed
}

// sendProbe sends OPTIONS to a peer. It signals connected once it has a TLS connection.
// It reuses connections, because a peer is probed during every blocking playlist reload.
func (u *Upstream) sendProbe(ctx context.Context, n *Node, connected chan struct{}) (code int, err error) {
	var sent time.Time
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) {
		sent = time.Now()
		proxy.Notify(connected)
	}})
	target := baseURL(n)
	target.Opaque = "*"
	req := &http.Request{Method: http.MethodOptions, URL: target, Header: http.Header{}}
	res, err := u.http.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return probeFailed, err
	}
	n.contact.observeRoundTrip(sent)
	res.Body.Close() //nolint:errcheck // only the status matters
	return res.StatusCode, nil
}

// probeLoop probes the excluded peers every second until ctx is done. A restarted peer is thus used again at once, and
// no viewer's request has to wait for a peer that still hangs.
func (u *Upstream) probeLoop(ctx context.Context) {
	for proxy.Sleep(ctx, u.probeInterval()) {
		u.probeExcluded()
		u.prune(time.Now())
	}
}

// probeInterval leaves almost no gap between the probes of a new exclusion. A peer that resumes takes its streams for
// its own once it has read its gossip, so this edge must not claim them after that.
func (u *Upstream) probeInterval() time.Duration {
	if time.Since(u.excludedAt.Load()) < standInTimeout {
		return min(probeResultTTL, u.c.tuning.tickInterval)
	}
	return u.c.tuning.tickInterval
}

func (u *Upstream) probeExcluded() {
	u.mu.Lock()
	out := slices.Collect(maps.Keys(u.excluded))
	u.mu.Unlock()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, n := range u.c.currentView().edges {
		if !n.Self && slices.Contains(out, n.ID) {
			wg.Go(func() { u.updateExclusion(&n, u.probe(&n)) })
		}
	}
}

// updateExclusion ends a peer's exclusion if its probe returned 200, and otherwise extends it.
func (u *Upstream) updateExclusion(n *Node, code int) {
	if code == http.StatusOK { // if a new process has responded, the announcements of the old one must not count again
		u.directory.readRecords(time.Now())
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if code == http.StatusOK {
		delete(u.excluded, n.ID)
	} else {
		u.excluded[n.ID] = time.Now().Add(exclusionTTL)
	}
}

// prune drops expired probe results and peer exclusions, which would otherwise pile up as peers come and go.
func (u *Upstream) prune(now time.Time) {
	for id, last := range u.lastProbes.Range {
		if now.Sub(last.(probeResult).at) >= probeResultTTL {
			u.lastProbes.Delete(id)
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.excluded, func(_ ID, until time.Time) bool { return now.After(until) })
}
