package progressive

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/internal/remux"
	"weir/splitter/mp4"
)

// A watcher is a client of a continuous response.
type watcher struct {
	viewer *proxy.Viewer
	ticket proxy.Ticket
	meter  *live.Meter
	crowd  *flow.ReceiverGroup
	out    outlet // set before the first write
}

// Status implements live.Viewer.
func (w *watcher) Status() live.ViewerStatus {
	return w.meter.Status("http", w.viewer.Addr.String(), w.viewer.UserAgent)
}

// serveFile admits a viewer of an endless file, and has play write it from its first piece on, until the viewer goes or the
// feed ends.
func serveFile[P interface {
	remux.Packager
	Start(context.Context) *F
}, F any](s *server, w http.ResponseWriter, r *http.Request, f *live.Feed, file *remux.Stream[P], play func(x *watcher, made P, first *F) error) {
	ticket := s.Router.Admit(w, r)
	if ticket == nil {
		return
	}
	defer ticket.Close()
	made, err := file.Acquire()
	if err != nil {
		ticket.Failed()
		http.Error(w, "The stream has "+err.Error(), http.StatusUnsupportedMediaType)
		return
	}
	defer file.Release(made)
	x := &watcher{viewer: proxy.ViewerFrom(r.Context()), ticket: ticket, meter: f.Counters.NewMeter(ticket), crowd: file.Viewers}
	first, err := enter(r.Context(), x, f, made.Start)
	if err != nil {
		ticket.Failed()
		s.Router.Refuse(w, err)
		return
	}
	defer f.Unsubscribe(x)
	err = play(x, made, first)
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		s.Feeds.Metrics.Slow.Inc()
	}
	s.Log.Debug("viewer left", zap.String("path", f.Key.Path), zap.Uint64("bytes", x.meter.Bytes()), zap.Uint64("jumps", x.meter.Jumps()),
		zap.Duration("duration", time.Since(x.meter.Since)), zap.Error(err))
}

// enter makes a watcher one of the feed's viewers, and waits for what comes first. Without an error it has to leave.
func enter[F any](ctx context.Context, x *watcher, f *live.Feed, start func(context.Context) *F) (first *F, err error) {
	if err := x.ticket.Declare(proxy.BitRate(f.SDP.BitRate())); err != nil {
		return nil, err
	}
	if err := f.Subscribe(x); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, live.KeyframeTimeout)
	defer cancel()
	if first = start(ctx); first == nil {
		f.Unsubscribe(x)
		return nil, &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: time.Second}
	}
	return first, nil
}

// show writes fragments.
func (w *watcher) show(ctx context.Context, made *mp4.Packager, first *mp4.Fragment) error {
	head := (*mp4.InitSegment)(nil)
	return follow(ctx, w, made, first, func(f *mp4.Fragment) error {
		another := f.Head != head
		head = f.Head
		return w.give(ctx, f, another)
	})
}

// A skipper says where somebody goes on who has fallen behind: it is the packager of an endless file.
type skipper[P any] interface{ Skip(P) P }

// A piece is one of an endless file.
type piece[P any] interface {
	comparable
	Next(context.Context) P
	After() P
	Over() bool
}

// follow gives a viewer one piece after another until the feed ends, the viewer goes, or takes nothing for the lag. One who
// falls behind jumps to where a player can begin. One who has all that there is rides in the crowd. Over a WebSocket nobody does: it
// writes by itself.
func follow[P piece[P]](ctx context.Context, x *watcher, made skipper[P], p P, give func(P) error) error {
	out, _ := x.out.(*reply)
	for none := *new(P); p != none; p = p.Next(ctx) {
		if to := made.Skip(p); to != p {
			p = to
			x.meter.Jumped()
		}
		err := give(p)
		if err == nil && out != nil && out.direct != nil && p.After() == none {
			p, err = ride(ctx, x.crowd, out, p, give)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// give writes a fragment, behind its head if that is new to the viewer.
func (w *watcher) give(ctx context.Context, f *mp4.Fragment, declare bool) error {
	pieces := [][]byte{f.Bytes}
	if declare {
		if err := w.out.declare(ctx, f.Head); err != nil {
			return err
		}
		pieces = [][]byte{f.Head.Bytes, f.Bytes}
	}
	for _, b := range pieces {
		if err := w.write(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// write gives the viewer some bytes, and counts what they have got.
func (w *watcher) write(ctx context.Context, b []byte) error {
	if err := w.out.write(ctx, b); err != nil {
		return err
	}
	w.meter.Sent(len(b))
	return nil
}
