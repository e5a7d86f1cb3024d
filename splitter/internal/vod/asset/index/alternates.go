package index

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/subtitle"
)

// A TrackInfo describes a track of the file, whether or not viewers get it.
type TrackInfo struct {
	media.Track        // may have only its kind and labels
	Format      string // such as "DTS audio"
	Omission    string // why the track is left out, as a sentence; empty if it is not
	Warning     string // why its text may be garbled or incomplete, or empty
}

// Name names the track in a message, as in: the DTS audio in "de".
func (t *TrackInfo) Name() string {
	if t.Language == "" {
		return "the " + t.Format
	}
	return fmt.Sprintf("the %s in %q", t.Format, t.Language)
}

// An Alternate is a subtitle track, or an audio track other than the main one. It follows the segments of its asset,
// and has no influence on them.
type Alternate struct {
	TrackInfo
	Revision string // a hash of any source that Asset.Version does not cover, or empty

	audio  Track
	reader SegmentReader
	index  int // of the audio in reader
	cues   CueReader
}

// A CueReader returns at least the cues that overlap segment n, on the asset's timeline.
type CueReader func(ctx context.Context, f File, n int) ([]media.Cue, error)

// Reasons for which a track is left out.
const (
	Unsupported    = "is not supported"
	ImageSubtitles = "is left out, because its subtitles are images"
	NoFrames       = "has no frames"
	NoEarlyFrames  = "has no usable frames at the start of the file"
	SecondVideo    = "is left out, because an asset has one video track"
)

// ErrNoFrames is the error of a track without samples.
const ErrNoFrames = FormatError(NoFrames)

// DamageOf returns the reason for leaving out a track that has failed with err, or "" if the file is not at fault.
func DamageOf(err error) string {
	var cause FormatError
	switch {
	case !errors.As(err, &cause):
		return ""
	case cause == ErrNoFrames:
		return NoFrames
	}
	return "is left out: " + string(cause)
}

// maxAlternates bounds the alternates of an asset, each of which has an index.
const maxAlternates = 64

// AddAudio adds an audio track, which r reads under the given index.
func (a *Builder) AddAudio(t Track, r SegmentReader, index int) {
	x := Alternate{TrackInfo: t.info(), audio: t, reader: r, index: index}
	if t.ForeignFormat == "" {
		a.add(x)
	} else if len(a.Foreign) < maxAlternates {
		x.TrackInfo = omittedInfo(t.Track, t.ForeignFormat, Unsupported)
		a.Foreign = append(a.Foreign, x)
	}
}

// AddText adds a subtitle track, with the builder's TextRevision.
func (a *Builder) AddText(info TrackInfo, read CueReader) {
	info.Kind = media.Text
	a.add(Alternate{TrackInfo: info, Revision: a.TextRevision, cues: read})
}

func (a *Builder) add(x Alternate) {
	x.IsDefault = x.IsDefault && x.Kind == media.Text // the default audio is no alternate
	if a.HasRoomFor(x.Track, x.Format) {
		a.Alternates = append(a.Alternates, x)
	}
}

// HasRoomFor reports whether another alternate may be added. If not, it records the track as left out.
func (a *Builder) HasRoomFor(label media.Track, format string) bool {
	if len(a.Alternates) == maxAlternates {
		a.Tracks[0].Omit(label, format, fmt.Sprintf("exceeds the limit of %d further tracks", maxAlternates))
	}
	return len(a.Alternates) < maxAlternates
}

// Omit records, with the first track of an asset, that another track is left out.
func (t *Track) Omit(label media.Track, format, reason string) {
	if len(t.omitted) < maxAlternates {
		t.omitted = append(t.omitted, omittedInfo(label, format, reason))
	}
}

func omittedInfo(label media.Track, format, reason string) TrackInfo {
	x := TrackInfo{Track: label, Format: format}
	x.Omission = x.Name() + " " + reason
	return x
}

func (t *Track) info() TrackInfo {
	name, _, _ := strings.Cut(t.CodecString, ".")
	if strings.HasPrefix(t.CodecString, "mp4a.40.") {
		name = "AAC"
	}
	return TrackInfo{Track: t.Track, Format: bmff.EntryName(name) + " " + string(t.Kind)}
}

// CheckPlayable returns a FormatError if an asset has only Foreign audio. Its one track then just times the segments.
func CheckPlayable(a *Asset) error {
	if format := a.tracks[0].ForeignFormat; format != "" {
		return Malformed("the %s is not supported, except in on-demand HLS and DASH with audio conversion", format)
	}
	return nil
}

// playableTracks returns the tracks of AllTracks.
func (a *Asset) playableTracks() []Track {
	if a.tracks[0].ForeignFormat != "" {
		return nil
	}
	return a.tracks
}

// MainAudio returns the audio track of AllTracks as an alternate, and its index. That is -1 if there is none.
func (a *Asset) MainAudio() (x Alternate, index int) {
	if index = slices.IndexFunc(a.playableTracks(), Track.IsAudio); index >= 0 {
		x = Alternate{TrackInfo: a.tracks[index].info(), audio: a.tracks[index], reader: a.reader, index: index}
		x.IsDefault, x.audio.Bitrate = true, a.TrackBitrate(index)
	}
	return x, index
}

