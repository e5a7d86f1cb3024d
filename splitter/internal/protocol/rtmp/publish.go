package rtmp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/publish"
)

// mediaTimeout is how long a publisher may take to send its first usable frame. OBS needs 3 s at 10 fps.
const mediaTimeout = 20 * time.Second

var (
	errUnpublished = errors.New("the encoder has ended the stream")
	errNoMedia     = fmt.Errorf("no usable frame within %v", mediaTimeout)
)

// publish serves a publisher.
func (s *Server) publish(ctx context.Context, c *conn, v *proxy.Viewer) {
	p, err := s.cfg.Publishers.Accept(ctx, v)
	if err != nil {
		s.refuse(c, publishRefusal(proxy.Refused(err)))
		return
	}
	defer p.Close()
	defer c.interrupt(p.Context())()
	started := status("status", "NetStream.Publish.Start", "Publishing")
	if c.send(streamID, event(eventStreamBegin, streamID), started) != nil {
		return
	}
	c.expectMedia()
	src := &source{conn: c, onCommand: checkUnpublish}
	for describePublisher(p, src) && errors.Is(p.Run(src), flv.ErrTracksChanged) {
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

func checkUnpublish(r command) error {
	if r.name == "FCUnpublish" || r.name == "deleteStream" || r.name == "closeStream" {
		return errUnpublished
	}
	return nil
}

// describePublisher waits for the tracks of src, and reports whether it has any.
func describePublisher(p *publish.Publisher, src *source) bool {
	ctx, cancel := context.WithTimeoutCause(p.Context(), mediaTimeout, errNoMedia)
	defer cancel()
	err := src.describe(ctx)
	switch {
	case errors.Is(err, flv.ErrNoTrack):
		src.conn.send(streamID, status("error", "NetStream.Publish.Rejected", err.Error())) //nolint:errcheck // closing
		fallthrough
	case err != nil:
		p.Log().Warn("publisher disconnected before its stream began", zap.Error(err))
	case src.Missing() != "":
		p.Log().Warn("a publisher's track is left out", zap.String("reason", src.Missing()))
	}
	return err == nil
}
