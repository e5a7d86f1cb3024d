package asset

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

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/audioentry"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/format/media"
)

// A matroskaTrack is a video or audio track of a Matroska file.
type matroskaTrack struct {
	track
	source *matroska.Track

	// Audio frames usually start a whole number of samplesPerFrame after origin, in ticks.
	origin, samplesPerFrame int64
}

// selectTracks selects a video track and all audio tracks, with the main audio first. It returns the tracks that it
// leaves out, with the reason as their Omission.
func (r *matroskaReader) selectTracks(head matroskaHead) (omitted []TrackInfo) {
	omit := func(x *matroska.Track, reason string) {
		omitted = append(omitted, TrackInfo{x.Track, x.Format(), reason})
	}
	for _, x := range r.file.Tracks {
		if x.HasText() && x.Obstacle == "" {
			continue
		}
		if t, reason := newMatroskaTrack(x, head[x]); t != nil {
			r.tracks = append(r.tracks, *t)
		} else {
			omit(x, reason)
		}
	}
	main, others := media.SelectMain(r.tracks, func(t matroskaTrack) media.Kind { return t.Kind }, matroskaTrack.rank)
	for ; len(others) > 0 && !others[0].isAudio(); others = others[1:] {
		omit(others[0].source, secondVideo)
	}
	r.tracks = append(main, others...)
	for len(r.tracks) > 0 && head[r.tracks[0].source] == nil {
		omit(r.tracks[0].source, noEarlyFrames)
		r.tracks = r.tracks[1:]
	}
	return omitted
}

// rank is lower for what trakRank prefers, and then for a default track.
func (t matroskaTrack) rank() (rank int) {
	x, isRare := t.source, slices.Contains([]media.Codec{media.AC3, media.EAC3, media.FLAC}, t.Codec)
	for _, isWorse := range []bool{x.Role != media.Main, isRare, !x.IsEnabled, !x.IsDefault} {
		rank = 2*rank + int(bit(isWorse))
	}
	return rank
}

// newMatroskaTrack describes a video or audio track, given its first blocks, or else says why it is left out.
func newMatroskaTrack(x *matroska.Track, blocks []matroska.Block) (t *matroskaTrack, reason string) {
	describe := matroskaCodecOf(x)
	switch {
	case x.Obstacle != "":
		return nil, x.Obstacle
	case x.HasImageSubtitles():
		return nil, imageSubtitles
	case describe == nil:
		return nil, unsupported
	}
	var first [][]byte
	if blocks != nil {
		first = blocks[0].Frames()
	}
	t = describe(x, append(first, nil)[0])
	canStartLate := t != nil && t.silence.duration > 0
	switch {
	case first == nil && !canStartLate:
		return nil, noEarlyFrames
	case t == nil:
		return nil, "has an invalid or unsupported configuration"
	}
	t.setLabels(x.Track)
	return t, ""
}

// addTracks gives an asset its tracks and alternates, and notes those that are left out.
func (r *matroskaReader) addTracks(a *Asset, omitted []TrackInfo) {
	for i, t := range r.tracks {
		if slices.ContainsFunc(a.tracks, track.isAudio) {
			a.addAudio(t.track, r, i)
		} else {
			a.tracks = append(a.tracks, t.track)
		}
	}
	a.setInitSegment()
	for _, x := range r.file.Tracks {
		if x.HasText() && x.Obstacle == "" {
			a.addText(x.Track, x.Format(), func(ctx context.Context, f File, n int) ([]media.Cue, error) {
				return r.readCues(rangesOf(ctx, f), x, a.Segments[n])
			})
		}
	}
	for _, x := range omitted {
		a.tracks[0].omit(x.Track, x.Format, x.Omission)
	}
}

func noTrackError(omitted []TrackInfo) error {
	message := "no video or audio track can be played"
	for _, x := range omitted[:min(len(omitted), maxWarnings)] {
		message += "; the " + x.Format + " " + x.Omission
	}
	return FormatError(message)
}

// A matroskaCodec describes a track, given its first keyframe, which may be nil. It returns nil if it cannot.
type matroskaCodec func(x *matroska.Track, frame []byte) *matroskaTrack

// matroskaCodecOf returns nil for a video or audio codec that is not supported.
func matroskaCodecOf(x *matroska.Track) matroskaCodec {
	switch id := x.CodecID; {
	case x.Kind == media.Video && matroskaVideoTypes[id] != [2]string{}:
		return matroskaVideo
	case x.Kind != media.Audio:
		return nil
	case strings.HasPrefix(id, "A_AAC"):
		return matroskaAAC
	case id == "A_OPUS":
		return matroskaOpus
	case id == "A_FLAC":
		return matroskaFLAC
	case strings.HasPrefix(id, "A_AC3"), id == "A_EAC3":
		return matroskaAC3
	case strings.HasPrefix(id, "A_MPEG/"):
		return matroskaMPEG
	}
	return nil
}

