package rtmp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
)

// A source is the live.Source for the FLV tags of a publisher, an RTMP server or an HTTP response.
type source struct {
	stream flv.Stream
	abort  func() // makes reading fail
}

// expect sets the tracks that viewers already have, and where a track that is left out is reported. log may be nil.
func (s *source) expect(tracks live.ExpectedTracks, log *zap.Logger, warn func(text string)) {
	d := &s.stream.Demuxer
	d.Expected, d.ExpectedTimeout, d.Warn = tracks.SDP, tracks.Timeout, warn
	if log != nil {
		d.OnMissing = func(reason string) { log.Warn("a track is left out", zap.String("reason", reason)) }
	}
}

// Open implements live.OpenSourceFunc for rtmp:// and rtmps://.
func Open(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	if o.OnFound != nil {
		return openAtOrigin(ctx, l, o)
	}
	s, err := requestStream(ctx, l, linkEndpoint(l), o)
	if err != nil {
		return nil, err
	}
	return s.open(ctx)
}

// requestStream connects and sends play.
func requestStream(ctx context.Context, l *proxy.Link, from endpoint, o live.OpenSourceOptions) (*source, error) {
	from.isSource = true
	c, err := connect(ctx, borrowedConn{l.Conn}, from)
	if err != nil {
		return nil, err
	}
	if err := c.play(); err != nil {
		c.Close()
		return nil, err
	}
	s := &source{stream: flv.Stream{Tags: &mediaReader{conn: c.conn, onCommand: c.handle}}, abort: func() {
		c.Close()
		c.expire()
	}}
	s.expect(o.Expected, o.Log, o.Feed.Warn)
	return s, nil
}

// open returns s once its tracks are known, or else closes it.
func (s *source) open(ctx context.Context) (live.Source, error) {
	err := s.describe(ctx)
	if err == nil {
		return s, nil
	}
	s.Close()
	if errors.Is(err, flv.ErrNoTrack) {
		return nil, live.BadSourcef("the stream has %w: %s", live.ErrNoSupportedTrack, s.Missing())
	}
	return nil, err
}

// describe reads until the tracks are known.
func (s *source) describe(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.abort)()
	if err := s.stream.Describe(ctx); err != nil {
		return cause(ctx, err)
	}
	return nil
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

// Features implements live.Source.
func (s *source) Features() live.SourceFeatures {
	return live.SourceFeatures{Resumable: s, Missing: s.Missing}
}

// Description implements live.Source.
func (s *source) Description() *sdp.Session { return s.stream.Description() }

// Missing is for live.SourceFeatures.
func (s *source) Missing() string { return s.stream.Missing() }

// Follow implements live.ResumableSource.
func (s *source) Follow(previous live.ResumableSource) {
	if p, ok := previous.(*source); ok {
		s.stream.Demuxer.Follow(&p.stream.Demuxer)
	}
}

// Run implements live.Source. After flv.ErrTracksChanged, the source can be described and run again.
func (s *source) Run(ctx context.Context, to live.Sink) error {
	defer context.AfterFunc(ctx, s.abort)()
	if r, ok := s.stream.Tags.(batchingReader); ok {
		s.stream.Arrival = r.arrival
		s.stream.Serve = func(step func() error) error { return r.serve(&s.stream, to, step) }
	}
	return cause(ctx, s.stream.Run(to))
}

// A batchingReader is a flv.TagReader with a tcp.BatchReader.
type batchingReader interface {
	serve(s *flv.Stream, to live.Sink, step func() error) error
	arrival(message) time.Time
}

// Close implements live.Source.
func (s *source) Close() { s.abort() }
