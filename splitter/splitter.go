// Package splitter is the rung for live RTSP: it pulls each stream once, however
// many watch it, and splits it to all of them.
//
//	origin ──RTSP──► feed ──► flow (one per path) ──► reader of each viewer ──► one write per burst and viewer
//
// Package rtsp signals, this one moves the bytes. A feed (feed.go, reopen.go) keeps the source
// alive through a pull (pull*.go), which writes into the feed's flow (package flow). Workers
// write each burst to their share of the viewers, without waiting: over TCP through the
// viewer's conn (conn*.go), over UDP in batches (udp.go).
// signalling.go tells package rtsp what viewers may have. Browsers get the same feeds over HTTP, as pages, an endless
// MP4 (web.go, output.go, watcher.go), and HLS and DASH (hls_*.go), and pictures of them (snapshot.go). Radios get their
// sound (radio.go), televisions a transport stream (transport.go). A feed that comes as one is taken apart for all others (apart.go).
//
// It is not for stored streams (left to the next rung) nor for publishing to.
// Limits: 32 tracks; packets of 65535 bytes over TCP and 1472 over UDP; all feeds
// together keep no more of the past than -splitter.past.
//
// Locks: hlsOutput.mu and output.mu before apart.mu before feed.mu; hlsOutput.mu before hlsPlayers.mu; Splitter.mu before
// feed.mu before session.mu; udpTarget.mu before conn.mu before session.mu; cast.mu before casting.mu and turns.mu; all of them, output.mu and streams.mu before those of package flow. None is held
// over a call that waits. conn.mu and udpTarget.mu are held over writes that do not
// wait, and over the counting of what they wrote (Ticket.Sent, RTSPConn.Sent): a
// viewer's bytes leave in order because of them.
package splitter

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/proxy/udp"
	"weir/splitter/flow"
	"weir/splitter/still"
)

// A Splitter is a proxy.Mode.
type Splitter struct {
	opt     Options
	ignore  proxy.QueryFilter // in queries
	env     proxy.Env
	log     *zap.Logger
	met     *metrics
	udp     *Sockets // nil: off
	losses  Losses
	casting casting
	pushes  []*push
	turns   *Elector
	pool    *flow.Pool
	batches sync.Pool // of *batch, for start bursts
	scratch sync.Pool // of *[]byte with room for a burst and a usual packet
	rtsp    *rtsp.Server
	closed  chan struct{} // by the end of Run: feeds are begun no more
	start   chan *feed    // to Run, whose context feeds live in
	herd    *herd

	allowances *allowances
	logins     *loginBackoff

	mu    sync.Mutex
	feeds map[name]*feed // none that has ended

	memory    memory
	nextFiles nextFiles
	edgeTime  time.Duration // edgePatience
	joinTime  time.Duration // grace
	titles    titled
	films     films
	decoder   *still.Decoder
}

var (
	_ proxy.Mode   = (*Splitter)(nil)
	_ proxy.Pinger = (*Splitter)(nil)
)

// New makes a splitter and binds its UDP ports.
func New(o Options, env proxy.Env) (*Splitter, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	s := &Splitter{opt: o, ignore: proxy.ParseQueryFilter(o.Ignore, ""), env: env, log: env.Log.Named("splitter"), closed: make(chan struct{}), start: make(chan *feed),
		herd: newHerd(), logins: newLoginBackoff(), memory: newMemory(), nextFiles: newNextFiles(), edgeTime: edgePatience, joinTime: grace,
		pool: flow.NewPool(runtime.GOMAXPROCS(0), int64(o.Past)), feeds: map[name]*feed{}}
	s.pool.SetLogger(s.log)
	s.titles, _ = proxy.As[titled](env.Upstream)
	s.allowances = newAllowances()
	s.decoder = still.New(o.Decoder)
	s.batches.New = func() any { return NewBatch(s.udp) }
	s.scratch.New = func() any { b := make([]byte, 0, maxMapped+udp.MaxPayload); return &b }
	if o.UDP != "" {
		var err error
		if s.udp, err = ListenUDP(env.Estate, o.UDP); err != nil {
			return nil, err
		}
		s.udp.Losses = &s.losses
	}
	if err := s.casting.begin(o); err != nil {
		return nil, err
	}
	s.turns = NewElector(env.Peers)
	var err error
	if s.pushes, err = newPushes(s); err != nil {
		return nil, err
	}
	s.casting.reserve(s.pushes)
	s.met = newMetrics(env.Metrics, s)
	s.rtsp = newServer(s)
	return s, nil
}

// Run implements proxy.Part. Viewers who are left when ctx is done are told goodbye
// first, which takes a second at most.
func (s *Splitter) Run(asked context.Context) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(asked))
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { s.pool.Run(ctx, s.newBatch) })
	wg.Go(func() { s.endStuck(ctx) })
	wg.Go(func() { s.attendAlways(ctx) })
	if s.titles != nil {
		wg.Go(func() { s.titles.Run(ctx) })
	}
	if s.casting.on || len(s.pushes) > 0 {
		wg.Go(func() { s.turns.Run(ctx) })
	}
	for _, p := range s.pushes {
		wg.Go(func() { p.run(asked) })
	}
	serving, stop := context.WithCancel(ctx)
	var signalling sync.WaitGroup
	signalling.Go(func() { s.rtsp.Run(serving) })
	s.runFeeds(ctx, asked, &wg)
	close(s.closed)
	stop()
	signalling.Wait()
	s.udp.close()
	cancel()
	wg.Wait()
	return nil
}

// runFeeds starts feeds as they are asked for. It returns after the goodbyes when asked is done.
func (s *Splitter) runFeeds(ctx, asked context.Context, wg *sync.WaitGroup) {
	for {
		select {
		case f := <-s.start:
			wg.Go(func() { s.runFeed(ctx, f) })
		case <-asked.Done():
			letGo(s.views())
			return
		}
	}
}

// Ready implements proxy.Part: a splitter is ready without an origin, since it
// pulls on demand.
func (s *Splitter) Ready() error {
	for _, f := range s.list() {
		if f.is("away") {
			return proxy.Degraded("source of " + f.path + " is away")
		}
	}
	return nil
}

// Ping implements proxy.Pinger. It takes the locks that a new stream or viewer needs.
func (s *Splitter) Ping() {
	s.met.streams.sent()
	s.viewers()
}

func (s *Splitter) list() []*feed {
	s.mu.Lock()
	defer s.mu.Unlock()
	fs := make([]*feed, 0, len(s.feeds))
	for _, f := range s.feeds {
		fs = append(fs, f)
	}
	return fs
}

// views are all viewers' sessions.
func (s *Splitter) views() (all []*session) {
	for _, f := range s.list() {
		f.mu.Lock()
		all = slices.AppendSeq(all, maps.Keys(f.sessions))
		f.mu.Unlock()
	}
	return all
}
