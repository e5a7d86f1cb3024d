package rtmp

import (
	"context"
	"fmt"
	"sync"

	"weir/proxy"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/transport/netio"
)

// An output is a share in the FLV packager of a feed.
type output = remux.Share[*flv.Packager]

// play serves a viewer, whose connection ends with its stream.
func (s *Server) play(ctx context.Context, d *dialog) error {
	v, err := d.viewer()
	if err != nil {
		s.refuse(d, playRefusal(err))
		return fmt.Errorf("%w: %w", errProtocol, err)
	}
	p := &player{streamID: d.request.streamID, lacks: d.lacks, replies: make(replyQueue, maxReplies)}
	d.out = p.replies
	var wg sync.WaitGroup
	defer wg.Wait()
	defer d.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		defer proxy.Recover(s.cfg.Log, proxy.ScopeConn, nil)
		defer cancel()
		d.serveWhilePlaying()
	})
	p.to = netio.NewStreamConn(d.Conn, s.cfg.WriteTimeout)
	v = s.resolveInstance(v)
	if err = s.join(ctx, p, v); err == nil {
		return errDone
	}
	s.cfg.Recorder.Refuse(v, v.Method, err)
	if p.to.Send(encodeFor(p.streamID, playRefusal(err))) == nil {
		proxy.Sleep(ctx, s.cfg.WriteTimeout) // as in refuse
	}
	return errDone
}

// join plays the feed that v requests until it ends. It returns an error only if it refuses to begin.
func (s *Server) join(ctx context.Context, p *player, v *proxy.Viewer) error {
	session, err := s.cfg.Feeds.Join(ctx, s.cfg.Gate, v)
	if err != nil {
		return err
	}
	defer func() { session.Leave(err) }()
	session.Feed.WaitElementary(ctx)
	stream, _ := remux.FLVForPlayer(session.Feed, v.Query, p.lacks) // RTMP has no place for the warning
	out, first, err := remux.Open(ctx, stream, (*flv.Packager).Start)
	if err != nil {
		session.MarkRefused()
		return err
	}
	defer out.Leave()
	err = p.stream(ctx, out, first, session.Meter)
	return nil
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

// maxReplies is how many replies to a viewer may wait for the next burst.
const maxReplies = 8

// A replyQueue holds the replies to a viewer's pings and calls. They must go between two bursts, which the fan-out
// workers may write in pieces.
type replyQueue chan []byte

// Write takes b over, or drops it if the queue is full.
func (q replyQueue) Write(b []byte) (int, error) {
	proxy.TrySend(q, b)
	return len(b), nil
}

// A player is the sending side of a viewer's connection.
type player struct {
	to       netio.StreamConn
	streamID uint32
	lacks    []media.Codec // as in dialog
	replies  replyQueue
	config   *flv.Config // of the last burst
}

// stream sends bursts from first on, until the feed ends, the viewer leaves or a write times out.
func (p *player) stream(ctx context.Context, out output, first *flv.Burst, m *live.ViewerTrafficMeter) error {
	if err := p.announce(eventStreamBegin, "NetStream.Play.Start", "Playing"); err != nil {
		return err
	}
	v := netio.ChainViewer[*flv.Burst]{Group: out.Viewers, Conn: &p.to, Skip: out.Packager.Skip, Meter: m}
	v.Write = func(b *flv.Burst) error {
		defer b.Release()
		if err := p.sendPreamble(b); err != nil {
			return err
		}
		encoded := encodeBurst(b, p.streamID)
		defer encoded.release()
		m.Sent(len(encoded.chunks))
		return p.to.Send(encoded.chunks)
	}
	if err := v.Stream(ctx, first); err != nil {
		return err
	}
	return p.announce(eventStreamEOF, "NetStream.Play.Stop", "Ended")
}

func (p *player) announce(typ uint16, code, description string) error {
	return p.to.Send(encodeFor(p.streamID, event(typ, p.streamID), status("status", code, description)))
}

// sendPreamble sends the waiting replies, and the configuration of b if it is new.
func (p *player) sendPreamble(b *flv.Burst) error {
	var chunks []byte
	for range len(p.replies) {
		chunks = append(chunks, <-p.replies...)
	}
	if b.Config != p.config {
		chunks = append(chunks, encodeFor(p.streamID, b.ConfigTags(p.config)...)...)
		p.config = b.Config
	}
	if len(chunks) == 0 {
		return nil
	}
	return p.to.Send(chunks)
}

// encodeFor returns the chunks of messages for a client of the server.
func encodeFor(stream uint32, messages ...message) []byte {
	return encode(stream, serverChunkSize, messages)
}

// An encodedBurst is a reusable buffer with the chunks of a burst.
type encodedBurst struct {
	burst  flv.BurstID
	stream uint32
	chunks []byte
}

// encodedBursts keep their content. A fan-out worker writes a burst to one viewer after the other, and gets the same
// buffer back each time, so it encodes the burst once.
var encodedBursts = sync.Pool{New: func() any { return new(encodedBurst) }}

// encodeBurst returns the chunks of b for a message stream. The caller must release them.
func encodeBurst(b *flv.Burst, stream uint32) *encodedBurst {
	e := encodedBursts.Get().(*encodedBurst)
	if e.burst == b.ID() && e.stream == stream {
		return e
	}
	e.burst, e.stream, e.chunks = b.ID(), stream, e.chunks[:0]
	for t := range flv.Tags(b.Bytes) {
		e.chunks = appendChunks(e.chunks, t, stream, serverChunkSize)
	}
	return e
}

func (e *encodedBurst) release() {
	if cap(e.chunks) <= maxPooledBody {
		encodedBursts.Put(e)
	}
}
