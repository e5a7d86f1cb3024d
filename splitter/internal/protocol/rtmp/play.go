package rtmp

import (
	"context"
	"io"
	"net"
	"sync"

	"weir/proxy"
	"weir/splitter/internal/diagnose"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/netio"
	"weir/splitter/internal/remux"
)

// An output is a share in the FLV packager of a feed.
type output struct {
	*remux.PackagerOutput[*flv.Packager]
	packager *flv.Packager
}

// acquireOutput starts the feed's packager if necessary, and waits for the burst at which to start. The caller
// releases the output.
func acquireOutput(ctx context.Context, f *live.Feed) (o output, first *flv.Burst, err error) {
	f.WaitElementary(ctx)
	o.PackagerOutput = remux.FLV.Of(f)
	tracks := o.Select()
	tracks.ReportOmitted()
	if o.packager, err = o.Acquire(); err != nil {
		return o, nil, tracks.Refusal()
	}
	if first, err = diagnose.AwaitStart(ctx, &tracks, o.packager.Start); err != nil {
		o.release()
	}
	return o, first, err
}

func (o output) release() { o.Release(o.packager) }

// play serves a viewer. It reads and drops what the viewer sends, only to notice that it has left.
func (s *Server) play(ctx context.Context, c *proxy.ClientConn, v *proxy.Viewer) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer c.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { discard(c); cancel() })
	session, err := s.cfg.Feeds.Join(ctx, s.cfg.Gate, v)
	if err != nil {
		s.refuse(c, playRefusal(err))
		return
	}
	defer func() { session.Leave(err) }()
	out, first, err := acquireOutput(ctx, session.Feed)
	if err != nil {
		s.refuse(c, playRefusal(err))
		return
	}
	defer out.release()
	to := netio.NewStreamConn(c, s.cfg.WriteTimeout)
	err = stream(ctx, &to, out, first, session.Meter)
}

func discard(c net.Conn) {
	// io.Copy would hold 8 KiB for as long as the viewer stays.
	io.CopyBuffer(struct{ io.Writer }{io.Discard}, c, make([]byte, 128)) //nolint:errcheck // it has left
}

func playRefusal(err error) message {
	r, code := proxy.Refused(err), "NetStream.Play.Failed"
	switch r.Reason {
	case proxy.NotFound, proxy.NoOrigin, proxy.NotLive:
		code = "NetStream.Play.StreamNotFound"
	case proxy.Unauthorized, proxy.Forbidden:
		code = "NetStream.Play.Unauthorized"
	}
	return status("error", code, describeRefusal(r))
}

// stream sends bursts from first on, until the feed ends, the viewer leaves or a write times out.
func stream(ctx context.Context, to *netio.StreamConn, out output, first *flv.Burst, m *live.ViewerTrafficMeter) error {
	err := to.Send(encodeShared(event(eventStreamBegin, streamID), status("status", "NetStream.Play.Start", "Playing")))
	if err != nil {
		return err
	}
	var config *flv.Config
	v := netio.ChainViewer[*flv.Burst]{Group: out.Viewers, Conn: to, Skip: out.packager.Skip, Jumped: m.Jumped}
	v.Write = func(b *flv.Burst) error {
		if b.Config != config {
			if err := to.Send(encodeShared(b.ConfigTags(config)...)); err != nil {
				return err
			}
			config = b.Config
		}
		chunks := b.Encoded(encodeBurst)
		m.Sent(len(chunks))
		return to.Send(chunks)
	}
	if err := v.Stream(ctx, first); err != nil {
		return err
	}
	return to.Send(encodeShared(event(eventStreamEOF, streamID), status("status", "NetStream.Play.Stop", "Ended")))
}

// encodeShared returns the chunks of messages as every client of the server gets them.
func encodeShared(messages ...message) []byte {
	return encode(streamID, serverChunkSize, messages)
}

func encodeBurst(b *flv.Burst) []byte {
	chunks := make([]byte, 0, len(b.Bytes)+256)
	for t := range flv.Tags(b.Bytes) {
		chunks = appendChunks(chunks, t, streamID, serverChunkSize)
	}
	return chunks
}
