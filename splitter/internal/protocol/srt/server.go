// Package srt carries MPEG-TS over SRT: from publishers and to viewers on the port of -srt, from sources that it calls
// or listens for, and to the targets of pushes. Package srtconn has the transport, and says which parts of gosrt it
// replaces and why.
//
// Stream IDs and passphrases are secrets, and appear in no log, error or status.
package srt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/transport/srtconn"
)

// Listeners declares -srt.
var Listeners = []proxy.ListenerSpec{{
	Name: "srt", Protocol: "srt", UDP: true,
	Usage: "UDP listen `address` for SRT publishers and viewers, usually :8890. Empty disables it",
}}

const (
	// acceptDelay is when a viewer is accepted although its stream is not ready, because libsrt gives up after 3 s. A
	// later refusal can only close the connection.
	acceptDelay = 2 * time.Second
	// mediaTimeout is how long a publisher may take to send its first packets.
	mediaTimeout = 20 * time.Second
)

// Config configures a Server.
type Config struct {
	Feeds        *live.Registry
	Publishers   *publish.Hub
	Connections  *Connections
	Gate         proxy.Admitter
	Recorder     *outcome.Recorder // may be nil
	Log          *zap.Logger
	WriteTimeout time.Duration // how long a viewer may accept no data
	Latency      time.Duration
	IsImmediate  bool // see srtconn.Config
	Passphrases  Passphrases
	DefaultID    string // stands in for an empty stream ID
}

// A Server serves SRT publishers and viewers.
type Server struct{ cfg Config }

// NewServer returns a server.
func NewServer(cfg Config) *Server { return &Server{cfg} }

// ServePackets implements proxy.ProtocolServer.
func (s *Server) ServePackets(ctx context.Context, l *proxy.PacketListener) {
	srtconn.NewListener(srtconn.NewSocket(l.UDPConn, l.Count), s.cfg.Log, func(r *srtconn.Request) {
		ctx, leave, err := l.Accept(r.Addr())
		if err != nil {
			s.cfg.Log.Debug("SRT caller refused", zap.Stringer("address", r.Addr()),
				zap.Int("code", int(rejectionFor(err))), zap.Error(err))
			r.Reject(rejectionFor(err))
			return
		}
		defer leave()
		s.serve(ctx, r)
	}).Run(ctx, l.HandedOver)
}

func (s *Server) serve(ctx context.Context, r *srtconn.Request) {
	if err := r.Check(); err != nil { // before the stream ID, which an old caller cannot send
		s.refuse(r, nil, err)
		return
	}
	v, err := parseStreamID(proxy.Viewer{Addr: r.Addr(), Protocol: "srt"}, cmp.Or(r.StreamID(), s.cfg.DefaultID))
	if err != nil {
		s.cfg.Gate.Offend(r.Addr().Addr(), proxy.BadRequest)
		s.refuse(r, nil, &proxy.Refusal{Reason: proxy.BadRequest, Err: err})
		return
	}
	switch err = r.Verify(s.cfg.Passphrases.of(v.Path)...); {
	case err != nil:
		if errors.Is(err, srtconn.RejectBadSecret) {
			s.cfg.Gate.Offend(r.Addr().Addr(), proxy.Unauthorized)
		}
		s.refuse(r, v, err)
	case v.Method == methodPublish:
		s.publish(ctx, r, v)
	default:
		s.play(ctx, r, v)
	}
}

// refuse rejects a caller and logs why, since most clients show no reason. v may be nil. The log has only the folder of
// the path, since the last element may be a stream key that was meant for another server.
func (s *Server) refuse(r *srtconn.Request, v *proxy.Viewer, err error) {
	fields := []zap.Field{zap.Stringer("address", r.Addr()), zap.Int("code", int(rejectionFor(err))), zap.Error(err)}
	if v != nil {
		fields = append(fields, zap.String("method", v.Method), zap.String("folder", path.Dir(v.Path)))
		s.recordRefusal(v, err)
	}
	s.cfg.Log.Info("SRT caller refused", fields...)
	r.Reject(rejectionFor(err))
}

