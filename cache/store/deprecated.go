package store

import (
	"context"
	"time"

	"weir/proxy/host"
)

// Deprecated: Use [Fill].
type Body = Fill

// Deprecated: Use [Fill.Reserve].
func (b *Fill) Ready(ctx context.Context) error { return b.Reserve(ctx) }

// Deprecated: Use [CacheCallbacks].
type Home = CacheCallbacks

// Deprecated: Use [MetadataProvider].
type Description = MetadataProvider

// Deprecated: Use [ChunkOwner].
type Owner = ChunkOwner

// Deprecated: Use [RAMEntry].
type Item = RAMEntry

// Deprecated: Use [ReadResult].
type Piece = ReadResult

// Deprecated: Use [MemoryBudget].
type Budget = MemoryBudget

// Deprecated: Use [NewMemoryBudget].
func NewBudget(machine int64, r *RAM) *MemoryBudget { return NewMemoryBudget(machine, r) }

// Deprecated: Use [MemoryBudget.SetGCLimit].
func (b *MemoryBudget) Bound() (undo func()) { return b.SetGCLimit() }

// Deprecated: Use [OrphanTimeout].
const Grace = OrphanTimeout

// Deprecated: Use [Chunk.Pin].
func (c *Chunk) Hold() { c.Pin() }

// Deprecated: Use [Chunk.Unpin].
func (c *Chunk) Drop() { c.Unpin() }

// Deprecated: Use [Chunk.PinAhead].
func (c *Chunk) HoldAhead() { c.PinAhead() }

// Deprecated: Use [Chunk.UnpinAhead].
func (c *Chunk) DropAhead() { c.UnpinAhead() }

// Deprecated: Use [Chunk.Attach].
func (c *Chunk) Keep() { c.Attach() }

// Deprecated: Use [Chunk.Detach].
func (c *Chunk) Leave() { c.Detach() }

// Deprecated: Use [Chunk.Advance].
func (c *Chunk) Grew(n int) { c.Advance(n) }

// Deprecated: Use [Chunk.AvailableBuffer].
func (c *Chunk) Free() []byte { return c.AvailableBuffer() }

// Deprecated: Use [Object.Invalidate].
func (o *Object) Kill() { o.Invalidate() }

// Deprecated: Use [Object.IsInvalid].
func (o *Object) IsDead() bool { return o.IsInvalid() }

// Deprecated: Use [Object.Unload].
func (o *Object) Lull(now time.Time) { o.Unload(now) }

// Deprecated: Use [Object.IsUnloaded].
func (o *Object) Asleep() bool { return o.IsUnloaded() }

// Deprecated: Use [Object.DelayUnload].
func (o *Object) Expect(now time.Time) { o.DelayUnload(now) }

// Deprecated: Use [Object.IsRealTime].
func (o *Object) Trickles(since time.Duration) bool { return o.IsRealTime(since) }

// Deprecated: Use [Object.Gzipped].
func (o *Object) Packed(ctx context.Context) *Chunk { return o.Gzipped(ctx) }

// Deprecated: Use [Object.HasGap].
func (o *Object) Lacks(from, to int64) bool { return o.HasGap(from, to) }

// Deprecated: Use [Object.PinAll].
func (o *Object) HoldAll(m *BaseMetadata, held []*Chunk, bufs [][]byte) ([]*Chunk, [][]byte, bool) {
	return o.PinAll(m, held, bufs)
}

// Deprecated: Use [Object.ReleaseRAM].
func (o *Object) Abandon() { o.ReleaseRAM() }

// Deprecated: Use [Object.Touch].
func (o *Object) Use(now time.Time) bool { return o.Touch(now) }

// Deprecated: Use [Object.NewReader].
func (o *Object) Read(off, want int64) *Reader { return o.NewReader(off, want) }

// Deprecated: Use [Object.MarkOnDisk].
func (o *Object) OnDisk(n int) { o.MarkOnDisk(n) }

// Deprecated: Use [Reader.Detach].
func (r *Reader) Leave() (from, to int64) { return r.Detach() }

// Deprecated: Use [Reader.HasGap].
func (r *Reader) Lacks(to int64) bool { return r.HasGap(to) }

// Deprecated: Use [Disk.LoadStubs].
func (d *Disk) Rouse(key string) (any bool) { return d.LoadStubs(key) }

// Deprecated: Use [Disk.Unload].
func (d *Disk) Lull(m MetadataRecord) bool { return d.Unload(m) }

// Deprecated: Use [Disk.HasStub].
func (d *Disk) Sleeps(key string) bool { return d.HasStub(key) }

// Deprecated: Use [Disk.NumStubs].
func (d *Disk) Noted() int { return d.NumStubs() }

// Deprecated: Use [Disk.NumLoaded].
func (d *Disk) Known() int { return d.NumLoaded() }

// Deprecated: Use [Disk.ShouldUnload].
func (d *Disk) Crowded() bool { return d.ShouldUnload() }

// Deprecated: Use [Disk.EachStub].
func (d *Disk) EachAsleep(ctx context.Context, throttle bool, f func(m MetadataRecord, chunks []int) bool) (all bool) {
	return d.EachStub(ctx, throttle, f)
}

// Deprecated: Use [Disk.IsScanned].
func (d *Disk) HasRead() bool { return d.IsScanned() }

// Deprecated: Use [Disk.IsClosed].
func (d *Disk) Left() bool { return d.IsClosed() }

// Deprecated: Use [Disk.BodyBytes].
func (d *Disk) Holds(id uint64) (n int64) { return d.BodyBytes(id) }

// Deprecated: Use [Disk.ReportError].
func (d *Disk) Fault(err error) { d.ReportError(err) }

// Deprecated: Use [Disk.FlushBacklog].
func (d *Disk) CatchUp() { d.FlushBacklog() }

// Deprecated: Use [RAM.Alloc].
func (r *RAM) Take(n int, extra, size int64, stop <-chan struct{}) *Chunk {
	return r.Alloc(n, extra, size, stop)
}

// Deprecated: Use [RAM.TryAlloc].
func (r *RAM) TryTake(n int, extra, size int64) (c *Chunk, overLimit bool) {
	return r.TryAlloc(n, extra, size)
}

// Deprecated: Use [RAM.IsUnderPressure].
func (r *RAM) Tight() bool { return r.IsUnderPressure() }

// Deprecated: Use [Tiers.IsOversized].
func (t *Tiers) Huge(size int64) bool { return t.IsOversized(size) }

// Deprecated: Use [ObjectFootprint].
type Usage = ObjectFootprint

// Deprecated: Use [BaseMetadata].
type Meta = BaseMetadata

// Deprecated: Use [MetadataRecord].
type Record = MetadataRecord

// Deprecated: Use [MetadataProvider].
type ObjectInfo = MetadataProvider

// Deprecated: Use [CacheCallbacks].
type Backend = CacheCallbacks

// Deprecated: Weir no longer uses it.
func MachineMemory() int64 { return host.Memory() }
