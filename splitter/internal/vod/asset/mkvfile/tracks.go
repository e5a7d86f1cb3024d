package mkvfile

import (
	"cmp"
	"context"
	"encoding/binary"
	"math/big"
	"slices"
	"strings"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/vp9"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/vod/asset/index"
)

// A track is a video or audio track of a Matroska file.
type track struct {
	index.Track
	source *matroska.Track

	// Audio frames usually start a whole number of samplesPerFrame after origin, in ticks.
	origin, samplesPerFrame int64
	foreignTicks            func(previous, frame []byte) int // the duration of a frame with a ForeignFormat
}

// selectTracks selects a video track and all audio tracks, with the main audio first. It returns the tracks that it
// leaves out, with the reason as their Omission.
func (r *reader) selectTracks(head firstBlocks) (omitted []index.TrackInfo) {
	omit := func(x *matroska.Track, reason string) {
		omitted = append(omitted, index.TrackInfo{Track: x.Track, Format: x.Format(), Omission: reason})
	}
	var enabled, disabled []track
	for _, x := range r.file.Tracks {
		if x.HasText() && x.Obstacle == "" {
			continue
		}
		switch t, reason := newTrack(x, head[x]); {
		case t == nil:
			omit(x, reason)
		case x.IsEnabled:
			enabled = append(enabled, *t)
		default:
			disabled = append(disabled, *t)
		}
	}
	r.tracks = mainFirst(append(enabled, disabled...), omit)
	for len(r.tracks) > 0 && head[r.tracks[0].source] == nil {
		omit(r.tracks[0].source, index.NoEarlyFrames)
		r.tracks = r.tracks[1:]
	}
	return omitted
}

// mainFirst returns the main video and audio, and then the other audio in the order that its keys have always had.
func mainFirst(all []track, omit func(*matroska.Track, string)) (sorted []track) {
	var labels []media.Track
	for _, t := range all {
		labels = append(labels, t.Track.Track)
	}
	main := media.SelectMain(labels)
	for _, i := range main {
		all[i].IsReselected = index.IsReselected(labels, i, index.FormerFileRanks)
		sorted = append(sorted, all[i])
	}
	for _, i := range index.FormerOrder(labels, index.FormerFileRanks) {
		if !slices.Contains(main, i) {
			sorted = append(sorted, all[i])
		}
	}
	for i, t := range all {
		if !t.IsAudio() && i != main[0] {
			omit(t.source, index.SecondVideo)
		}
	}
	return sorted
}

// newTrack describes a video or audio track, given its first blocks, or else says why it is left out.
func newTrack(x *matroska.Track, blocks []matroska.Block) (t *track, reason string) {
	describe := describerOf(x)
	switch {
	case x.Obstacle != "":
		return nil, x.Obstacle
	case x.HasImageSubtitles():
		return nil, index.ImageSubtitles
	case describe == nil:
		return nil, index.Unsupported
	}
	var first [][]byte
	if blocks != nil {
		first = blocks[0].Frames()
	}
	t = describe(x, append(first, nil)[0])
	canStartLate := t != nil && t.Silence.Duration > 0
	switch {
	case first == nil && !canStartLate:
		return nil, index.NoEarlyFrames
	case t == nil:
		return nil, "has an invalid or unsupported configuration"
	}
	t.SetLabels(x.Track)
	return t, ""
}

// addTracks gives an asset its tracks and alternates, and notes those that are left out.
func (r *reader) addTracks(a *index.Builder, omitted []index.TrackInfo) {
	for i, t := range r.tracks {
		if slices.ContainsFunc(a.Tracks, index.Track.IsAudio) {
			a.AddAudio(t.Track, r, i)
		} else {
			a.Tracks = append(a.Tracks, t.Track)
		}
	}
	a.SetInitSegment()
	a.TextRevision = index.TextRevision
	for _, x := range r.file.Tracks {
		if x.HasText() && x.Obstacle == "" {
			info := index.TrackInfo{Track: x.Track, Format: x.Format()}
			a.AddText(info, func(ctx context.Context, f index.File, n int) ([]media.Cue, error) {
				return r.readCues(rangesOf(ctx, f), x, a.Segments[n])
			})
		}
	}
	for _, x := range omitted {
		a.Tracks[0].Omit(x.Track, x.Format, x.Omission)
	}
}

