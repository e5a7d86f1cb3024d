package asset

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/Eyevinn/mp4ff/hevc"
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
	"weir/splitter/mp4"
)

// A selectedTrak is the trak box of a selected track, with its edit list.
type selectedTrak struct {
	*bmff.Trak
	bmff.EditListEntry // the first of edits
	edits              []bmff.EditListEntry
}

// selectTracks selects one video and one audio track with supported codecs, in the order of trakRank.
func (a *Asset) selectTracks(m *bmff.Movie) (selected []selectedTrak, err error) {
	traks := slices.Clone(m.Traks)
	if !m.IsFragmented && slices.ContainsFunc(traks, func(t *bmff.Trak) bool { return t.SampleCount() > 0 }) {
		traks = slices.DeleteFunc(traks, func(t *bmff.Trak) bool {
			return t.SampleCount() == 0 && len(t.Table("stts", 2)) == 0 // an empty track
		})
	}
	traks = slices.DeleteFunc(traks, func(t *bmff.Trak) bool {
		one, err := trakTrack(t)
		return one == nil && err == nil // an unsupported codec
	})
	main, _ := media.SelectMain(traks, func(t *bmff.Trak) media.Kind { return t.Kind }, trakRank)
	for _, t := range main {
		one, err := trakTrack(t)
		if err != nil {
			return nil, malformed("%v", err)
		}
		edits, err := t.Edits()
		if err != nil {
			return nil, malformed("%v", err)
		}
		a.tracks, selected = append(a.tracks, *one), append(selected, selectedTrak{t, edits[0], edits})
	}
	if selected == nil {
		return nil, malformed("%v", m.NoTrackError())
	}
	a.setInitSegment()
	return selected, nil
}

// setInitSegment sets Head from the tracks.
func (a *Asset) setInitSegment() {
	var all []*mp4.TrackConfig
	for _, t := range a.tracks {
		all = append(all, new(t.TrackConfig))
	}
	a.Head = mp4.InitSegmentOf(all...)
}

// trakRank is lower for a track that is preferred: for the main audio, then for common audio codecs, and then for
// enabled tracks.
func trakRank(t *bmff.Trak) int {
	return 8*t.Rank() + 2*rareAudioRank(t) + int(bit(!t.IsEnabled))
}

