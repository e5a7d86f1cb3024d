package bmff

import (
	"encoding/binary"
	"fmt"
	"slices"

	box "github.com/Eyevinn/mp4ff/mp4"
)

// A Fragment is a decoded moof box.
type Fragment struct {
	SampleCount int // summed over all tracks

	moof     *box.MoofBox
	defaults TrackDefaults
}

// DecodeFragment decodes the moof box in b, which is at offset in its file. It fails before allocating anything if
// the box declares more than maxSamples samples: a trun box of 16 bytes can declare a thousand.
func DecodeFragment(b []byte, offset int64, defaults TrackDefaults, maxSamples int) (*Fragment, error) {
	n, err := countSamples(b, "moof", "traf")
	if err != nil {
		return nil, err
	}
	if n > int64(maxSamples) {
		return nil, fmt.Errorf("%w: too many samples in one segment", errMalformed)
	}
	moof, err := Decode[*box.MoofBox](b, offset)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(moof.Trafs, func(t *box.TrafBox) bool { return t.Tfhd == nil }) {
		return nil, fmt.Errorf("%w: a fragment has no tfhd box", errMalformed)
	}
	return &Fragment{int(n), moof, defaults}, nil
}

// countSamples sums the sample counts of the trun boxes in b. path lists the types of the boxes that enclose them,
// outermost first.
func countSamples(b []byte, path ...string) (n int64, err error) {
	for x, err := range boxes(b) {
		switch {
		case err != nil:
			return 0, err
		case len(path) > 0 && x.Type == path[0]:
			below, err := countSamples(x.Payload, path[1:]...)
			if err != nil {
				return 0, err
			}
			n += below
		case x.Type == "trun" && len(x.Payload) >= 8:
			n += int64(binary.BigEndian.Uint32(x.Payload[4:]))
		}
	}
	return n, nil
}

// HasDecodeTimes reports whether every track in the fragment has a tfdt box.
func (f *Fragment) HasDecodeTimes() bool {
	return !slices.ContainsFunc(f.moof.Trafs, func(t *box.TrafBox) bool { return t.Tfdt == nil })
}

// A FragmentSample is a trun entry with its defaults applied.
type FragmentSample struct {
	box.Sample
	Offset int64 // of its data in the file
}

// Slice returns the sample's data from b, which starts at offset in the file. It fails if b does not contain it.
func (s *FragmentSample) Slice(b []byte, offset int64) ([]byte, error) {
	if s.Offset < offset || s.Offset-offset > int64(len(b))-int64(s.Size) {
		return nil, fmt.Errorf("%w: a sample lies outside its segment", errMalformed)
	}
	return b[s.Offset-offset:][:s.Size], nil
}

// Samples returns the samples of a track and the DTS of the first one (ISO/IEC 14496-12 §8.8.7 and §8.8.8).
func (f *Fragment) Samples(trackID uint32) (samples []FragmentSample, dts int64) {
	next := int64(f.moof.StartPos)
	for _, t := range f.moof.Trafs {
		base := next // by default, a track's data follows that of the previous track
		if t.Tfhd.HasBaseDataOffset() {
			base = int64(t.Tfhd.BaseDataOffset)
		} else if t.Tfhd.DefaultBaseIfMoof() {
			base = int64(f.moof.StartPos)
		}
		isWanted := t.Tfhd.TrackID == trackID
		if isWanted && len(samples) == 0 && t.Tfdt != nil {
			dts = int64(t.Tfdt.BaseMediaDecodeTime())
		}
		next = base
		for _, r := range t.Truns {
			r.AddSampleDefaultValues(t.Tfhd, f.defaults[t.Tfhd.TrackID])
			if r.HasDataOffset() {
				next = base + int64(r.DataOffset)
			}
			for _, s := range r.Samples {
				if isWanted {
					samples = append(samples, FragmentSample{s, next})
				}
				next += int64(s.Size)
			}
		}
	}
	return samples, dts
}