func noTrackError(omitted []index.TrackInfo) error {
	message := "no video or audio track can be played"
	for _, x := range omitted[:min(len(omitted), index.MaxWarnings)] {
		message += "; the " + x.Format + " " + x.Omission
	}
	return index.FormatError(message)
}

// A describeFunc describes a track, given its first keyframe, which may be nil. It returns nil if it cannot.
type describeFunc func(x *matroska.Track, frame []byte) *track

// describerOf returns nil for a video or audio codec that is not supported.
func describerOf(x *matroska.Track) describeFunc {
	switch id := x.CodecID; {
	case x.Kind == media.Video && videoTypes[id] != [2]string{}:
		return describeVideo
	case x.Kind != media.Audio:
		return nil
	case strings.HasPrefix(id, "A_AAC"):
		return describeAAC
	case id == "A_OPUS":
		return describeOpus
	case id == "A_FLAC":
		return describeFLAC
	case strings.HasPrefix(id, "A_AC3"), id == "A_EAC3":
		return describeAC3
	case strings.HasPrefix(id, "A_MPEG/"):
		return describeMPEG
	}
	return nil
}

// videoTypes has the types of the sample entry and of its configuration box, by codec ID.
var videoTypes = map[string][2]string{
	"V_MPEG4/ISO/AVC": {"avc1", "avcC"}, "V_MPEGH/ISO/HEVC": {"hvc1", "hvcC"},
	"V_AV1": {"av01", "av1C"}, "V_VP9": {"vp09", "vpcC"},
}

func describeVideo(x *matroska.Track, frame []byte) *track {
	types, config := videoTypes[x.CodecID], x.CodecPrivate
	if x.CodecID == "V_VP9" {
		var h vp9.Header
		if h.Unmarshal(frame) != nil || h.ColorConfig == nil {
			return nil
		}
		record := codec.VP9Config(&h)[:codec.VP9RecordLen]
		if c := x.Color; c != nil { // a frame has no primaries and no transfer function
			record[3], record[4] = c[5], c[7]
		}
		config = append([]byte{1, 0, 0, 0}, record...) // the version of the box
	}
	entry, framing := bmff.NewVideoEntry(types[0], x.Width, x.Height,
		bmff.Box{Type: types[1], Payload: config}, bmff.Box{Type: "colr", Payload: x.Color},
		bmff.Box{Type: "mdcv", Payload: x.MasteringDisplay}, bmff.Box{Type: "clli", Payload: x.LightLevel})
	if h, v := pixelAspect(x); h != v {
		entry.AddChild(&box.PaspBox{HSpacing: h, VSpacing: v})
	}
	t := index.NewTrack(entry, 90000)
	if t == nil {
		return nil
	}
	t.Framing, t.Matrix = framing, x.Matrix
	return &track{Track: *t, source: x}
}

// pixelAspect returns the ratio that a track's display size implies, in lowest terms.
func pixelAspect(x *matroska.Track) (horizontal, vertical uint32) {
	h, v := int64(x.DisplayWidth)*int64(x.Height), int64(x.DisplayHeight)*int64(x.Width)
	if h == 0 || v == 0 {
		return 1, 1
	}
	r := big.NewRat(h, v)
	return uint32(r.Num().Int64()), uint32(r.Denom().Int64())
}

func describeAudio(x *matroska.Track, entry audioentry.Entry, rate, samplesPerFrame int) *track {
	if rate <= 0 || samplesPerFrame <= 0 {
		return nil
	}
	t := index.NewTrack(entry.AudioSampleEntryBox, rate)
	if t == nil {
		return nil
	}
	return &track{Track: *t, source: x, samplesPerFrame: int64(samplesPerFrame)}
}

