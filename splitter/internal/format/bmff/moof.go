package bmff

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"
)

// sampleDefaults holds the values of a trex or tfhd box, for the fields that a trun box omits.
type sampleDefaults struct{ entry, duration, size, flags uint32 }

// A FragmentParser reads some tracks from the moof boxes of a movie. It does not refer to the moov box.
type FragmentParser struct {
	ids      []uint32
	defaults map[uint32]sampleDefaults
}

// FragmentParser returns a parser for the tracks with the given IDs.
func (m *Movie) FragmentParser(ids []uint32) FragmentParser { return FragmentParser{ids, m.defaults} }

// A TrackFragment holds the samples that one track has in a fragment.
type TrackFragment struct {
	Samples []FragmentSample
	DTS     int64 // of the first sample
	HasDTS  bool  // false without a tfdt box; the samples then follow those of the previous fragment
}

// A FragmentSample is a trun entry with its defaults applied.
type FragmentSample struct {
	Offset    int64 // of its data in the file
	Size      uint32
	Duration  uint32
	PTSOffset int32
	Entry     uint8 // index in Trak.Entries; not validated
	IsSync    bool
}

// EndDTS returns the DTS at which the last sample ends.
func (t *TrackFragment) EndDTS() int64 {
	at := t.DTS
	for _, s := range t.Samples {
		at += int64(s.Duration)
	}
	return at
}

// Slice returns the sample's data from b, which starts at offset in the file. It fails if b does not contain it.
func (s *FragmentSample) Slice(b []byte, offset int64) ([]byte, error) {
	if s.Offset < offset || s.Offset-offset > int64(len(b))-int64(s.Size) {
		return nil, errors.New("the segment is truncated or corrupt: a sample lies outside it")
	}
	return b[s.Offset-offset:][:s.Size], nil
}

// Flags of tfhd boxes, trun boxes and samples (ISO/IEC 14496-12 §8.8).
const (
	tfhdBaseOffset = 0x1
	tfhdEntry      = 0x2
	tfhdDuration   = 0x8
	tfhdSize       = 0x10
	tfhdFlags      = 0x20
	tfhdBaseIsMoof = 0x20000

	trunOffset     = 0x1
	trunFirstFlags = 0x4
	trunDuration   = 0x100
	trunSize       = 0x200
	trunFlags      = 0x400
	trunPTSOffset  = 0x800

	sampleIsNonSync   = 0x10000
	sampleIsDependent = 0x1000000
)

// maxUniformRun bounds the samples of a trun box without entries, which its size does not bound.
const maxUniformRun = 1 << 14

var errTooManySamples = errors.New("the fragments declare too many samples")

// Parse returns the samples of each of the parser's tracks in the moof box b, which is at offset in its file. It
// fails before allocating more than budget samples: a trun box of 16 bytes can declare thousands.
func (p FragmentParser) Parse(b []byte, offset int64, budget int) ([]TrackFragment, error) {
	all, next := make([]TrackFragment, len(p.ids)), offset
	for traf := range boxes(Find(b, "moof")) {
		if traf.Type != "traf" {
			continue
		}
		r := readFullBox(Find(traf.Payload, "tfhd"))
		id, base := r.uint32(), next // by default, a track's data follows that of the previous track
		if r.flags&tfhdBaseOffset != 0 {
			base = r.int64()
		} else if r.flags&tfhdBaseIsMoof != 0 {
			base = offset
		}
		d := p.defaults[id]
		d = sampleDefaults{
			r.optional(tfhdEntry, d.entry), r.optional(tfhdDuration, d.duration), r.optional(tfhdSize, d.size),
			r.optional(tfhdFlags, d.flags),
		}
		var track *TrackFragment
		if i := slices.Index(p.ids, id); i >= 0 {
			track = &all[i]
		}
		next = base
		for x := range boxes(traf.Payload) {
			switch r := readFullBox(x.Payload); {
			case x.Type == "tfdt" && track != nil && !track.HasDTS:
				track.DTS, track.HasDTS = r.versioned(), true
			case x.Type == "trun":
				var err error
				if next, err = (trun{r, d, base, next}).appendTo(track, &budget); err != nil {
					return nil, err
				}
			}
		}
	}
	return all, nil
}

