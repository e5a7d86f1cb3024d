package searchtest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
	"time"

	"weir/proxy"
)

// This file models an origin that makes a file on demand, for TestEdgeDoesNoHarm.

const clipSize = 100_000

// A busyAnswer is what a further request gets while the file is being made.
type busyAnswer string

const (
	busyWaits      busyAnswer = "the file when it is done"
	busyUnfinished busyAnswer = "what exists of the file"
	busyAccepted   busyAnswer = "202"
	busyRefuses    busyAnswer = "503"
)

// An onDemand compares two runs of viewers who request a clip that the first request has the origin make. The origin
// answers that request when it is done, and goes on if its client leaves.
type onDemand struct {
	t *testing.T
	onDemandPlan
}

type onDemandPlan struct {
	Mode          mode
	Takes         time.Duration
	Busy          busyAnswer
	HasValidators bool
	Viewers       []clipViewer // the first joins at once, and the last when the clip is done
}

type clipViewer struct {
	Joins     time.Duration
	IsPatient bool // otherwise it retries after playerTimeout
}

func drawOnDemand(t *testing.T, seed uint64) *onDemand {
	r := rand.New(rand.NewPCG(seed, 0xde))
	p := onDemandPlan{
		Mode: pick(r, filled, filled, filled, proxied), Takes: pick(r, 3*time.Second, 14*time.Second, 25*time.Second),
		Busy:          pick(r, busyWaits, busyUnfinished, busyUnfinished, busyAccepted, busyRefuses),
		HasValidators: r.IntN(2) == 0, Viewers: []clipViewer{{0, r.IntN(2) == 0}},
	}
	for range r.IntN(5) {
		// It never asks at the moment when the clip is done, which the edge's round trip shifts.
		joins := time.Second/2 + time.Duration(r.Int64N(int64(p.Takes))).Truncate(time.Second)
		p.Viewers = append(p.Viewers, clipViewer{joins, r.IntN(2) == 0})
	}
	p.Viewers = append(p.Viewers, clipViewer{Joins: p.Takes + 2*time.Second})
	return &onDemand{t, p}
}

func (x *onDemand) run() {
	alone := &clipMaker{onDemandPlan: x.onDemandPlan}
	direct := x.runAudience(func(w http.ResponseWriter, req *http.Request, _ int) { alone.serve(w, req) })
	behind, origins := &clipMaker{onDemandPlan: x.onDemandPlan}, newServers(1)
	origins[0].handler = behind.serve
	e := newEdge(x.t, origins, nil)
	e.start()
	all := x.runAudience(func(w http.ResponseWriter, req *http.Request, viewer int) {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, 51, 100, byte(viewer + 1)}), 1)
		v := &proxy.Viewer{Addr: addr, Protocol: "http", Method: req.Method, Path: req.URL.Path}
		e.handlers[x.Mode].ServeHTTP(w, req.WithContext(proxy.WithViewer(req.Context(), v)))
	})
	hasRetried := false
	for i, got := range all {
		hasRetried = hasRetried || got.tries > 1
		if isWorse := !got.isWhole || got.end > direct[i].end+extraWait; direct[i].isWhole && isWorse {
			x.t.Fatalf("viewer %d gets %+v, and directly %+v\n%+v", i, got, direct[i], x.onDemandPlan)
		}
	}
	allowed := 1
	if hasRetried {
		allowed++
	}
	if hasRetried && x.Busy == busyUnfinished { // a check with another size costs a fill and an own request
		allowed += 2 * (len(x.Viewers) - 1)
	}
	if x.Mode == filled && behind.early > allowed {
		x.t.Fatalf("the busy origin gets %d requests, want at most %d\n%+v", behind.early, allowed, x.onDemandPlan)
	}
}

// A clipResult is what a viewer's last try has got.
type clipResult struct {
	isWhole      bool
	status, size int
	tries        int
	end          time.Duration
}

func (x *onDemand) runAudience(serve serveFunc) []clipResult {
	all, began := make([]clipResult, len(x.Viewers)), time.Now()
	var viewers sync.WaitGroup
	for i, v := range x.Viewers {
		viewers.Go(func() {
			proxy.Sleep(x.t.Context(), v.Joins)
			got := &all[i]
			for got.status == 0 && got.tries < playerTries {
				got.tries++
				got.status, got.size = v.try(serve, i)
			}
			got.isWhole, got.end = got.status == http.StatusOK && got.size == clipSize, time.Since(began)
		})
	}
	viewers.Wait()
	return all
}

// try returns the status 0 after a timeout.
func (v clipViewer) try(serve serveFunc, viewer int) (status, size int) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w := &playerWriter{ResponseRecorder: httptest.NewRecorder(), timeout: time.AfterFunc(playerTimeout, cancel)}
	defer w.timeout.Stop()
	if v.IsPatient {
		w.timeout.Stop()
	}
	w.serve(serve, httptest.NewRequestWithContext(ctx, http.MethodGet, "/clips/a.mp4", nil), viewer)
	if ctx.Err() != nil {
		return 0, 0
	}
	return w.Code, w.Body.Len()
}

// A clipMaker is the origin during one run.
type clipMaker struct {
	onDemandPlan

	mu    sync.Mutex
	began time.Time
	early int // requests before the clip is done, without the checks of viewers
}

// note records a request, and returns how long the clip still takes.
func (m *clipMaker) note(req *http.Request) (left time.Duration, isFirst bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isFirst = m.began.IsZero()
	if isFirst {
		m.began = time.Now()
	}
	left = max(0, m.Takes-time.Since(m.began))
	isCheck := req.Header.Get("Range") == "bytes=0-0"
	if left > 0 && !isCheck {
		m.early++
	}
	return left, isFirst
}

func (m *clipMaker) serve(w http.ResponseWriter, req *http.Request) {
	left, isFirst := m.note(req)
	size := clipSize
	switch {
	case left == 0, isFirst, m.Busy == busyWaits:
		if !proxy.Sleep(req.Context(), left) {
			return
		}
	case m.Busy == busyUnfinished:
		size -= 1 + int(clipSize*left/m.Takes)
	case m.Busy == busyAccepted:
		w.WriteHeader(http.StatusAccepted)
		return
	default:
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if m.HasValidators {
		w.Header().Set("Etag", fmt.Sprintf(`"%d"`, size))
	}
	w.Header().Set("Cache-Control", "max-age=3600")
	w.Header().Set("Content-Type", "video/mp4")
	http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(make([]byte, size)))
}
