package mp4

// Head is the former name of InitSegment.
//
// Deprecated: Use [InitSegment].
type Head = InitSegment

// Stored is the former name of StoredTrack.
//
// Deprecated: Use [StoredTrack].
type Stored = StoredTrack

// StoredHead is the former name of NewInitSegment.
//
// Deprecated: Use [NewInitSegment].
func StoredHead(tracks []StoredTrack) *InitSegment { return NewInitSegment(tracks) }

// Cut is the former name of FragmentBuilder.
//
// Deprecated: Use [FragmentBuilder].
type Cut = FragmentBuilder

// Strand is the former name of TrackRun.
//
// Deprecated: Use [TrackRun].
type Strand = TrackRun

// Apart is the former name of SplitTracks.
//
// Deprecated: Use [InitSegment.SplitTracks].
func (s *InitSegment) Apart(fragments ...[]byte) []TrackRun { return s.SplitTracks(fragments...) }

// Shown is the former name of Span.
//
// Deprecated: Use [TrackRun.Span].
func (r *TrackRun) Shown() (at, length int64) { return r.Span() }

// Track is the former name of StartTrack.
//
// Deprecated: Use [FragmentBuilder.StartTrack].
func (b *FragmentBuilder) Track(number int, at int64) { b.StartTrack(number, at) }

// Move is the former name of Shift.
//
// Deprecated: Use [FragmentBuilder.Shift].
func (b *FragmentBuilder) Move(number int, ticks int64) { b.Shift(number, ticks) }

// Still is the former name of Snapshot.
//
// Deprecated: Use [Fragment.Snapshot].
func (f *Fragment) Still() []byte { return f.Snapshot() }

// Source is the former name of PacketReader.
//
// Deprecated: Use [PacketReader].
type Source = PacketReader
