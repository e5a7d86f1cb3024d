package asset

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"weir/splitter/internal/format/bmff"

	"github.com/Eyevinn/mp4ff/hevc"
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/mp4"
)

// A selectedTrak is the trak box of a selected track, with its edit list.
type selectedTrak struct {
	*box.TrakBox
	bmff.EditList
}

// sampleCount returns the number of samples in the moov box. Samples in fragments follow them.
func (t *selectedTrak) sampleCount() int {
	if stsz := t.Mdia.Minf.Stbl.Stsz; stsz != nil {
		return int(stsz.SampleNumber)
	}
	return 0
}

// selectTracks selects one video and one audio track with supported codecs. It prefers common audio codecs, then
// enabled tracks, then file order. moovBox holds the raw bytes of moov.
func (a *Asset) selectTracks(moov *box.MoovBox, moovBox []byte) (selected []selectedTrak, err error) {
	traks := slices.Clone(moov.Traks)
	slices.SortStableFunc(traks, func(x, y *box.TrakBox) int {
		return cmp.Or(rareAudioRank(x)-rareAudioRank(y), disabledRank(x)-disabledRank(y))
	})
	var codecs []string
	for _, typ := range []string{"vide", "soun"} {
		for _, t := range traks {
			if !bmff.IsTrackOf(t, typ) {
				continue
			}
			dropUnusedEntries(t.Mdia.Minf.Stbl)
			s, name := trackInfo(t.Mdia.Minf.Stbl.Stsd)
			if s == nil || t.Mdia.Mdhd.Timescale == 0 {
				codecs = append(codecs, name)
				continue
			}
			s.Rate, s.Matrix = int(t.Mdia.Mdhd.Timescale), trackMatrix(moovBox, slices.Index(moov.Traks, t))
			edits, err := bmff.ReadEditList(moov, t)
			if err != nil {
				return nil, malformed("%v", err)
			}
			if edits.MediaEdits > 1 {
				return nil, malformed("the edit list has several edits, which is not supported; remux the file")
			}
			one := track{TrackInfo: *s, config: decoderConfig(t.Mdia.Minf.Stbl.Stsd), id: t.Tkhd.TrackID}
			if !one.hasUniformEntries(t.Mdia.Minf.Stbl.Stsd) {
				return nil, malformed("the sample entries differ in codec or resolution; re-encode the file")
			}
			a.tracks = append(a.tracks, one)
			selected = append(selected, selectedTrak{t, edits})
			break
		}
	}
	if len(selected) == 0 {
		return nil, malformed("no track has a supported codec; found %q", codecs)
	}
	var all []mp4.TrackInfo
	for _, t := range a.tracks {
		all = append(all, t.TrackInfo)
	}
	a.Head = mp4.NewInitSegment(all)
	return selected, nil
}

// dropUnusedEntries keeps only the sample entries that the moov box's samples use. Concatenated files have several.
// Fragments use the first one.
func dropUnusedEntries(b *box.StblBox) {
	if b.Stsd == nil || b.Stsc == nil || len(b.Stsd.Children) < 2 {
		return
	}
	var used []box.Box
	for i := range b.Stsc.Entries {
		k := int(b.Stsc.GetSampleDescriptionID(i+1)) - 1
		if k >= 0 && k < len(b.Stsd.Children) && !slices.Contains(used, b.Stsd.Children[k]) {
			used = append(used, b.Stsd.Children[k])
		}
	}
	b.Stsd.Children = append(used, b.Stsd.Children[0])[:max(len(used), 1)]
}

// hasUniformEntries reports whether all sample entries are compatible with the first, which is the only one that
// players receive.
func (t track) hasUniformEntries(stsd *box.StsdBox) bool {
	for i := range stsd.Children[1:] {
		next := &box.StsdBox{Children: stsd.Children[i+1:]}
		s, _ := trackInfo(next)
		if s == nil {
			return false
		}
		s.Rate = t.Rate
		if !t.isCompatible(track{TrackInfo: *s, config: decoderConfig(next)}) {
			return false
		}
	}
	return true
}

