package replay

import (
	"context"
	"errors"
	"io"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/timeshift"
)

const (
	// startBurst is how much of a stream is sent at once, to fill the player's buffer.
	startBurst = 4 * time.Second
	// writeInterval is how much is sent at a time after that.
	writeInterval = 200 * time.Millisecond
	// maxPCRStep is the longest step of the PCR that is no discontinuity.
	maxPCRStep = 10 * time.Second
)

// A Stream plays a request as MPEG-TS in real time.
type Stream struct {
	cursor   cursor
	renderer renderer
	joiner   mpegts.Joiner
	ts       []byte // of cursor.last

	pcrPID  int
	pcr     time.Duration // the last one
	elapsed time.Duration // the sum of its steps
}

// Open reads the start of a request. An error is a refusal, unless ctx is done.
func Open(ctx context.Context, a *timeshift.Archive, req Request) (*Stream, error) {
	s := newStream(a, req, false)
	return s, s.advance(ctx)
}

// newStream returns a stream that has read nothing. With needsFrames it avoids the transport rendition.
func newStream(a *timeshift.Archive, req Request, needsFrames bool) *Stream {
	req.IsMP4 = needsFrames
	return &Stream{
		cursor: cursor{Request: req, archive: a}, renderer: renderer{Request: req, read: a.Read},
		pcrPID: tsrtp.UnknownPID,
	}
}

// Warnings says what the stream lacks.
func (s *Stream) Warnings() []string { return s.renderer.warnings }

// BitRate estimates the stream's bit rate from its current part.
func (s *Stream) BitRate() proxy.BitRate {
	return proxy.BitRate(float64(8*len(s.ts)) / max(s.cursor.last.Duration, time.Second).Seconds())
}

// advance reads the next part.
func (s *Stream) advance(ctx context.Context) error {
	return s.cursor.visitNext(ctx, func(p *part) (err error) {
		s.ts, err = s.renderer.ts(ctx, p, &s.joiner)
		return err
	})
}

// Play passes the stream to write, which may keep its argument. It returns nil at the end of the range or the
// recording.
func (s *Stream) Play(ctx context.Context, write func(ts []byte) error) error {
	start := time.Now().Add(-startBurst)
	for {
		if err := s.pace(ctx, start, write); err != nil {
			return err
		}
		if err := s.advance(ctx); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// pace writes the current part by its PCRs. Unlike tsrtp.Pacer it stays ahead by the first burst, also after a delay.
func (s *Stream) pace(ctx context.Context, start time.Time, write func([]byte) error) error {
	from, due, hasPCR := 0, s.elapsed, false
	for to := tsrtp.PacketSize; to <= len(s.ts); to += tsrtp.PacketSize {
		hasPCR = s.observe(s.ts[to-tsrtp.PacketSize:to]) || hasPCR
		if s.elapsed-due < writeInterval && to < len(s.ts) {
			continue
		}
		if !proxy.Sleep(ctx, time.Until(start.Add(due))) {
			return ctx.Err()
		}
		if err := write(s.ts[from:to]); err != nil {
			return err
		}
		from, due = to, s.elapsed
	}
	if !hasPCR {
		s.pcrPID, s.elapsed = tsrtp.UnknownPID, s.elapsed+s.cursor.last.Duration
	}
	return nil
}

// observe advances the stream's clock, and reports whether a packet has its PCR.
func (s *Stream) observe(p []byte) bool {
	pcr, ok := tsrtp.PCR(p)
	if !ok || s.pcrPID != tsrtp.UnknownPID && s.pcrPID != tsrtp.PID(p) {
		return false
	}
	isContinuous := s.pcrPID != tsrtp.UnknownPID && !tsrtp.IsDiscontinuous(p)
	if step := pcr - s.pcr; isContinuous && step > 0 && step <= maxPCRStep {
		s.elapsed += step
	}
	s.pcrPID, s.pcr = tsrtp.PID(p), pcr
	return true
}