// TrackInfos describes all tracks of the file: those of AllTracks, the alternates, and those that are left out.
func (a *Asset) TrackInfos() (all []TrackInfo) {
	for _, t := range a.playableTracks() {
		x := t.info()
		x.IsDefault = true
		all = append(all, x)
	}
	for _, x := range a.Alternates {
		all = append(all, x.TrackInfo)
	}
	for _, c := range a.eventCodecs {
		t := media.Track{Kind: media.Data, Codec: c}
		all = append(all, TrackInfo{Track: t, Format: StreamFormat(t)})
	}
	return append(all, a.tracks[0].omitted...)
}

// IsSame reports whether two assets have the same version and the same alternates.
func (a *Asset) IsSame(o *Asset) bool {
	isSame := func(x, y Alternate) bool { return x.Revision == y.Revision }
	return a.Version == o.Version && slices.EqualFunc(a.Alternates, o.Alternates, isSame)
}

// Describe returns the alternate for a manifest. The sample rate of audio is its timescale, unless the sample entry
// contradicts that. For HE-AAC, the entry may have half of the rate.
func (x *Alternate) Describe() manifest.Track {
	if x.Kind == media.Text {
		return manifest.Track{Track: x.Track}
	}
	c, rate := x.audio.TrackConfig, cmp.Or(max(x.audio.Bitrate, 0), typicalAudioBitrate)
	c.SampleRate = x.audio.Decoder.Hertz
	if c.SampleRate == 0 || c.ClockRate == 2*c.SampleRate {
		c.SampleRate = c.ClockRate
	}
	return manifest.Track{Track: x.Track, Init: mp4.InitSegmentOf(&c), Bandwidth: rate, AverageBandwidth: rate}
}

// InitSegment returns the init segment of the audio, or of the subtitles as wvtt.
func (x *Alternate) InitSegment() []byte {
	if x.Kind == media.Text {
		return subtitle.WVTTInit(x.Language)
	}
	return mp4.InitSegmentOf(&x.audio.TrackConfig).Bytes
}

// MuxAudio is MuxSegmentParts for one of the Alternates.
func (a *Asset) MuxAudio(ctx context.Context, from File, n int, x *Alternate) ([][]byte, error) {
	var sink mp4.FragmentBuilder
	err := a.ReadAudio(ctx, from, n, x, &sink)
	return sink.FragmentParts(int64(n) + 1), err
}

// ReadAudio is Samples for one audio track.
func (a *Asset) ReadAudio(ctx context.Context, from File, n int, x *Alternate, to SampleSink) error {
	return a.limit(n, to, func(sink SampleSink) error {
		return x.reader.ReadSegment(ctx, from, n, []int{x.index}, sink)
	})
}

// Cues returns at least the cues of a subtitle track that overlap segment n, which must exist.
func (x *Alternate) Cues(ctx context.Context, from File, n int) ([]media.Cue, error) {
	return x.cues(ctx, from, n)
}

// Sidecar returns the alternate for subtitles from another file, whose times count from the start of the presentation.
func (a *Asset) Sidecar(info TrackInfo, revision string, parse func() []media.Cue) Alternate {
	read := func(_ context.Context, _ File, n int) ([]media.Cue, error) {
		cues, s, start := parse(), a.Segments[n], a.Segments[0].Begins+a.LeadIn
		return ShiftCues(subtitle.Overlapping(cues, s.Begins-start-time.Second, s.End()-start+time.Second), start), nil
	}
	return Alternate{TrackInfo: info, Revision: revision, cues: read}
}

// ShiftCues delays cues in place.
func ShiftCues(cues []media.Cue, by time.Duration) []media.Cue {
	for i := range cues {
		cues[i].Start += by
		cues[i].End += by
	}
	return cues
}

// UntilNext takes cues that each last until a different one, and cuts them to a segment, since that may be far away.
func UntilNext(all []media.Cue, s Segment) (cues []media.Cue) {
	isSame := func(a, b media.Cue) bool { return a.Text == b.Text && a.Settings == b.Settings }
	for _, c := range slices.CompactFunc(all, isSame) {
		c.Start = min(max(c.Start, s.Begins), s.End()).Round(time.Millisecond)
		c.End = s.End().Round(time.Millisecond)
		if n := len(cues); n > 0 {
			cues[n-1].End = c.Start
		}
		cues = append(cues, c)
	}
	return cues
}

// CueLookback is how long before a segment the search for its cues begins, where they have no index. A cue that lasts
// longer may end early in DASH, and is missing after a seek in HLS.
const CueLookback = 10 * time.Second

// WithEarlierCues makes a CueReader of a function that returns only the cues that start in a segment.
func (a *Builder) WithEarlierCues(read CueReader) CueReader {
	return func(ctx context.Context, f File, n int) (all []media.Cue, err error) {
		const maxSegments = 4
		for k := max(0, n-maxSegments); k <= n; k++ {
			if a.Segments[k].End() <= a.Segments[n].Begins-CueLookback {
				continue
			}
			cues, err := read(ctx, f, k)
			if err != nil {
				return nil, err
			}
			all = append(all, cues...)
		}
		return all, nil
	}
}

// StreamFormat returns TrackInfo.Format for an elementary stream.
func StreamFormat(t media.Track) string {
	name := strings.TrimPrefix(codec.Name(string(t.Codec)), "X-")
	if t.Codec == media.WebVTT || t.Codec == media.Teletext {
		name = "teletext"
	}
	return name + " " + media.KindNames[t.Kind]
}