// trakTrack describes a trak box. It returns nil for an unsupported codec.
//
// Concatenated files have several sample entries, but players get only the first. If they differ in their parameter
// sets, each keyframe gets its own.
func trakTrack(trak *bmff.Trak) (first *track, err error) {
	sets, isUniform := make([][]byte, len(trak.Entries)), true
	var firstEntry box.Box
	for _, k := range usedEntries(trak) {
		entry, framing, err := trak.Entries[k].Decode()
		if err != nil {
			return nil, err
		}
		t := newTrack(entry, trak.Timescale)
		if t == nil && first == nil {
			return nil, nil
		} else if t != nil {
			t.id, t.Matrix, t.framing = trak.ID, trak.Matrix, framing
			t.setLabels(trak.Labels())
		}
		switch {
		case first == nil:
			first, firstEntry = t, entry
		case t != nil && first.isCompatible(*t):
		case t != nil && framing != 0 && framing == first.framing && t.Codec.RTP() == first.Codec.RTP():
			isUniform = false
		case trak.SampleCount() > 0:
			return nil, errors.New("the sample entries differ in codec or resolution; re-encode the file")
		default:
			continue // fragments rarely use it
		}
		for _, set := range t.config.Sets {
			sets[k] = codec.AppendNAL(sets[k], set)
		}
	}
	if x, ok := firstEntry.(*box.VisualSampleEntryBox); ok && !isUniform {
		if x.AvcC != nil {
			x.SetType("avc3")
		}
		first.inBandSets = sets
		first.describe(x)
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

// setLabels takes what a player's menu shows from another description of the track.
func (t *track) setLabels(l media.Track) {
	t.Kind = cmp.Or(t.Kind, l.Kind)
	t.Language, t.Role, t.Label, t.IsDefault = l.Language, l.Role, l.Label, l.IsDefault
}

// normalize returns a sample in the form that the init segment declares. entry is the index of its sample entry.
func (t *track) normalize(data []byte, entry uint8, isKey bool) []byte {
	if t.layout.HasPCE() && len(data) > 0 {
		return t.layout.WithPCE(data)
	}
	data = t.framing.Normalize(data)
	if !isKey || int(entry) >= len(t.inBandSets) || codec.HasSPS(t.Codec.RTP(), data) {
		return data
	}
	at := 0
	for nal := range codec.NALUnits(data) {
		if codec.IsDelimiter(t.Codec.RTP(), nal) {
			at = 4 + len(nal) // the access unit delimiter must stay first
		}
		break
	}
	return slices.Concat(data[:at], t.inBandSets[entry], data[at:])
}

// completeEntry copies the first keyframe's parameter sets into a video sample entry that has none.
func (a *Asset) completeEntry(ctx context.Context, f File) error {
	t := &a.tracks[0]
	var sets [][]byte // up to the first keyframe that has them
	isDone := false
	collect := sampleFunc(func(data []byte, isKey bool) {
		if isDone {
			return
		}
		for nal := range codec.NALUnits(data) {
			sets = t.Codec.RTP().UpdateParameterSets(sets, nal)
		}
		isDone = isKey && len(sets) >= 2
	})
	if err := a.readLimited(ctx, f, 0, []int{0}, collect); err != nil {
		return err
	}
	config, err := bmff.NewConfigBox(t.Codec.RTP(), sets)
	if err != nil {
		return errBadParameterSets
	}
	x := t.bareEntry
	a.Plays = a.Plays && (x.AvcC != nil || x.HvcC != nil)
	x.Children = slices.DeleteFunc(x.Children, func(child box.Box) bool { return child.Type() == config.Type() })
	x.AddChild(config)
	if !t.describe(x) {
		return errBadParameterSets
	}
	a.setInitSegment()
	return nil
}

// rareAudioRank returns 1 for audio codecs that many players lack, 2 for those that most lack, and 0 otherwise. Some of
// these players then refuse the video too.
func rareAudioRank(t *bmff.Trak) int {
	entry, _, _ := t.Entries[0].Decode()
	if x, ok := entry.(*box.AudioSampleEntryBox); ok && audioCodec(x) >= "mp4a.A" { // such as DTS and Vorbis
		return 2
	}
	return int(bit(slices.Contains([]string{"ac-3", "ec-3", "fLaC"}, t.Entries[0].Type())))
}

// newTrack returns the track for a sample entry and a timescale, or nil for an unsupported codec.
func newTrack(entry box.Box, rate int) *track {
	t := &track{silence: silenceFor(entry, int64(rate)), warnings: &warningSet{}}
	t.ClockRate, t.SampleRate = rate, rate
	if !t.describe(entry) {
		return nil
	}
	return t
}

// describe sets the fields of t that follow from its sample entry. It reports whether the codec is supported.
func (t *track) describe(entry box.Box) bool {
	t.config, t.bareEntry = decoderConfig(entry), nil
	switch x := entry.(type) {
	case *box.VisualSampleEntryBox:
		t.Kind, t.CodecString = media.Video, videoCodec(x)
		if c := bmff.NALCodec(x); c != rtp.Other {
			params, err := frames.ParseVideoParams(c, t.config.Sets)
			if errors.Is(err, codec.ErrNoParameterSets) {
				t.bareEntry = x
			} else if err == nil && min(x.Width, x.Height) == 0 {
				x.Width, x.Height = uint16(params.Width), uint16(params.Height)
			}
		}
		if t.Width, t.Height = int(x.Width), int(x.Height); t.Width == 0 || t.Height == 0 {
			return false
		}
	case *box.AudioSampleEntryBox:
		t.Channels = channelCount(x, t.config.Config)
		x = t.moveLayoutInBand(x)
		entry, t.Kind, t.CodecString = x, media.Audio, audioCodec(x)
	}
	var b bytes.Buffer
	if t.CodecString == "" || entry.Encode(&b) != nil {
		return false
	}
	t.Codec, t.Entry = media.CodecOf(t.CodecString), b.Bytes()
	return true
}

// channelCount returns the channels of the decoder configuration. Many muxers write 2 in the sample entry itself.
func channelCount(x *box.AudioSampleEntryBox, config []byte) (n int) {
	if aac, ok := media.AACTrack(config); ok && x.Type() == "mp4a" {
		n = aac.Channels
	} else if x.Dac3 != nil {
		n, _ = x.Dac3.ChannelInfo()
	} else if x.Dec3 != nil && len(x.Dec3.EC3Subs) > 0 {
		n, _ = x.Dec3.ChannelInfo()
	}
	return cmp.Or(n, int(x.ChannelCount))
}

// videoCodec returns the RFC 6381 codec string of a sample entry, or "" if no browser supports the codec.
func videoCodec(x *box.VisualSampleEntryBox) string {
	switch {
	case x.AvcC != nil:
		return fmt.Sprintf("%s.%02X%02X%02X", x.Type(), x.AvcC.AVCProfileIndication, x.AvcC.ProfileCompatibility,
			x.AvcC.AVCLevelIndication)
	case x.HvcC != nil:
		x.SetType("hvc1") // AVPlayer rejects hev1, and all parameter sets are in the entry
		return hevc.CodecString("hvc1", hevcProfile(x.HvcC))
	case bmff.NALCodec(x) != rtp.Other:
		return x.Type() // until Asset.completeEntry has found the parameter sets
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

// hevcProfile returns an SPS with the profile, tier and level of a decoder configuration record. It prefers the real
// SPS, because some muxers leave the record's copy empty.
func hevcProfile(c *box.HvcCBox) *hevc.SPS {
	for _, set := range c.GetNalusForType(hevc.NALU_SPS) {
		if sps, err := hevc.ParseSPSNALUnit(set); err == nil {
			return sps
		}
	}
	return &hevc.SPS{ProfileTierLevel: hevc.ProfileTierLevel{
		GeneralProfileSpace: c.GeneralProfileSpace, GeneralTierFlag: c.GeneralTierFlag,
		GeneralProfileIDC: c.GeneralProfileIDC, GeneralProfileCompatibilityFlags: c.GeneralProfileCompatibilityFlags,
		GeneralConstraintIndicatorFlags: c.GeneralConstraintIndicatorFlags, GeneralLevelIDC: c.GeneralLevelIDC,
	}}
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
