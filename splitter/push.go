package splitter

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/flow"
	"weir/splitter/mpegts"
	"weir/splitter/multicast"
)

// A push sends a feed where nobody asks for it, and keeps it pulled for that. It goes on with the next feed when one
// has ended.
type push struct {
	multicast.Push
	s   *Splitter
	log *zap.Logger

	sent atomic.Uint64 // bytes

	mu    sync.Mutex
	state string // "waits", "sends"
	text  string // the description for players; "" while there is none
	said  string // the last error
}

// newPushes reads the option; without any, nothing is ever sent.
func newPushes(s *Splitter) (all []*push, err error) {
	ps, err := multicast.ParsePushes(s.opt.Push)
	for _, p := range ps {
		all = append(all, &push{Push: p, s: s, log: s.log.With(zap.String("path", p.Path), zap.Stringer("to", &p)), state: "waits"})
	}
	return all, err
}

// run sends until ctx is done.
func (p *push) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.Broadcast {
		wg.Go(func() { p.warn(ctx) })
	}
	x := &Claim{Key: ClaimKey(p.Path + " " + p.String()), Path: p.Path}
	if p.s.env.Peers != proxy.Alone {
		proxy.Sleep(ctx, turnsTTL) // until the others are known: all have the stream from its owner then, with the same numbers
	}
	wg.Go(func() { p.s.attend(ctx, p.Path) })
	p.s.turns.Enter(x)
	defer p.s.turns.Leave(x)
	pacer := &multicast.Pacer{RTP: p.RTP, Rate: p.Rate}
	for ; ctx.Err() == nil; proxy.Sleep(ctx, time.Second) {
		turn, done := p.s.turns.Await(ctx, x)
		if err := p.once(turn, pacer); err != nil && turn.Err() == nil {
			p.complain(err)
		}
		done()
		p.is("waits", "")
	}
}

// loudFor is how long is measured how loud a broadcast is.
const loudFor = 10 * time.Second

// warn says how loud a broadcast is, once it has begun.
func (p *push) warn(ctx context.Context) {
	before := uint64(0)
	for proxy.Sleep(ctx, loudFor) {
		now := p.sent.Load()
		if before > 0 {
			p.log.Warn("every machine in the segment gets this stream, wanted or not; on Wi-Fi it takes the air from all",
				zap.Stringer("rate", proxy.BitRate(float64(8*(now-before))/loudFor.Seconds())))
			return
		}
		before = now
	}
}

// complain logs what is new.
func (p *push) complain(err error) {
	p.mu.Lock()
	repeated := p.said == err.Error()
	p.said = err.Error()
	p.mu.Unlock()
	if !repeated {
		p.log.Warn("stream is not sent, or not all of it", zap.Error(err))
	}
}

// begins logs that it is sent.
func (p *push) begins(from netip.Addr) {
	p.mu.Lock()
	p.said = ""
	p.mu.Unlock()
	p.log.Info("stream is sent", zap.Stringer("from", from), zap.Int("ttl", p.Way.TTL))
}

func (p *push) is(state, text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state, p.text = state, text
}

// once sends a feed until it ends.
func (p *push) once(ctx context.Context, pacer *multicast.Pacer) (err error) {
	defer proxy.Recover(p.log, proxy.ScopePackager, func(cause error) { err = cause })
	f, err := p.s.find(ctx, name{path: p.Path}, false)
	if err != nil {
		return err
	}
	out, err := p.Way.Open(p.To.Addr())
	if err != nil {
		return err
	}
	defer out.Close()
	out.Loop() // this machine is in no group by itself: it costs nothing
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.is("sends", p.Describe(out.Source, f.sdp))
	p.begins(out.Source)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { f.waitEnded(ctx); cancel() })
	wg.Go(func() { p.announce(ctx, out.Source) })
	if p.Plain {
		p.sendPlain(ctx, f, out)
		return nil
	}
	return p.sendStream(ctx, f, out, pacer)
}

