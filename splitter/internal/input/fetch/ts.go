package fetch

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
)

// A TSSource is the live.Source for MPEG-TS in a byte stream, such as an HTTP response.
type TSSource struct {
	*tsrtp.Packetizer
	Reader    io.Reader
	Name      string // of the byte stream in errors, such as "the response"
	Interrupt func() // makes Reader fail
	Release   func() // called by Close
	// OnSyncLoss is called when Run discards bytes between TS packets. It may be nil.
	OnSyncLoss func()
	// Bursts, unless it is nil, spreads what Reader delivers at once.
	Bursts *BurstPacer
}

// Features implements live.Source.
func (s *TSSource) Features() live.SourceFeatures {
	return live.SourceFeatures{TS: s}
}

// Description implements live.Source.
func (s *TSSource) Description() *sdp.Session { return tsrtp.Description() }

// Run implements live.Source.
func (s *TSSource) Run(ctx context.Context, to live.Sink) error {
	defer context.AfterFunc(ctx, s.Interrupt)()
	align, buf := tsrtp.PacketAligner{OnSyncLoss: s.OnSyncLoss}, make([]byte, 64<<10)
	for s.Err == nil {
		n, err := s.Bursts.read(s.Reader, buf)
		now := time.Now()
		align.Align(buf[:n], func(ts []byte) { s.deliver(ctx, ts, now, to) })
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("%s ended: %w", s.Name, err)
		}
	}
	return s.Err
}

// deliver passes on TS packets that were read at the given time.
func (s *TSSource) deliver(ctx context.Context, ts []byte, readAt time.Time, to live.Sink) {
	if !s.Bursts.isPacing() {
		s.Packetize(ts, readAt, to)
		return
	}
	for chunk := range slices.Chunk(ts, tsrtp.PacketsPerRTP*tsrtp.PacketSize) {
		s.Bursts.wait(ctx, chunk)
		s.Packetize(chunk, time.Now(), to)
	}
}

// Close implements live.Source.
func (s *TSSource) Close() {
	s.Interrupt()
	s.Release()
}

// Peek implements tsrtp.TSSource.
func (s *TSSource) Peek(ctx context.Context, show func([]byte) bool) error {
	defer context.AfterFunc(ctx, s.Interrupt)()
	var early bytes.Buffer
	in, align, buf := io.TeeReader(s.Reader, &early), tsrtp.PacketAligner{}, make([]byte, 64<<10)
	for enough := false; !enough && early.Len() < tsrtp.MaxPeek; {
		n, err := in.Read(buf)
		align.Align(buf[:n], func(ts []byte) { enough = show(ts) || enough })
		if err != nil && !enough {
			return PreferTimeout(ctx, fmt.Errorf("%s ended: %w", s.Name, err))
		}
	}
	s.Reader = io.MultiReader(&early, s.Reader)
	return nil
}