// matroskaVideoTypes has the types of the sample entry and of its configuration box, by codec ID.
var matroskaVideoTypes = map[string][2]string{
	"V_MPEG4/ISO/AVC": {"avc1", "avcC"}, "V_MPEGH/ISO/HEVC": {"hvc1", "hvcC"},
	"V_AV1": {"av01", "av1C"}, "V_VP9": {"vp09", "vpcC"},
}

func matroskaVideo(x *matroska.Track, frame []byte) *matroskaTrack {
	types, config := matroskaVideoTypes[x.CodecID], x.CodecPrivate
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
	t := newTrack(entry, 90000)
	if t == nil {
		return nil
	}
	t.framing = framing
	return &matroskaTrack{track: *t, source: x}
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

func matroskaAudio(x *matroska.Track, entry audioentry.Entry, rate, samplesPerFrame int) *matroskaTrack {
	if rate <= 0 || samplesPerFrame <= 0 {
		return nil
	}
	t := newTrack(entry.AudioSampleEntryBox, rate)
	if t == nil {
		return nil
	}
	return &matroskaTrack{track: *t, source: x, samplesPerFrame: int64(samplesPerFrame)}
}

func matroskaAAC(x *matroska.Track, _ []byte) *matroskaTrack {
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
	entry.Esds.DecConfigDescriptor.DecSpecificInfo.DecConfig = config // newTrack moves a PCE in band
	return matroskaAudio(x, entry, c.SampleRate, codec.AACFrameSamples(&c))
}

func matroskaOpus(x *matroska.Track, frame []byte) *matroskaTrack {
	const channelsAt, mappingAt = 9, 19 // in OpusHead (RFC 7845 §5.1)
	var mapping codec.OpusMapping
	if head := x.CodecPrivate; len(head) > mappingAt && head[mappingAt] > 1 {
		size := 2 + int(head[channelsAt])
		if size == 2 || len(head) < mappingAt+size {
			return nil
		}
		mapping = head[mappingAt:][:size]
	}
	return matroskaAudio(x, audioentry.Opus(mapping), 48000, cmp.Or(frames.OpusTicks(frame), 960))
}

func matroskaFLAC(x *matroska.Track, _ []byte) *matroskaTrack {
	const infoAt, infoSize = 8, 34 // STREAMINFO (RFC 9639 §8.2)
	if len(x.CodecPrivate) < infoAt+infoSize {
		return nil
	}
	info := x.CodecPrivate[infoAt:][:infoSize]
	rate, blockSize := int(binary.BigEndian.Uint32(info[10:])>>12), int(binary.BigEndian.Uint16(info[2:]))
	return matroskaAudio(x, audioentry.FLAC(info, rate, int(info[12]>>1&7)+1), rate, blockSize)
}

func matroskaAC3(x *matroska.Track, frame []byte) *matroskaTrack {
	h, ok := codec.ParseAC3(frame)
	if !ok || h.Size > len(frame) {
		return nil
	}
	return matroskaAudio(x, audioentry.AC3(frame), h.Rate, h.Samples)
}

func matroskaMPEG(x *matroska.Track, frame []byte) *matroskaTrack {
	h, ok := frames.MPEGHeader(frame)
	if !ok {
		return nil
	}
	return matroskaAudio(x, audioentry.MPEG(&h), h.Rate, h.Samples)
}

// frameTicks returns the duration of an audio frame.
func (t *matroskaTrack) frameTicks(frame []byte) int {
	if t.Codec == media.Opus {
		return cmp.Or(frames.OpusTicks(frame), int(t.samplesPerFrame))
	}
	return int(t.samplesPerFrame)
}

// blockDuration returns the duration of a block, or a guess for video that declares none.
func (t *matroskaTrack) blockDuration(b *matroska.Block) time.Duration {
	if !t.isAudio() {
		return cmp.Or(min(b.Duration, maxBlockSkew), time.Second/25)
	}
	ticks := 0
	for _, frame := range b.Frames() {
		ticks += t.frameTicks(frame)
	}
	return rtp.Duration(int64(ticks), t.ClockRate)
}

// isKeyBlock reports whether decoding can start at a block. Muxers often flag audio wrongly.
func (t *matroskaTrack) isKeyBlock(b *matroska.Block) bool { return b.IsKey || t.isAudio() }

// snap converts the time of an audio frame to ticks, and undoes its rounding.
func (t *matroskaTrack) snap(at time.Duration) int64 {
	ticks := rtp.Ticks(at, t.ClockRate)
	exact := t.origin + (ticks-t.origin+t.samplesPerFrame/2)/t.samplesPerFrame*t.samplesPerFrame
	if rtp.Duration(exact-ticks, t.ClockRate).Abs() <= blockRounding {
		ticks = exact
	}
	return max(ticks, 0)
}

// precedesStart reports whether b is a leading frame of the track's first keyframe. A file that was cut from an open
// GOP lacks the frames that it refers to.
func (t *matroskaTrack) precedesStart(b *matroska.Block, keyframe time.Duration) bool {
	return b.Track == t.source && !t.isAudio() && b.Time < keyframe
}
