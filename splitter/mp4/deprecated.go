package mp4

// A Track describes one track of an init segment.
//
// Deprecated: Use [TrackConfig].
type Track struct {
	Codec         string // RFC 6381 codec string
	Rate          int    // ticks per second
	Hertz         int    // audio sample rate; 0 for video
	Width, Height int    // in pixels; 0 for audio
	Channels      int    // 0 for video
	Head          []byte // an init segment for this track alone
}

// Tracks describes the tracks, in the order in which SplitTracks returns them.
//
// Deprecated: Use [InitSegment.Configs] and [InitSegment.Track].
func (s *InitSegment) Tracks() (all []Track) {
	for i, c := range s.configs {
		head := s.Track(i).Bytes
		all = append(all, Track{c.CodecString, c.ClockRate, c.SampleRate, c.Width, c.Height, c.Channels, head})
	}
	return all
}

// A StoredTrack describes a track of a stored file.
//
// Deprecated: Use [TrackConfig].
type StoredTrack struct {
	Codec         string // RFC 6381 codec string
	Rate          int    // ticks per second
	Width, Height int    // in pixels; 0 for audio
	Channels      int    // 0 for video
	Entry         []byte // the sample entry box
	Matrix        []byte // display matrix as in tkhd; nil for the identity
}

// NewInitSegment returns an init segment for the tracks of a stored file, numbered from 1.
//
// Deprecated: Use [InitSegmentOf].
func NewInitSegment(tracks []StoredTrack) *InitSegment {
	var configs []*TrackConfig
	for _, t := range tracks {
		j := jsonTrack{t.Codec, "soun", t.Rate, t.Rate, t.Channels, t.Width, t.Height, t.Entry, t.Matrix}
		if t.Width > 0 {
			j.Handler = "vide"
		}
		configs = append(configs, j.config())
	}
	return InitSegmentOf(configs...)
}

// Head is the former name of InitSegment.
//
// Deprecated: Use [InitSegment].
type Head = InitSegment

// Stored is the former name of StoredTrack.
//
// Deprecated: Use [TrackConfig].
type Stored = StoredTrack

// StoredHead is the former name of NewInitSegment.
//
// Deprecated: Use [InitSegmentOf].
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