func describeAAC(x *matroska.Track, _ []byte) *track {
	config := x.CodecPrivate
	if strings.Contains(x.CodecID, "/LC") && len(config) == 0 { // an early ID such as A_AAC/MPEG4/LC
		c := mpeg4audio.AudioSpecificConfig{
			Type: mpeg4audio.ObjectTypeAACLC, SampleRate: x.SampleRate, ChannelCount: x.Channels,
		}
		config, _ = c.Marshal()
	}
	c, ok := codec.ParseAACConfig(config)
	if !ok {
		return nil
	}
	entry := audioentry.AAC(config, c.SampleRate)
	entry.Esds.DecConfigDescriptor.DecSpecificInfo.DecConfig = config // NewTrack moves a PCE in band
	return describeAudio(x, entry, c.SampleRate, codec.AACFrameSamples(&c))
}

func describeOpus(x *matroska.Track, frame []byte) *track {
	const channelsAt, mappingAt = 9, 19 // in OpusHead (RFC 7845 §5.1)
	var mapping codec.OpusMapping
	if head := x.CodecPrivate; len(head) > mappingAt && head[mappingAt] > 1 {
		size := 2 + int(head[channelsAt])
		if size == 2 || len(head) < mappingAt+size {
			return nil
		}
		mapping = head[mappingAt:][:size]
	}
	return describeAudio(x, audioentry.Opus(mapping), 48000, cmp.Or(frames.OpusTicks(frame), 960))
}

func describeFLAC(x *matroska.Track, _ []byte) *track {
	const infoAt, infoSize = 8, 34 // STREAMINFO (RFC 9639 §8.2)
	if len(x.CodecPrivate) < infoAt+infoSize {
		return nil
	}
	info := x.CodecPrivate[infoAt:][:infoSize]
	rate, blockSize := int(binary.BigEndian.Uint32(info[10:])>>12), int(binary.BigEndian.Uint16(info[2:]))
	return describeAudio(x, audioentry.FLAC(info, rate, int(info[12]>>1&7)+1), rate, blockSize)
}

func describeAC3(x *matroska.Track, frame []byte) *track {
	h, ok := codec.ParseAC3(frame)
	if !ok || h.Size > len(frame) {
		return nil
	}
	return describeAudio(x, audioentry.AC3(frame), h.Rate, h.Samples)
}

func describeMPEG(x *matroska.Track, frame []byte) *track {
	h, ok := frames.MPEGHeader(frame)
	if !ok {
		return nil
	}
	return describeAudio(x, audioentry.MPEG(&h), h.Rate, h.Samples)
}

// frameTicks returns the duration of an audio frame.
func (t *track) frameTicks(frame []byte) int {
	if t.foreignTicks != nil {
		return t.foreignTicks(nil, frame)
	}
	if t.Codec == media.Opus {
		return cmp.Or(frames.OpusTicks(frame), int(t.samplesPerFrame))
	}
	return int(t.samplesPerFrame)
}

// blockDuration returns the duration of a block, or a guess for video that declares none.
func (t *track) blockDuration(b *matroska.Block) time.Duration {
	if !t.IsAudio() {
		return cmp.Or(min(b.Duration, maxBlockSkew), time.Second/25)
	}
	ticks := 0
	for _, frame := range b.Frames() {
		ticks += t.frameTicks(frame)
	}
	return rtp.Duration(int64(ticks), t.ClockRate)
}

// isKeyBlock reports whether decoding can start at a block. Muxers often flag audio wrongly.
func (t *track) isKeyBlock(b *matroska.Block) bool { return b.IsKey || t.IsAudio() }

// snap is unround for a DTS in MP4, which cannot be negative.
func (t *track) snap(at time.Duration) int64 { return max(t.unround(at), 0) }

// unround converts the time of an audio frame to ticks, and undoes its rounding.
func (t *track) unround(at time.Duration) int64 {
	ticks := rtp.Ticks(at, t.ClockRate)
	exact := t.origin + (ticks-t.origin+t.samplesPerFrame/2)/t.samplesPerFrame*t.samplesPerFrame
	if rtp.Duration(exact-ticks, t.ClockRate).Abs() <= blockRounding {
		ticks = exact
	}
	return ticks
}

// precedesStart reports whether b is a leading frame of the track's first keyframe. A file that was cut from an open
// GOP lacks the frames that it refers to.
func (t *track) precedesStart(b *matroska.Block, keyframe time.Duration) bool {
	return b.Track == t.source && !t.IsAudio() && b.Time < keyframe
}
