package flow

import (
	"time"

	"weir/proxy/prefetch"
)

// Opening is the former name of StartPoint.
//
// Deprecated: Use [StartPoint].
type Opening = StartPoint

// TrackOpening is the former name of TrackStart.
//
// Deprecated: Use [TrackStart].
type TrackOpening = TrackStart

// Crowd is the former name of ReceiverGroup.
//
// Deprecated: Use [ReceiverGroup].
type Crowd = ReceiverGroup

// Crowd is the former name of NewGroup.
//
// Deprecated: Use [FanoutPool.NewGroup].
func (p *FanoutPool) Crowd() *ReceiverGroup { return p.NewGroup() }

// Number is the former name of RTPPosition.
//
// Deprecated: Use [RTPPosition].
type Number = RTPPosition

// After is the former name of NextPosition.
//
// Deprecated: Use [NextPosition].
func After(seq uint16, ts uint32, rate int) RTPPosition { return NextPosition(seq, ts, rate) }

// MinPast is the former name of MinCacheBytes.
//
// Deprecated: Use [MinCacheBytes].
const MinPast = MinCacheBytes

// Past is the former name of CacheStats.
//
// Deprecated: Use [FanoutPool.CacheStats].
func (p *FanoutPool) Past() (bytes, dropped int64) { return p.CacheStats() }

// Open is the former name of FindStart.
//
// Deprecated: Use [Flow.FindStart].
func (f *Flow) Open(start string, now time.Time) *StartPoint { return f.FindStart(start, now) }

// Read is the former name of NewReader.
//
// Deprecated: Use [Flow.NewReader].
func (f *Flow) Read() Reader { return f.NewReader() }

// ReadPast is the former name of NewHistoryReader.
//
// Deprecated: Use [Flow.NewHistoryReader].
func (f *Flow) ReadPast() Reader { return f.NewHistoryReader() }

// Away is the former name of SourceLost.
//
// Deprecated: Use [Flow.SourceLost].
func (f *Flow) Away() { f.SourceLost() }

// Watched is the former name of HasReceivers.
//
// Deprecated: Use [Flow.HasReceivers].
func (f *Flow) Watched() bool { return f.HasReceivers() }

// Large is the former name of HasLargePackets.
//
// Deprecated: Use [Flow.HasLargePackets].
func (f *Flow) Large() bool { return f.HasLargePackets() }

// Received is the former name of BytesReceived.
//
// Deprecated: Use [Flow.BytesReceived].
func (f *Flow) Received() uint64 { return f.BytesReceived() }

// Identify is the former name of SetIdentity.
//
// Deprecated: Use [Flow.SetIdentity].
func (f *Flow) Identify(name string) { f.SetIdentity(name) }

// Goodbyes is the former name of ByePackets.
//
// Deprecated: Use [Flow.ByePackets].
func (f *Flow) Goodbyes(now time.Time) [][]byte { return f.ByePackets(now) }

// TrackOf is the former name of TrackBySSRC.
//
// Deprecated: Use [Flow.TrackBySSRC].
func (f *Flow) TrackOf(ssrc uint32) (i, rate int) { return f.TrackBySSRC(ssrc) }

// GoOn is the former name of ContinueFrom.
//
// Deprecated: Use [StartPoint.ContinueFrom].
func (p *StartPoint) GoOn(next []RTPPosition) { p.ContinueFrom(next) }

// Numbers is the former name of Positions.
//
// Deprecated: Use [Reader.Positions].
func (r *Reader) Numbers() []RTPPosition { return r.Positions() }

// Copied is the former name of ShareFastStart.
//
// Deprecated: Use [Reader.ShareFastStart].
func (r *Reader) Copied() { r.ShareFastStart() }

// Squeezed is the former name of NeedsRewrite.
//
// Deprecated: Use [Reader.NeedsRewrite].
func (r *Reader) Squeezed() bool { return r.NeedsRewrite() }

// Piece is the former name of Peek.
//
// Deprecated: Use [Reader.Peek].
func (r *Reader) Piece(limit int) []byte { return r.Peek(limit) }

// Pool is the former name of FanoutPool.
//
// Deprecated: Use [FanoutPool].
type Pool = FanoutPool

// NewPool is the former name of NewFanoutPool.
//
// Deprecated: Use [NewFanoutPool].
func NewPool(workers int, past int64) *FanoutPool { return NewFanoutPool(workers, past) }

// Batch is the former name of DatagramBatch.
//
// Deprecated: Use [DatagramBatch].
type Batch = DatagramBatch

// Deprecated: ListState does nothing.
func (*Flow) ListState(*prefetch.List) {}

// Deprecated: ListState does nothing.
func (*Forwarder) ListState(*prefetch.List) {}

// Deprecated: ListState does nothing.
func (*ReceiverGroup) ListState(*prefetch.List) {}

// Deprecated: Use [Flow.Packet].
func (f *Flow) Deliver(track int, pkt []byte, now time.Time) { f.Packet(track, pkt, now) }

// Deprecated: Use [ReceiverGroup.Publish].
func (g *ReceiverGroup) Deliver(DatagramBatch) { g.Publish() }
