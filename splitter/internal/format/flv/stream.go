package flv

import (
	"context"
	"time"

	"weir/proxy/format/sdp"
)

// A TagReader reads the tags of a connection.
type TagReader interface {
	// ReadTag returns the next tag, which is valid until the next call.
	ReadTag() (Tag, error)
}

// A TagWaiter is a TagReader that can wait with a deadline. With any other, a stream that pauses after its first frame
// is described only when it resumes.
type TagWaiter interface {
	// AwaitTag reports false if the deadline passes before ReadTag has anything to read.
	AwaitTag(ctx context.Context, deadline time.Time) bool
}

// A Stream demuxes the tags of one connection. Its caller must make ReadTag fail to end Describe or Run early.
type Stream struct {
	Tags    TagReader
	Demuxer Demuxer
	Data    *DataRelay // may be nil
	// Arrival, if set, returns when the tag that has just been read has reached the socket.
	Arrival func(Tag) time.Time
	// Serve, if set, replaces the loop of Run. It calls step, which reads and passes on one tag, until an error.
	Serve func(step func() error) error

	sdp     *sdp.Session
	arrived time.Time // the last tag
}

// deadlineMargin is how long before the deadline of its context Describe settles for the tracks that it has.
const deadlineMargin = 500 * time.Millisecond

// Describe reads until the tracks are known.
func (s *Stream) Describe(ctx context.Context) (err error) {
	if deadline, ok := ctx.Deadline(); ok {
		s.Demuxer.waitLimit = deadline.Add(-deadlineMargin)
	}
	for err == nil && !s.Demuxer.isDescribed {
		now := time.Now()
		s.sdp, err = s.Demuxer.Describe(now)
		if s.sdp == nil && err == nil {
			err = s.readOrTimeOut(ctx, now)
		}
	}
	return err
}

// readOrTimeOut reads a tag, unless the wait for further tracks ends first.
func (s *Stream) readOrTimeOut(ctx context.Context, now time.Time) error {
	waiter, canWait := s.Tags.(TagWaiter)
	deadline := s.Demuxer.deadline()
	hasDeadline := canWait && now.Before(deadline)
	if hasDeadline && !waiter.AwaitTag(ctx, deadline) {
		return ctx.Err()
	}
	return s.read()
}

func (s *Stream) read() error {
	t, err := s.Tags.ReadTag()
	if err != nil {
		return err
	}
	if s.Arrival != nil {
		s.arrived = s.Arrival(t)
	} else {
		s.arrived = time.Now()
	}
	if s.Data != nil {
		s.Data.Write(t)
	}
	s.Demuxer.Write(t, s.arrived)
	return nil
}

// Description returns the tracks that Describe has found, or the new ones after ErrTracksChanged.
func (s *Stream) Description() *sdp.Session { return s.sdp }

// Missing is Demuxer.Missing.
func (s *Stream) Missing() string { return s.Demuxer.Missing() }

// Run passes the stream on, from its first frame, until reading fails. After ErrTracksChanged, the stream can be
// described and run again.
func (s *Stream) Run(to Sink) error {
	s.arrived = time.Now()
	step := func() error {
		if err := s.read(); err != nil {
			return err
		}
		return s.flush(to)
	}
	err := s.flush(to)
	if err == nil && s.Serve != nil {
		return s.Serve(step)
	}
	for err == nil {
		err = step()
	}
	return err
}

func (s *Stream) flush(to Sink) error {
	err := s.Demuxer.Flush(to, s.arrived)
	if err != nil {
		if changed, _ := s.Demuxer.Describe(time.Now()); changed != nil { // or else the next Describe says why
			s.sdp = changed
		}
	}
	return err
}
