package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// quiet is for how long a peer may say nothing to somebody who waits before it is greeted,
	// and greeting how long its answer may take. Together they are how long a peer that hangs is waited
	// for. Too little leaves edges that are only busy.
	probeDelay       = 400 * time.Millisecond
	peerProbeTimeout = 500 * time.Millisecond
	// fresh is how long an answer is as good as new: many may wait for what a peer has not.
	probeResultTTL = 100 * time.Millisecond
)

var errHung = errors.New("hangs: it takes connections and says nothing")

// A pulse watches a peer while somebody waits for its next byte. A peer may be silent for good
// reasons, such as an origin that is slow. One that does not answer a greeting either hangs: its
// process has stopped, or its machine has gone without a word.
type hangDetector struct {
	u      *Upstream
	n      *Node
	onHang func() // called once at most in each wait

	mu         sync.Mutex
	timer      *time.Timer
	waiting    bool
	generation int // so many there were
}

func (u *Upstream) newHangDetector(n *Node, hung func()) *hangDetector {
	return &hangDetector{u: u, n: n, onHang: hung}
}

// begin and end enclose each wait.
func (p *hangDetector) begin() {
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

func (p *hangDetector) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = false
	p.timer.Stop()
}

// doubt is called when the peer has been silent for a while.
func (p *hangDetector) onSilence() {
	p.mu.Lock()
	wait, waits := p.generation, p.waiting
	p.mu.Unlock()
	if !waits {
		return
	}
	alive := p.u.probe(p.n) != 0
	p.mu.Lock()
	if !p.waiting || p.generation != wait { // it has said something meanwhile
		p.mu.Unlock()
		return
	}
	if alive {
		p.timer.Reset(probeDelay)
	}
	p.mu.Unlock()
	if !alive {
		p.onHang()
	}
}

// A greeted is what a peer has answered, and when.
type probeResult struct {
	code int
	at   time.Time
}

// greet returns what a peer's front answers to OPTIONS by itself, 0 if nothing comes in time. Many
// who ask at once share one answer.
func (u *Upstream) probe(n *Node) (code int) {
	v, _, _ := u.probes.Do(n.ID.String(), func() (any, error) {
		if last, ok := u.lastProbes.Load(n.ID); ok && time.Since(last.(probeResult).at) < probeResultTTL {
			return last.(probeResult).code, nil
		}
		code := u.sendProbe(n)
		if code != 0 {
			u.lastProbes.Store(n.ID, probeResult{code, time.Now()})
		}
		return code, nil
	})
	return v.(int)
}

// options asks a peer on a connection of its own.
func (u *Upstream) sendProbe(n *Node) (code int) {
	protocol := "HTTP/1.1"
	addr, ok := n.Addr("http")
	if !ok {
		protocol = "RTSP/1.0"
		addr, _ = n.Addr("rtsp")
	}
	ctx, cancel := context.WithTimeout(context.Background(), u.probeTimeout)
	defer cancel()
	c, err := u.http.DialContext(ctx, "tcp", addr)
	if err != nil {
		return 0
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	return requestOptions(c, addr, protocol)
}

// optionsOf asks for OPTIONS on a connection, and returns the status.
func requestOptions(c net.Conn, host, protocol string) (code int) {
	if _, err := fmt.Fprintf(c, "OPTIONS * %s\r\nHost: %s\r\nCSeq: 1\r\nConnection: close\r\n\r\n", protocol, host); err != nil {
		return 0
	}
	line, _ := bufio.NewReader(io.LimitReader(c, 1<<10)).ReadString('\n')
	_, rest, _ := strings.Cut(line, " ")
	_, _ = fmt.Sscan(rest, &code) // 0 if there is none
	return code
}

// recall greets the peers that are passed over once a second until ctx is done: one that was
// started again gets its part of the work at once, and for one that still hangs no viewer waits.
func (u *Upstream) probeLoop(ctx context.Context) {
	tick := time.NewTicker(u.c.tuning.tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			u.probeExcluded()
			u.prune(time.Now())
		}
	}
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

// judge goes by what a peer that is passed over says: only 200 is that it takes viewers.
func (u *Upstream) updateExclusion(n *Node, code int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if code == http.StatusOK {
		delete(u.excluded, n.ID)
	} else {
		u.excluded[n.ID] = time.Now().Add(exclusionTTL)
	}
}

// prune drops expired entries, which would otherwise pile up as peers come and go.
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