// sendPlain sends the packets of a feed as they are.
func (p *push) sendPlain(ctx context.Context, f *feed, out *multicast.Sender) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	o := NewRTPSender(f, out, p.To)
	o.aborted = abort
	o.sent = func(n int) { p.sent.Add(uint64(n)) }
	at := f.flow.FindStart(flow.StartBurst, time.Now())
	o.Start(at)
	defer o.Stop()
	o.SendReports(at.Reports())
	o.Pace()
	<-ctx.Done()
	proxy.Sleep(context.WithoutCancel(ctx), ByeLeadTime) // for the goodbyes of a feed that has ended
}

var errRate = errors.New("pictures are left out: the stream needs more than its constant rate, or the machine is too slow")

// sendStream sends a feed as a transport stream.
func (p *push) sendStream(ctx context.Context, f *feed, out *multicast.Sender, pacer *multicast.Pacer) error {
	made, err := f.transport.Acquire()
	if err != nil {
		return err
	}
	defer f.transport.Release(made)
	pacer.Write = func(b []byte) {
		if _, err := out.RTP.WriteToUDPAddrPort(b, p.To); err != nil {
			if !errors.Is(err, net.ErrClosed) {
				p.s.losses.Dropped.Add(1)
				p.complain(err)
			}
			return
		}
		p.sent.Add(uint64(len(b)))
		f.stream.sent.Add(uint64(len(b)))
	}
	pacer.Skip = func(b *mpegts.Burst) *mpegts.Burst {
		to := made.Skip(b)
		if to != b {
			p.s.met.jumps.Inc()
			p.complain(errRate)
		}
		return to
	}
	if first := made.Start(ctx); first != nil {
		pacer.Run(ctx, first)
	}
	return nil
}

// waitEnded returns when the feed has ended, or ctx is done.
func (f *feed) waitEnded(ctx context.Context) {
	for {
		f.mu.Lock()
		state, news := f.source.state, f.source.news
		f.mu.Unlock()
		if state == "ended" || !wait(ctx, news) {
			return
		}
	}
}

// announceEvery is how often a push is announced. RFC 2974 has announcements of a whole network share 4 kbit/s, which
// makes players wait for minutes.
const announceEvery = 10 * time.Second

// announce tells players of a push where they look for such, and takes that back in the end.
func (p *push) announce(ctx context.Context, source netip.Addr) {
	to := p.SAPAddr()
	if !to.IsValid() {
		return
	}
	out, err := p.Way.Open(to.Addr())
	if err != nil {
		p.complain(err)
		return
	}
	defer out.Close()
	out.Loop()
	p.mu.Lock()
	text := p.text
	p.mu.Unlock()
	for ctx.Err() == nil {
		out.RTP.WriteToUDPAddrPort(multicast.SAPPacket(source, text, false), to) //nolint:errcheck // the next one may come through
		proxy.Sleep(ctx, announceEvery)
	}
	out.RTP.WriteToUDPAddrPort(multicast.SAPPacket(source, text, true), to) //nolint:errcheck // players forget it by themselves
}

// describe answers with the description of a push, at /sdp/ and its path, and reports whether there is one.
func (s *Splitter) describe(w http.ResponseWriter, r *http.Request) bool {
	path := proxy.ViewerFrom(r.Context()).Route.Stream
	var found *push
	for _, p := range s.pushes {
		if path == p.Path && (found == nil || p.Plain) { // others are found without
			found = p
		}
	}
	if found == nil {
		return false
	}
	found.mu.Lock()
	text := found.text
	found.mu.Unlock()
	if text == "" {
		s.refuseHTTP(w, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second})
		return true
	}
	w.Header().Set("Content-Type", "application/sdp")
	w.Header().Set("Cache-Control", "no-store")
	io.WriteString(w, text) //nolint:errcheck // whoever has gone has gone
	return true
}

// PushStatus is a push in Status.
type PushStatus struct {
	Path      string `json:"path"`
	To        string `json:"to"`    // as players name it
	State     string `json:"state"` // waits, sends
	SentBytes uint64 `json:"sent_bytes"`
	Receivers *int   `json:"receivers"` // null: nobody tells who they are
}

func (p *push) status() PushStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	return PushStatus{Path: p.Path, To: p.String(), State: p.state, SentBytes: p.sent.Load()}
}
