package rtmp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
)

// A source is the live.Source for the media that arrives on a connection, from a publisher or from a server.
type source struct {
	conn *conn
	// onCommand returns an error if a command ends the stream.
	onCommand func(command) error

	stream  flv.Stream
	pending []message // the rest of an aggregate message
}

var (
	_ live.TrackOmittingSource = (*source)(nil)
	_ flv.TagWaiter            = (*source)(nil)
)

// expect sets the tracks that viewers already have, and the log for a track that is left out later, which may be nil.
func (s *source) expect(tracks live.ExpectedTracks, log *zap.Logger) {
	d := &s.stream.Demuxer
	d.Expected, d.ExpectedTimeout = tracks.SDP, tracks.Timeout
	if log != nil {
		d.OnMissing = func(reason string) { log.Warn("a track is left out", zap.String("reason", reason)) }
	}
}

// Open implements live.OpenSourceFunc for rtmp:// and rtmps://.
func Open(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (_ live.Source, err error) {
	c, err := connect(ctx, borrowedConn{l.Conn}, newEndpoint(l.URL, l.TLS))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	s := &source{conn: c.conn, onCommand: c.handle}
	s.expect(o.Expected, o.Log)
	if err := c.play(); err != nil {
		return nil, err
	}
	switch err := s.describe(ctx); {
	case errors.Is(err, flv.ErrNoTrack):
		return nil, live.BadSourcef("the stream has %w: %s", live.ErrNoSupportedTrack, s.Missing())
	case err != nil:
		return nil, err
	}
	return s, nil
}

// interrupt makes the connection's reads and writes fail once ctx is done, until stop is called.
func (c *conn) interrupt(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) }) //nolint:errcheck // it is closed
}

// describe reads until the tracks are known.
func (s *source) describe(ctx context.Context) error {
	defer s.conn.interrupt(ctx)()
	s.stream.Tags = s
	if err := s.stream.Describe(ctx); err != nil {
		return cause(ctx, err)
	}
	return nil
}

// ReadTag implements flv.TagReader. It also returns the messages that are no media, after handling them.
func (s *source) ReadTag() (m message, err error) {
	if len(s.pending) > 0 {
		m, s.pending = s.pending[0], s.pending[1:]
	} else if m, err = s.conn.read(); err != nil {
		return m, err
	}
	switch m.Type {
	case typeCommand:
		err = s.onCommand(parseCommand(m.Body))
	case typeAggregate:
		s.pending = splitAggregate(m)
	}
	return m, err
}

// AwaitTag implements flv.TagWaiter. It may undo the interrupt for ctx, and therefore reports false if that is done.
func (s *source) AwaitTag(ctx context.Context, deadline time.Time) bool {
	if len(s.pending) > 0 {
		return true
	}
	if s.conn.SetReadDeadline(deadline) != nil {
		return true // ReadTag will fail
	}
	if ctx.Err() != nil {
		return false
	}
	_, err := s.conn.in.r.Peek(1)
	s.conn.SetReadDeadline(time.Time{}) //nolint:errcheck // as above
	return !errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() == nil
}

// splitAggregate returns the media in an aggregate message, whose own time is that of the first tag (§7.1.6).
func splitAggregate(m message) (all []message) {
	const maxTags = 4096
	var shift uint32
	for t := range flv.Tags(m.Body) {
		if all == nil {
			shift = m.Time - t.Time
		}
		if t.Time += shift; t.Type != typeAggregate && len(all) < maxTags {
			all = append(all, t)
		}
	}
	return all
}

// cause returns why a read has failed.
func cause(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, io.EOF):
		return fmt.Errorf("the peer closed the connection: %w", err)
	}
	return err
}

// Description implements live.Source.
func (s *source) Description() *sdp.Session { return s.stream.Description() }

// Missing implements live.TrackOmittingSource.
func (s *source) Missing() string { return s.stream.Missing() }

// Run implements live.Source. After flv.ErrTracksChanged, the source can be described and run again.
func (s *source) Run(ctx context.Context, to live.Sink) error {
	defer s.conn.interrupt(ctx)()
	return cause(ctx, s.stream.Run(to))
}

// Close implements live.Source.
func (s *source) Close() { s.conn.Close() }
