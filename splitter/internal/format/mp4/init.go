package mp4

import (
	"slices"
	"strings"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A TrackConfig is a track with its MP4 sample entry.
type TrackConfig struct {
	media.Track // its ClockRate is the timescale

	CodecString   string // as in RFC 6381
	SampleRate    int    // of audio, in Hz
	Width, Height int    // of video, in pixels
	Entry         []byte // the sample entry box
	Matrix        []byte // display matrix as in tkhd; nil for the identity
}

// newConfig returns a track without a sample entry.
func newConfig(kind media.Kind, codecString string, timescale, channels int) *TrackConfig {
	t := media.Track{Kind: kind, Codec: media.CodecOf(codecString), ClockRate: timescale, Channels: channels}
	return &TrackConfig{Track: t, CodecString: codecString}
}

// handlers has the type in the hdlr box.
var handlers = map[media.Kind]string{media.Video: "vide", media.Audio: "soun"}

// An InitSegment holds the ftyp and moov boxes that a player needs before the first fragment. It is immutable.
type InitSegment struct {
	Type   string // MIME type with codecs; its "unheard" parameter names omitted audio
	Codecs string // comma-separated RFC 6381 codec strings
	Bytes  []byte

	Width, Height int // in pixels; 0 without video
	Layer         int // MPEG audio layer if that is the only track, or else 0

	configs []*TrackConfig
}

// InitSegmentOf returns an init segment whose tracks are numbered from 1. They must not change afterward.
func InitSegmentOf(configs ...*TrackConfig) *InitSegment {
	var tracks, trex []byte
	var codecs []string
	h := &InitSegment{configs: configs}
	mimeType := "audio/mp4"
	for i, f := range configs {
		tracks = append(tracks, f.trak(trakFields{id: i + 1, tables: emptyTables})...)
		trex = append(trex, fullBox("trex", 0, 0, uint32s(i+1, 1, 0, 0, 0))...)
		codecs = append(codecs, f.CodecString)
		if f.Kind == media.Video {
			mimeType, h.Width, h.Height = "video/mp4", f.Width, f.Height
		}
	}
	h.Codecs = strings.Join(codecs, ",")
	h.Type = mimeType + `; codecs="` + strings.Join(codecs, ", ") + `"`
	h.Bytes = append(box("ftyp", []byte("iso5"), uint32s(512), []byte("iso5iso6mp41")),
		box("moov", mvhd(0, len(configs)), tracks, box("mvex", trex))...)
	return h
}

// Configs returns the tracks, in the order of SplitTracks. The caller must not change them.
func (s *InitSegment) Configs() []*TrackConfig { return s.configs }

// HasVideo reports whether one of the tracks is video.
func (s *InitSegment) HasVideo() bool {
	if s.configs == nil { // another package has filled in the exported fields
		return s.Width > 0
	}
	return slices.ContainsFunc(s.configs, func(c *TrackConfig) bool { return c.Kind == media.Video })
}

// identityMatrix is the display matrix of untransformed video.
var identityMatrix = uint32s(1<<16, 0, 0, 0, 1<<16, 0, 0, 0, 1<<30)

// mvhd returns the movie header for a length in milliseconds, which is 0 in a fragmented file.
func mvhd(length, tracks int) []byte {
	return fullBox("mvhd", 0, 0, uint32s(0, 0, 1000, length, 1<<16, 1<<24, 0, 0), identityMatrix, make([]byte, 24),
		uint32s(tracks+1))
}

// emptyTables are the sample tables of a fragmented file.
var emptyTables = slices.Concat(fullBox("stts", 0, 0, uint32s(0)), fullBox("stsc", 0, 0, uint32s(0)),
	fullBox("stsz", 0, 0, uint32s(0, 0)), fullBox("stco", 0, 0, uint32s(0)))

// trakFields are the parts of a trak box that depend on the file.
type trakFields struct {
	id            int
	length, ticks int      // the duration in milliseconds, and that of the media in its own ticks
	tables        []byte   // the sample tables
	edits         []byte   // an edts box, or nil
	moreEntries   [][]byte // further sample entries
	language      string   // see media.Track
	group         int      // alternate_group: players choose one track of each, except of group 0
	isDisabled    bool
}

// trak returns a trak box.
func (c *TrackConfig) trak(t trakFields) []byte {
	flags, language := 3, 0 // track_enabled, track_in_movie
	if t.isDisabled {
		flags = 2
	}
	for _, letter := range []byte(media.ISO639(t.language)) {
		language = language<<5 | int(letter&31)
	}
	width, volume, header := 0, 1<<8, fullBox("smhd", 0, 0, uint32s(0))
	if c.Kind == media.Video {
		volume, header = 0, fullBox("vmhd", 0, 1, uint32s(0, 0))
		width = int(min(codec.DisplayOf(c.Width, c.Height, c.Entry).Width(), 0xffff))
	}
	transform := c.Matrix
	if transform == nil {
		transform = identityMatrix
	}
	stsd := fullBox("stsd", 0, 0, uint32s(1+len(t.moreEntries)), c.Entry, slices.Concat(t.moreEntries...))
	table := box("stbl", stsd, t.tables)
	return box("trak",
		fullBox("tkhd", 0, flags, uint32s(0, 0, t.id, 0, t.length, 0, 0, t.group), uint16s(volume, 0), transform,
			uint32s(width<<16, c.Height<<16)),
		t.edits,
		box("mdia",
			fullBox("mdhd", 0, 0, uint32s(0, 0, c.ClockRate, t.ticks), uint16s(language, 0)),
			fullBox("hdlr", 0, 0, uint32s(0), []byte(handlers[c.Kind]), uint32s(0, 0, 0), []byte("\x00")),
			box("minf", header, box("dinf", fullBox("dref", 0, 0, uint32s(1), fullBox("url ", 0, 1))), table)))
}