// rareAudioRank returns 1 for audio codecs that many players lack, and 0 otherwise. Some of these players then refuse
// the video too.
func rareAudioRank(t *box.TrakBox) int {
	if t.Mdia == nil || t.Mdia.Minf == nil || t.Mdia.Minf.Stbl == nil || t.Mdia.Minf.Stbl.Stsd == nil {
		return 0
	}
	for _, x := range t.Mdia.Minf.Stbl.Stsd.Children {
		if slices.Contains([]string{"ac-3", "ec-3", "fLaC"}, x.Type()) {
			return 1
		}
	}
	return 0
}

func disabledRank(t *box.TrakBox) int {
	if t.Tkhd == nil || t.Tkhd.Flags&1 == 0 {
		return 1
	}
	return 0
}

// trackInfo describes the first sample entry, and returns its type. The description is nil for an unsupported codec.
func trackInfo(stsd *box.StsdBox) (s *mp4.TrackInfo, name string) {
	if stsd == nil || len(stsd.Children) == 0 {
		return nil, "nothing"
	}
	s, name = &mp4.TrackInfo{}, stsd.Children[0].Type()
	switch x := stsd.Children[0].(type) {
	case *box.VisualSampleEntryBox:
		s.Codec, s.Width, s.Height = videoCodec(x), int(x.Width), int(x.Height)
		if s.Width == 0 || s.Height == 0 {
			return nil, name
		}
	case *box.AudioSampleEntryBox:
		s.Codec, s.Channels = audioCodec(x), int(x.ChannelCount)
	}
	var b bytes.Buffer
	if s.Codec == "" || stsd.Children[0].Encode(&b) != nil {
		return nil, name
	}
	s.Entry = b.Bytes()
	return s, name
}

// videoCodec returns the RFC 6381 codec string of a sample entry, or "" if no browser supports the codec.
func videoCodec(x *box.VisualSampleEntryBox) string {
	switch {
	case x.AvcC != nil:
		return fmt.Sprintf("%s.%02X%02X%02X", x.Type(), x.AvcC.AVCProfileIndication, x.AvcC.ProfileCompatibility,
			x.AvcC.AVCLevelIndication)
	case x.HvcC != nil:
		sets := x.HvcC.GetNalusForType(hevc.NALU_SPS)
		if len(sets) == 0 {
			return ""
		}
		sps, err := hevc.ParseSPSNALUnit(sets[0])
		if err != nil {
			return ""
		}
		x.SetType("hvc1") // AVPlayer rejects hev1, and all parameter sets are in the entry
		return hevc.CodecString("hvc1", sps)
	case x.Av1C != nil:
		depth, tier := 8, "M"
		if x.Av1C.HighBitdepth == 1 {
			depth += 2 + 2*int(x.Av1C.TwelveBit)
		}
		if x.Av1C.SeqTier0 == 1 {
			tier = "H"
		}
		return fmt.Sprintf("av01.%d.%02d%s.%02d", x.Av1C.SeqProfile, x.Av1C.SeqLevelIdx0, tier, depth)
	case x.VppC != nil && x.Type() == "vp09":
		return fmt.Sprintf("vp09.%02d.%02d.%02d", x.VppC.Profile, x.VppC.Level, x.VppC.BitDepth)
	}
	return ""
}

// audioCodec is like videoCodec for audio.
func audioCodec(x *box.AudioSampleEntryBox) string {
	switch x.Type() {
	case "Opus", "ac-3", "ec-3", "fLaC":
		return x.Type()
	case "mp4a":
		if x.Esds == nil || x.Esds.DecConfigDescriptor == nil {
			return ""
		}
		d := x.Esds.DecConfigDescriptor
		if d.ObjectType != 0x40 {
			return fmt.Sprintf("mp4a.%02X", d.ObjectType)
		}
		if d.DecSpecificInfo == nil || len(d.DecSpecificInfo.DecConfig) < 2 {
			return ""
		}
		config := d.DecSpecificInfo.DecConfig
		typ := int(config[0] >> 3)
		if typ == 31 {
			typ = 32 + int(config[0]&7)<<3 + int(config[1]>>5)
		}
		return fmt.Sprintf("mp4a.40.%d", typ)
	}
	return ""
}