func (s *Server) recordRefusal(v *proxy.Viewer, err error) {
	switch reason := proxy.Refused(err).Reason; {
	case isHandshakeError(err): // a wrong or missing passphrase
		v, err = outcome.WithoutKey(v), &proxy.Refusal{Reason: proxy.Unauthorized}
	case reason == proxy.NotFound, reason == proxy.NoOrigin:
		v = outcome.WithoutKey(v)
	}
	s.cfg.Recorder.Refuse(v, v.Method, err)
}

// isHandshakeError reports whether err rejects the caller's own handshake, and not that of a source.
func isHandshakeError(err error) bool {
	return errors.As(err, new(srtconn.Rejection)) && !errors.As(err, new(*proxy.Refusal))
}

// rejectionFor returns the code of an error in libsrt's access control guidelines, which have only some of HTTP's.
func rejectionFor(err error) srtconn.Rejection {
	if r, _ := errors.AsType[srtconn.Rejection](err); isHandshakeError(err) {
		return r
	}
	r := proxy.Refused(err)
	switch r.Reason {
	case proxy.TooMany, proxy.TooFast, proxy.Full, proxy.NoBandwidth, proxy.Overloaded:
		return srtconn.RejectOverload
	case proxy.OriginDown, proxy.OriginSlow, proxy.Loop:
		return srtconn.RejectStatus(http.StatusBadGateway)
	}
	code, _ := r.HTTP()
	return srtconn.RejectStatus(code)
}

func (s *Server) publish(ctx context.Context, r *srtconn.Request, v *proxy.Viewer) {
	p, err := s.cfg.Publishers.Accept(ctx, v)
	if err != nil { // it has been logged
		r.Reject(rejectionFor(err))
		return
	}
	defer p.Close()
	c := r.Accept(receiverConfig(s.cfg.Latency, s.cfg.IsImmediate, s.cfg.Log))
	if c == nil {
		return
	}
	ctx, cancel := context.WithTimeout(p.Context(), mediaTimeout)
	defer cancel()
	src, err := openSource(ctx, c, s.cfg.Connections.watch(c, v.LoggedPath(), stream.SRTPublisher, p.Log()))
	if err != nil {
		p.Log().Warn("publisher disconnected before its stream began", zap.Error(err))
		return
	}
	defer src.Close()
	p.Run(publisherSource{src.(*connSource)}) //nolint:errcheck // it logs the cause
}

// A publisherSource is the connSource of an encoder, which ends its stream with a shutdown packet.
type publisherSource struct{ *connSource }

// Run implements live.Source.
func (s publisherSource) Run(ctx context.Context, to live.Sink) error {
	err := s.connSource.Run(ctx, to)
	if errors.Is(err, srtconn.ErrShutdown) {
		return fmt.Errorf("%w: %w", srtconn.ErrShutdown, publish.ErrEnded)
	}
	return err
}

func (s *Server) play(ctx context.Context, r *srtconn.Request, v *proxy.Viewer) {
	cfg := srtconn.Config{IsSender: true, Latency: s.cfg.Latency, WriteTimeout: s.cfg.WriteTimeout, Log: s.cfg.Log}
	defer time.AfterFunc(acceptDelay, func() { r.Accept(cfg) }).Stop()
	session, err := s.cfg.Feeds.Join(ctx, s.cfg.Gate, v)
	if err != nil {
		s.refuse(r, v, err)
		return
	}
	defer func() { session.Leave(err) }()
	out, _, err := remux.Open(ctx, remux.TS.Of(session.Feed), (*mpegts.Packager).Start)
	if err != nil {
		session.MarkRefused()
		s.refuse(r, v, err)
		return
	}
	defer out.Leave()
	if c := r.Accept(cfg); c != nil {
		defer s.cfg.Connections.watch(c, v.Path, stream.SRTViewer, session.Feed.Log)()
		err = send(ctx, out.Packager, c, out.Packager.Start(ctx), meter{session.Meter.Sent, session.Meter.Jumped})
	}
}
