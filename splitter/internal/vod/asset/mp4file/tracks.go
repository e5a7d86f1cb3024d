package mp4file

import (
	"errors"
	"slices"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// A selectedTrak is the trak box of a selected track, with its edit list.
type selectedTrak struct {
	*bmff.Trak
	bmff.EditListEntry // the first of edits
	edits              []bmff.EditListEntry
}

// selectTracks selects one video and one audio track with supported codecs.
func selectTracks(a *index.Builder, m *bmff.Movie) (selected []selectedTrak, err error) {
	traks := slices.Clone(m.Traks)
	if !m.IsFragmented && slices.ContainsFunc(traks, func(t *bmff.Trak) bool { return t.SampleCount() > 0 }) {
		traks = slices.DeleteFunc(traks, func(t *bmff.Trak) bool {
			return t.SampleCount() == 0 && len(t.Table("stts", 2)) == 0 // an empty track
		})
	}
	labels := make([]media.Track, len(traks)) // without a kind for an unsupported codec
	for i, t := range traks {
		if one, err := trakTrack(t); one != nil {
			labels[i] = one.Track
		} else if err != nil {
			labels[i] = t.Labels()
		}
	}
	for _, i := range media.SelectMain(labels) {
		t := traks[i]
		one, err := trakTrack(t)
		if err != nil {
			return nil, index.Malformed("%v", err)
		}
		edits, err := t.Edits()
		if err != nil {
			return nil, index.Malformed("%v", err)
		}
		one.IsReselected = index.IsReselected(labels, i, index.FormerFileRanks)
		a.Tracks, selected = append(a.Tracks, *one), append(selected, selectedTrak{t, edits[0], edits})
	}
	if selected == nil {
		return nil, index.Malformed("%v", m.NoTrackError())
	}
	a.SetInitSegment()
	return selected, nil
}

// selectForeignLead selects the track that times a file of only foreign audio. It returns nil for another file.
func selectForeignLead(a *index.Builder, m *bmff.Movie) []selectedTrak {
	isOther := func(t *bmff.Trak) bool { return !isForeign(t) }
	if len(m.Traks) == 0 || slices.ContainsFunc(m.Traks, isOther) {
		return nil
	}
	x, _ := newOtherTrak(a, m.Traks[0])
	if x == nil {
		return nil
	}
	a.Tracks = []index.Track{*x.track}
	a.SetInitSegment()
	return []selectedTrak{x.selectedTrak}
}

// trakTrack describes a trak box. It returns nil for an unsupported codec.
//
// Concatenated files have several sample entries, but players get only the first. If they differ in their parameter
// sets, each keyframe gets its own.
func trakTrack(trak *bmff.Trak) (first *index.Track, err error) {
	sets, isUniform := make([][]byte, len(trak.Entries)), true
	var firstEntry box.Box
	for _, k := range usedEntries(trak) {
		entry, framing, err := trak.Entries[k].Decode()
		if err != nil {
			return nil, err
		}
		t := index.NewTrack(entry, trak.Timescale)
		if t == nil && first == nil {
			return nil, nil
		} else if t != nil {
			t.SourceID, t.Matrix, t.Framing = trak.ID, trak.Matrix, framing
			t.SetLabels(trak.Labels())
		}
		switch {
		case first == nil:
			first, firstEntry = t, entry
		case t != nil && first.IsCompatible(*t):
		case t != nil && framing != 0 && framing == first.Framing && t.Codec.RTP() == first.Codec.RTP():
			isUniform = false
		case trak.SampleCount() > 0:
			return nil, errors.New("the sample entries differ in codec or resolution; re-encode the file")
		default:
			continue // fragments rarely use it
		}
		for _, set := range t.Decoder.Sets {
			sets[k] = codec.AppendNAL(sets[k], set)
		}
	}
	if x, ok := firstEntry.(*box.VisualSampleEntryBox); ok && !isUniform {
		if x.AvcC != nil {
			x.SetType("avc3")
		}
		first.InBandSets = sets
		first.Describe(x)
	}
	return first, nil
}

// usedEntries returns the indexes of the sample entries that a track may use, in the order of their first use.
func usedEntries(t *bmff.Trak) (used []int) {
	var isUsed [256]bool
	if len(t.Entries) > 1 {
		for entry := range slices.Chunk(t.Table("stsc", 3), 3) {
			if k := int(entry[2]) - 1; k >= 0 && k < len(t.Entries) && !isUsed[k] {
				used, isUsed[k] = append(used, k), true
			}
		}
	}
	if used == nil {
		for k := range t.Entries {
			used = append(used, k)
		}
	}
	return used
}

// hasRareAudio reports whether a track has an audio codec that many players lack.
func hasRareAudio(t *bmff.Trak) bool {
	entry, _, _ := t.Entries[0].Decode()
	x, ok := entry.(*box.AudioSampleEntryBox)
	isExotic := ok && index.AudioCodec(x) >= "mp4a.A" // such as DTS and Vorbis
	return isExotic || slices.Contains([]string{"ac-3", "ec-3", "fLaC"}, t.Entries[0].Type())
}