// A trun is a trun box with its context.
type trun struct {
	boxFieldReader
	defaults   sampleDefaults
	base, next int64 // the base data offset, and the end of the previous run's data
}

// appendTo appends the run's samples to t, which is nil for an unused track. It reduces budget by their number,
// and returns the end of their data.
func (r trun) appendTo(t *TrackFragment, budget *int) (end int64, err error) {
	n, d := int64(r.uint32()), r.defaults
	if end = r.next; r.flags&trunOffset != 0 {
		end = r.base + int64(int32(r.uint32()))
	}
	flags := r.optional(trunFirstFlags, d.flags)
	if size := 4 * bits.OnesCount32(r.flags&(trunDuration|trunSize|trunFlags|trunPTSOffset)); size > 0 {
		n = min(n, int64(len(r.data)/size))
	} else if t == nil {
		return end + n*int64(d.size), nil
	} else if n > maxUniformRun {
		return 0, errTooManySamples
	}
	if t != nil {
		if n > int64(*budget) {
			return 0, errTooManySamples
		}
		*budget -= int(n)
		t.Samples = slices.Grow(t.Samples, int(n))
	}
	for range n {
		s := FragmentSample{Offset: end, Entry: uint8(cmp.Or(d.entry, 1) - 1)}
		s.Duration, s.Size = r.optional(trunDuration, d.duration), r.optional(trunSize, d.size)
		s.IsSync = r.optional(trunFlags, flags)&(sampleIsNonSync|sampleIsDependent) == 0
		s.PTSOffset = int32(r.optional(trunPTSOffset, 0))
		if end, flags = end+int64(s.Size), d.flags; t != nil {
			t.Samples = append(t.Samples, s)
		}
	}
	return end, nil
}

// A FragmentIndexEntry locates a fragment.
type FragmentIndexEntry struct {
	Offset int64 // in the file
	Time   int64 // in the timescale of the index
	IsSync bool  // the index says that the fragment starts with a keyframe
}

// ReadSidx parses the sidx box b, which ends at the given offset in its file (ISO/IEC 14496-12 §8.16.3). The last entry
// is the end of the last fragment. It returns no entries for a hierarchical index.
func ReadSidx(b []byte, end int64) (entries []FragmentIndexEntry, trackID uint32, timescale int) {
	r := readFullBox(Find(b, "sidx"))
	trackID, timescale = r.uint32(), int(r.uint32()&(1<<31-1))
	at := FragmentIndexEntry{Time: r.versioned(), Offset: end + r.versioned()}
	for range min(int(r.uint32()&0xffff), len(r.data)/12) {
		size, duration := r.uint32(), r.uint32()
		if at.IsSync = r.uint32()>>31 == 1; size>>31 == 1 || timescale == 0 {
			return nil, 0, 0
		}
		entries = append(entries, at)
		at.Offset, at.Time = at.Offset+int64(size), at.Time+int64(duration)
	}
	return append(entries, at), trackID, timescale
}

// ReadMfra returns the fragments that the mfra box b lists for a track, in the track's timescale (ISO/IEC 14496-12
// §8.8.10). Their offsets increase.
func ReadMfra(b []byte, trackID uint32) (entries []FragmentIndexEntry) {
	for x := range boxes(Find(b, "mfra")) {
		r := readFullBox(x.Payload)
		if x.Type != "tfra" || r.uint32() != trackID {
			continue
		}
		widths := int(r.uint32())
		numbers := widths>>4&3 + widths>>2&3 + widths&3 + 3 // bytes that locate the sample in its fragment
		for range r.count(8 + 8*int(min(r.version, 1)) + numbers) {
			e := FragmentIndexEntry{Time: r.versioned(), Offset: r.versioned(), IsSync: true}
			if r.bytes(numbers); entries == nil || entries[len(entries)-1].Offset < e.Offset {
				entries = append(entries, e)
			}
		}
	}
	return entries
}
