package bmff

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/Eyevinn/mp4ff/hevc"
	box "github.com/Eyevinn/mp4ff/mp4"
)

// IsTrackOf reports whether t has the given handler type, "vide" or "soun", and all boxes that lead to its sample
// table.
func IsTrackOf(t *box.TrakBox, handler string) bool {
	m := t.Mdia
	return t.Tkhd != nil && m != nil && m.Hdlr != nil && m.Hdlr.HandlerType == handler && m.Mdhd != nil &&
		m.Minf != nil && m.Minf.Stbl != nil
}

// ParameterSets returns copies of the H.264 or H.265 parameter sets of a sample entry, in decoding order.
func ParameterSets(x *box.VisualSampleEntryBox) (sets [][]byte) {
	switch {
	case x.AvcC != nil:
		sets = slices.Concat(x.AvcC.SPSnalus, x.AvcC.PPSnalus)
	case x.HvcC != nil:
		for _, typ := range []hevc.NaluType{hevc.NALU_VPS, hevc.NALU_SPS, hevc.NALU_PPS} {
			sets = append(sets, x.HvcC.GetNalusForType(typ)...)
		}
	}
	for i := range sets {
		sets[i] = bytes.Clone(sets[i])
	}
	return sets
}

// An EditList is the start of a track's edit list, in the track's timescale.
type EditList struct {
	Delay      int64 // total length of the empty edits
	MediaTime  int64 // start of the first media edit
	Duration   int64 // length of the first media edit; 0 means the rest of the track
	MediaEdits int   // number of media edits
}

// maxEditSeconds bounds the times in an edit list, so that sums of them fit in a time.Duration. It is 100 years,
// because some encoders count media time from the Unix epoch.
const maxEditSeconds = 100 * 365 * 24 * 3600

// ReadEditList returns the edit list of t, which must satisfy [IsTrackOf].
func ReadEditList(moov *box.MoovBox, t *box.TrakBox) (e EditList, err error) {
	if t.Edts == nil || len(t.Edts.Elst) == 0 || moov.Mvhd == nil || moov.Mvhd.Timescale == 0 {
		return e, nil
	}
	timescale := float64(t.Mdia.Mdhd.Timescale)
	limit := min(maxEditSeconds*timescale, 1<<61)
	for _, x := range t.Edts.Elst[0].Entries {
		ticks := float64(x.SegmentDuration) * timescale / float64(moov.Mvhd.Timescale)
		switch {
		case x.MediaTime >= 0:
			if e.MediaEdits++; e.MediaEdits == 1 {
				e.MediaTime, e.Duration = x.MediaTime, int64(min(ticks, limit))
			}
		case e.MediaEdits == 0:
			e.Delay += int64(min(ticks, limit+1))
		}
		if float64(max(e.Delay, e.MediaTime)) > limit {
			return e, fmt.Errorf("%w: the edit list is out of range", errMalformed)
		}
	}
	return e, nil
}

// TrackDefaults maps track IDs to the default sample values of their fragments.
type TrackDefaults map[uint32]*box.TrexBox

// ReadTrackDefaults returns the trex boxes of moov.
func ReadTrackDefaults(moov *box.MoovBox) TrackDefaults {
	d := TrackDefaults{}
	if moov.Mvex != nil {
		for _, x := range moov.Mvex.Trexs {
			d[x.TrackID] = x
		}
	}
	return d
}
