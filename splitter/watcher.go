package splitter

import (
	"context"
	"errors"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/flow"
	"weir/splitter/mp4"
)

// A watcher is a viewer of an endless file of a feed.
type watcher struct {
	viewer       *proxy.Viewer
	ticket       proxy.Ticket
	stream       *stream
	crowd        *flow.ReceiverGroup
	met          *metrics
	out          outlet // set before anything is written
	since        time.Time
	bytes, jumps atomic.Uint64
}

func (w *watcher) status() ViewerStatus {
	return ViewerStatus{Address: w.viewer.Addr.String(), Transport: "http", State: "playing", SinceS: since(w.since),
		SentBytes: w.bytes.Load(), Jumps: w.jumps.Load(), UserAgent: w.viewer.UserAgent}
}

// firstPicture is how long a viewer over HTTP waits for a key frame: longer than any camera that is of use takes.
const firstPicture = 15 * time.Second

// serveFile admits a viewer of an endless file, and has play write it from its first piece on, until the viewer goes or the
// feed ends.
func serveFile[P interface {
	packager
	Start(context.Context) *F
}, F any](s *Splitter, w http.ResponseWriter, r *http.Request, f *feed, file *output[P], play func(x *watcher, made P, first *F) error) {
	ticket := s.admitHTTP(w, r)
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
	x := &watcher{viewer: proxy.ViewerFrom(r.Context()), ticket: ticket, stream: f.stream, crowd: file.crowd, met: s.met, since: time.Now()}
	first, err := enter(r.Context(), x, f, made.Start)
	if err != nil {
		ticket.Failed()
		s.refuseHTTP(w, err)
		return
	}
	defer f.leave(x)
	err = play(x, made, first)
	s.log.Debug("viewer left", zap.String("path", f.path), zap.Uint64("bytes", x.bytes.Load()), zap.Uint64("jumps", x.jumps.Load()),
		zap.Duration("duration", time.Since(x.since)), zap.Error(err))
}

// serveMP4 answers with the endless MP4 of a feed.
func (s *Splitter) serveMP4(w http.ResponseWriter, r *http.Request, f *feed) {
	serveFile(s, w, r, f, &f.mp4Output, func(x *watcher, made *mp4.Packager, first *mp4.Fragment) error {
		out, ctx, err := f.outletFor(w, r)
		x.out = out
		whole := false
		defer func() { out.end(whole) }()
		switch {
		case err != nil:
		case r.Method == http.MethodHead:
			err = out.declare(ctx, first.Head)
		default:
			err = x.show(ctx, made, first)
		}
		whole = err == nil
		return err
	})
}

// enter makes a watcher one of the feed's viewers, and waits for what comes first. Without an error it has to leave.
func enter[F any](ctx context.Context, x *watcher, f *feed, start func(context.Context) *F) (first *F, err error) {
	if err := x.ticket.Declare(proxy.BitRate(f.sdp.BitRate())); err != nil {
		return nil, err
	}
	if !f.join(x) {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
	}
	ctx, cancel := context.WithTimeout(ctx, firstPicture)
	defer cancel()
	if first = start(ctx); first == nil {
		f.leave(x)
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
			x.jumps.Add(1)
			x.met.jumps.Inc()
		}
		err := give(p)
		if err == nil && out != nil && out.direct != nil && p.After() == none {
			p, err = ride(ctx, x.crowd, out, p, give)
		}
		if err != nil {
			x.met.countSlow(err)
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
	w.bytes.Add(uint64(len(b)))
	w.ticket.Sent(len(b))
	w.stream.sent.Add(uint64(len(b)))
	return nil
}

// countSlow counts a viewer whose end has the reason that they took nothing for the lag.
func (m *metrics) countSlow(reason error) {
	if errors.Is(reason, os.ErrDeadlineExceeded) || errors.Is(reason, context.DeadlineExceeded) {
		m.slow.Inc()
	}
}

// admitHTTP is proxy.AdmitHTTP, and counts who is refused: then there is no ticket.
func (s *Splitter) admitHTTP(w http.ResponseWriter, r *http.Request) proxy.Ticket {
	ticket, refused := proxy.AdmitHTTP(s.env.Gate, w, r)
	if refused != nil {
		s.met.refused.WithLabelValues(string(refused.Reason)).Inc()
	}
	return ticket
}

// refuseHTTP says no, and counts it.
func (s *Splitter) refuseHTTP(w http.ResponseWriter, err error) {
	r := proxy.Refused(err)
	s.met.refused.WithLabelValues(string(r.Reason)).Inc()
	r.WriteHTTP(w)
}
