package rtmp

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/sys/poison"
	"weir/proxy/sys/tcp"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
)

// A mediaReader reads the FLV tags of a connection, from a publisher or from a server.
type mediaReader struct {
	conn *conn
	// onCommand returns an error if a command ends the stream.
	onCommand func(command) error
	// endsAtEOF makes the event Stream EOF end the stream. It is all that nginx-rtmp sends when the encoder leaves.
	endsAtEOF bool
	// isRecorded is set by the event Stream Is Recorded.
	isRecorded bool

	pending []message // the rest of an aggregate message

	stream *flv.Stream
	step   func() error // reads one tag, and passes it on
	body   *[]byte      // from bodyPool, during a batch

	sink         idleSink  // may be nil
	isLate       bool      // the tags have waited in the socket, because the sink was idle
	arrived      time.Time // the last tag
	videoArrived time.Time // the last video tag
	videoTime    uint32    // its DTS
}

// An idleSink is a live.Sink that knows when nothing waits for its packets.
type idleSink interface {
	IsIdle() bool
	NoteEstimatedArrivals()
}

var _ flv.TagWaiter = (*mediaReader)(nil)

// ReadTag implements flv.TagReader. It also returns the messages that are no media, after handling them.
func (r *mediaReader) ReadTag() (m message, err error) {
	if m, err = r.next(); err != nil {
		return m, err
	}
	switch m.Type {
	case flv.Audio:
		r.conn.socket.NoteMedia()
	case flv.Video:
		r.conn.socket.NoteMedia()
		r.conn.socket.EndFrame(time.Duration(m.Time) * time.Millisecond)
	case typeCommand:
		err = r.onCommand(parseCommand(m.Body))
	case typeAggregate:
		r.pending = splitAggregate(m)
	case typeUserControl:
		if bytes.HasPrefix(m.Body, []byte{0, eventStreamRecorded}) {
			r.isRecorded = true
		}
		if r.endsAtEOF && bytes.HasPrefix(m.Body, []byte{0, eventStreamEOF}) {
			err = errUnpublished
		}
	}
	return m, err
}

// awaitStream returns once the next tag is media or metadata. Statuses prove nothing: nginx-rtmp and SRS send
// NetStream.Play.Start for any name.
//
// A file has both the event Stream Is Recorded and a duration. Neither is proof alone: some servers send that event for
// every stream, and an encoder may announce the duration of its input.
func (r *mediaReader) awaitStream() error {
	for {
		m, err := r.ReadTag()
		if err != nil {
			return err
		}
		isMetadata := m.Type == flv.Data && bytes.Contains(m.Body, []byte("onMetaData"))
		if isMetadata && r.isRecorded && durationOf(m.Body) > 0 {
			return errFile
		}
		if isMetadata || m.Type == flv.Audio || m.Type == flv.Video {
			r.pending = slices.Insert(r.pending, 0, m)
			return nil
		}
	}
}

// durationOf returns the duration in onMetaData, in seconds.
func durationOf(metadata []byte) (seconds float64) {
	values := flv.DecodeAMF(metadata)
	for _, fields := range []amf0.Object{arg[amf0.Object](values, 1), amf0.Object(arg[amf0.ECMAArray](values, 1))} {
		if seconds, ok := fields.GetFloat64("duration"); ok {
			return seconds
		}
	}
	return 0
}

func (r *mediaReader) next() (m message, err error) {
	if len(r.pending) == 0 {
		r.pending = nil // its array refers to a buffer
		return r.conn.read()
	}
	m, r.pending = r.pending[0], r.pending[1:]
	return m, nil
}

// arrival implements batchingReader. It estimates the time of a tag that has waited from its DTS, since clocks and the
// GOP cache would otherwise see the wait as jitter.
func (r *mediaReader) arrival(m message) time.Time {
	at := time.Now()
	if r.isLate {
		expected := r.videoArrived.Add(time.Duration(int32(m.Time-r.videoTime)) * time.Millisecond)
		at = at.Add(-min(max(at.Sub(expected), 0), at.Sub(r.arrived), tcp.IdleInterval))
	}
	if m.Type == flv.Video {
		r.videoTime, r.videoArrived = m.Time, at
	}
	r.arrived = at
	return at
}

// serve implements batchingReader.
func (r *mediaReader) serve(s *flv.Stream, to live.Sink, step func() error) error {
	r.sink, _ = to.(idleSink)
	r.stream, r.step = s, step
	if err := r.passPending(); err != nil {
		return err
	}
	return r.conn.socket.Serve(r.conn.in.r, r)
}

// maxPooledBody is the capacity of the largest message buffer that another connection may get, in bytes.
const maxPooledBody = 1 << 20

// bodyPool lets connections with batched reads share a few message buffers, which stay in the CPU's cache.
var bodyPool = sync.Pool{New: func() any { return new([]byte) }}

// HandleMessage implements tcp.MessageHandler.
func (r *mediaReader) HandleMessage() error {
	if r.body == nil {
		r.body = bodyPool.Get().(*[]byte)
		r.conn.in.spare, *r.body = *r.body, nil
	}
	if err := r.step(); err != nil {
		return err
	}
	return r.passPending()
}

func (r *mediaReader) passPending() (err error) {
	for err == nil && len(r.pending) > 0 {
		err = r.step()
	}
	return err
}

// EndBatch implements tcp.MessageHandler. A stream without viewers waits longer for the next one.
func (r *mediaReader) EndBatch() {
	canIdle := r.sink != nil && !r.videoArrived.IsZero() && r.sink.IsIdle()
	r.isLate = canIdle && r.conn.socket.Idle(time.Now())
	if r.isLate {
		r.sink.NoteEstimatedArrivals()
	}
	if r.body == nil { // there was no input
		return
	}
	if in := &r.conn.in; cap(in.spare) <= maxPooledBody {
		*r.body = in.spare
	}
	poison.Fill(*r.body)
	bodyPool.Put(r.body)
	r.body, r.conn.in.spare, r.pending = nil, nil, nil
}

// AwaitTag implements flv.TagWaiter. It may undo the interrupt for ctx, and therefore reports false if that is done.
func (r *mediaReader) AwaitTag(ctx context.Context, deadline time.Time) bool {
	if len(r.pending) > 0 {
		return true
	}
	if r.conn.SetReadDeadline(deadline) != nil {
		return true // ReadTag will fail
	}
	if ctx.Err() != nil {
		return false
	}
	_, err := r.conn.in.r.Peek(1)
	r.conn.SetReadDeadline(time.Time{}) //nolint:errcheck // as above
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
