package rtmp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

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

	demuxer flv.Demuxer
	sdp     *sdp.Session
	pending []message // the rest of an aggregate message
}

var _ live.TrackOmittingSource = (*source)(nil)

// Open implements live.OpenSourceFunc for rtmp:// and rtmps://.
func Open(ctx context.Context, l *proxy.Link, _ live.OpenSourceOptions) (live.Source, error) {
	c, err := connect(ctx, l)
	if err != nil {
		return nil, err
	}
	s := &source{conn: c.conn, onCommand: c.checkStatus}
	s.demuxer.DropsLateTracks = true // they would be late again after a reconnect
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
func (s *source) describe(ctx context.Context) (err error) {
	defer s.conn.interrupt(ctx)()
	for s.sdp = nil; s.sdp == nil; {
		if err := s.feed(); err != nil {
			return cause(ctx, err)
		}
		if s.sdp, err = s.demuxer.Describe(time.Now()); err != nil {
			return err
		}
	}
	return nil
}

// feed passes the next message to the demuxer.
func (s *source) feed() (err error) {
	var m message
	if len(s.pending) > 0 {
		m, s.pending = s.pending[0], s.pending[1:]
	} else if m, err = s.conn.read(); err != nil {
		return err
	}
	switch m.Type {
	case typeCommand:
		return s.onCommand(parseCommand(m.Body))
	case typeAggregate:
		s.pending = splitAggregate(m)
	}
	s.demuxer.Write(m, time.Now())
	return nil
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
func (s *source) Description() *sdp.Session { return s.sdp }

// Missing implements live.TrackOmittingSource.
func (s *source) Missing() string { return s.demuxer.Missing() }

// Run implements live.Source. After flv.ErrTracksChanged, the source can be described and run again.
func (s *source) Run(ctx context.Context, to live.Sink) error {
	defer s.conn.interrupt(ctx)()
	for {
		if err := s.demuxer.Flush(to, time.Now()); err != nil {
			return err
		}
		if err := s.feed(); err != nil {
			return cause(ctx, err)
		}
	}
}

// Close implements live.Source. The connection belongs to the caller.
func (s *source) Close() {}
