package fetch

import (
	"context"
	"io"
	"time"

	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
)

const (
	// pacingTTL is for how long a pace holds. That bounds the delay which wrong PCRs can cause.
	pacingTTL = 15 * time.Second
	// minIdle is the shortest wait for the source which shows that no backlog is left.
	minIdle = 100 * time.Millisecond
)

// A BurstPacer chooses the pace of MPEG-TS that arrives in bursts. Viewers would otherwise fall megabytes behind at
// each burst and skip, and HLS players would run dry between bursts. It paces nothing until a pause, or CatchUp.
//
// After one pause, which a steady source may have too, it catches up quickly. If another one follows soon, it delivers
// in real time for as long as that keeps up with the source.
type BurstPacer struct {
	Cadence *live.Cadence // the clock of all times below, by which a stop of the process is no pause

	pacer      *tsrtp.Pacer // may be nil
	isRealTime bool
	until      time.Time // when pacer ends
	pausedAt   time.Time // the last sign of bursts
}

// CatchUp limits the stream to five times real time, at which viewers keep up. At ten times, the HLS window overtakes
// a player between two reloads.
func (b *BurstPacer) CatchUp(now time.Time) {
	b.pacer = &tsrtp.Pacer{PID: tsrtp.UnknownPID, MaxWait: 200 * time.Millisecond, Speedup: 0.8}
	b.isRealTime = false
	b.until = now.Add(pacingTTL)
}

// playRealTime is 5% faster than that, so that the delay after a late burst shrinks again.
func (b *BurstPacer) playRealTime(now time.Time) {
	b.pacer = &tsrtp.Pacer{PID: tsrtp.UnknownPID, MaxWait: tsrtp.MaxGap, Speedup: 0.05}
	b.isRealTime = true
	b.until = now.Add(pacingTTL)
}

// read reads from r, and chooses the pace of the data. b may be nil.
func (b *BurstPacer) read(r io.Reader, buf []byte) (int, error) {
	if b == nil {
		return r.Read(buf)
	}
	began := b.Cadence.Now()
	n, err := r.Read(buf)
	now := b.Cadence.Now()
	b.afterRead(began, now)
	if b.isRealTime { // this wait is only what the pace has left of the source's pause
		b.Cadence.NotePaced(now.Sub(began))
	}
	return n, err
}

// isPacing reports whether the data of the latest read must wait. b may be nil.
func (b *BurstPacer) isPacing() bool { return b != nil && b.pacer != nil }

// wait blocks until TS packets of the latest read are due.
func (b *BurstPacer) wait(ctx context.Context, ts []byte) {
	began := b.Cadence.Now()
	b.pacer.Wait(ctx, ts)
	b.Cadence.NotePaced(b.Cadence.Now().Sub(began))
}

// afterRead returns the pacer for the data of a read, or nil if they are due at once.
func (b *BurstPacer) afterRead(began, now time.Time) *tsrtp.Pacer {
	switch waited := now.Sub(began); {
	case waited > live.BurstGap && began.Sub(b.pausedAt) < 2*pacingTTL:
		b.playRealTime(now)
		b.pausedAt = now
	case waited > live.BurstGap:
		b.CatchUp(now)
		b.pausedAt = now
	case waited >= minIdle && b.isRealTime:
		b.until = now.Add(pacingTTL)
		b.pausedAt = now
	case now.After(b.until) && b.isRealTime:
		b.CatchUp(now)
	case now.After(b.until):
		b.pacer = nil
	}
	return b.pacer
}
