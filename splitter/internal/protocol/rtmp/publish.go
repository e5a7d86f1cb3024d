package rtmp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/input/publish"
)

// mediaTimeout is how long a publisher may take to send its first usable frame. OBS needs 3 s at 10 fps.
const mediaTimeout = 20 * time.Second

var errNoMedia = fmt.Errorf("no usable frame within %v", mediaTimeout)

// publish serves a publisher, and returns why it has ended. The caller must send the status of a *proxy.Refusal.
func (s *Server) publish(ctx context.Context, d *dialog) error {
	v, err := d.viewer()
	if err != nil {
		s.cfg.Publishers.NoteRefusal(&d.client, err)
		return err
	}
	admitted, err := s.accept(ctx, v)
	if err != nil {
		return err
	}
	for _, p := range admitted {
		defer p.Close()
		defer d.interrupt(p.Context())()
	}
	d.log = admitted[0].Log()
	if err := d.confirmPublish(); err != nil {
		return err
	}
	d.expectMedia()
	tags := &mediaReader{conn: d.conn, onCommand: d.handleWhilePublishing}
	if len(admitted) > 1 {
		return runBoth(admitted[0], admitted[1], tags)
	}
	return runPublisher(admitted[0], tags, d.expire)
}

// runPublisher publishes tags until they end, through any changes of their tracks. abort must make reading them fail.
func runPublisher(p *publish.Publisher, tags flv.TagReader, abort func()) error {
	src := &source{stream: flv.Stream{Tags: tags, Data: p.Data()}, abort: abort}
	src.expect(p.ExpectedTracks(), p.Log(), p.Warn)
	for {
		if err := describePublisher(p, src); err != nil {
			return err
		}
		if err := p.Run(src); !errors.Is(err, flv.ErrTracksChanged) {
			return err
		}
	}
}

// publishRefusal returns a status that OBS knows.
func publishRefusal(r *proxy.Refusal) message {
	code := "NetStream.Publish.Rejected"
	switch r.Reason {
	case proxy.AlreadyPublished:
		code = "NetStream.Publish.BadName"
	case proxy.Unauthorized, proxy.Forbidden, proxy.ReadOnly:
		code = "NetStream.Publish.Denied"
	}
	return status("error", code, describeRefusal(r))
}

// describePublisher waits for the tracks of src.
func describePublisher(p *publish.Publisher, src *source) error {
	ctx, cancel := context.WithTimeoutCause(p.Context(), mediaTimeout, errNoMedia)
	defer cancel()
	err := src.describe(ctx)
	switch {
	case err != nil:
		p.Log().Warn("publisher disconnected before its stream began", zap.Error(err))
	case src.Missing() != "":
		p.Log().Warn("a publisher's track is left out", zap.String("reason", src.Missing()))
	}
	if errors.Is(err, flv.ErrNoTrack) || errors.Is(err, errNoMedia) {
		return &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: err.Error(), Err: err}
	}
	return err
}
