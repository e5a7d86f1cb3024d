package splitter

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/moment"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/flow"
)

// errStored is the verdict on a stream that has an end.
var errStored = errors.New("stored stream")

// A stored is errStored with what was found, for the first viewer who is left to the next rung.
type stored struct {
	found atomic.Pointer[proxy.DescribeResult]
}

func (*stored) Error() string        { return errStored.Error() }
func (*stored) Is(target error) bool { return target == errStored }

// A pull is one life of a source.
type pull struct {
	reader reader
	link   *proxy.Link
	sdp    *sdp.Session
	lacks  string // what the source has and does not give, for the log

	of        *puller
	silence   time.Duration
	lost      chan error    // the first reason for giving up; capacity 1
	delivered []moment.Time // by medium: when a packet last came
	pulse     *rtp.StallDetector
	urgent    bool        // viewers watch already
	another   func() bool // is there another source?
	upstream  proxy.Upstream
	flow      atomic.Pointer[flow.Flow] // nil before it plays
	ended     chan struct{}             // closed when the reader has ended; nil before it runs
	err       error                     // why it has; set before ended is closed
	stop      context.CancelFunc
}

// A reader takes what sources of one kind give, and hands it to its pull. Its methods are called in this order,
// and leave at any time.
type reader interface {
	// describe asks what the stream is.
	describe(ctx context.Context) (*sdp.Session, error)
	// setUp asks for the tracks. Those that are not to be had are marked in the description.
	setUp(ctx context.Context) error
	// play has the stream begin, and run to be called (pull.begin).
	play(ctx context.Context) error
	// run takes what comes until the source is lost, or left.
	run(ctx context.Context) error
	leave()
}

// fromEdge reports whether a pull is from another edge.
func (pl *pull) fromEdge() bool { return pl != nil && pl.link.Mark != "" }

// describe asks what the stream is.
func (pl *pull) describe(ctx context.Context) error {
	s, err := pl.reader.describe(ctx)
	if err != nil {
		if ctx.Err() != nil && !answered(err) && !errors.Is(err, ctx.Err()) {
			err = ctx.Err()
		}
		return refusal(fmt.Errorf("describe at %s: %w", pl.link.Origin, err))
	}
	pl.sdp = s
	pl.pulse.Reset()
	pl.delivered = make([]moment.Time, len(s.Media))
	return nil
}

func (pl *pull) setUp(ctx context.Context) error {
	if err := pl.reader.setUp(ctx); err != nil {
		return refusal(fmt.Errorf("set up at %s: %w", pl.link.Origin, err))
	}
	return nil
}

// play starts the stream into in.
func (pl *pull) play(ctx context.Context, in *flow.Flow) error {
	pl.flow.Store(in)
	if err := pl.reader.play(ctx); err != nil {
		return refusal(fmt.Errorf("play at %s: %w", pl.link.Origin, err))
	}
	return nil
}

// begin has the reader run until end.
func (pl *pull) begin() {
	run, stop := context.WithCancel(context.Background())
	pl.stop, pl.ended = stop, make(chan struct{})
	go pl.run(run)
}

func (pl *pull) run(ctx context.Context) {
	defer close(pl.ended)
	defer proxy.Recover(pl.of.log, proxy.ScopeSource, func(cause error) { pl.err = cause })
	pl.err = pl.reader.run(ctx)
}

// arrived notes that something of a medium has come, and returns the flow that it is for, nil before there is one.
func (pl *pull) arrived(medium int, now time.Time) *flow.Flow {
	in := pl.flow.Load()
	if in != nil {
		pl.delivered[medium].Store(now)
		pl.pulse.Observe(now)
	}
	return in
}

// close ends the session at the origin, and returns when nothing comes from there any more.
func (pl *pull) close() {
	pl.of.current = nil
	defer pl.link.Close()
	pl.end()
}

func (pl *pull) end() {
	pl.reader.leave()
	if pl.ended != nil {
		<-pl.ended
		pl.stop()
	}
	pl.ended = nil
}
