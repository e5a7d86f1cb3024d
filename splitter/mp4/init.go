package mp4

import (
	"slices"
	"strings"
	"sync"
)

// A form is how a track is declared before its first sample.
type trackConfig struct {
	codec      string // as the codecs parameter has it (RFC 6381)
	handler    string // "vide" or "soun"
	timescale  int    // ticks per second
	sampleRate int    // samples of sound per second
	channels   int    // channels of sound
	width      int    // in pixels; 0 for sound
	height     int
	entry      []byte // the sample entry

	matrix []byte // nil: pictures stay as they are
}

// A Head is what a player reads before the first fragment. It never changes.
type InitSegment struct {
	Type   string // media type, with the codecs, and that of sound which is left out ("unheard")
	Codecs string // as RFC 6381 has them, with commas
	Bytes  []byte

	Width, Height int // in pixels; 0 where there are no pictures
	Layer         int // of MPEG audio, which is alone; 0 where there is none

	configs []*trackConfig
	once    sync.Once
	tracks  []Track
}

// newHead declares tracks, which get the numbers 1, 2 …
func newInitSegment(configs []*trackConfig) *InitSegment {
	var tracks, trex []byte
	var codecs []string
	h := &InitSegment{configs: configs}
	media := "audio/mp4"
	for i, f := range configs {
		tracks = append(tracks, f.trak(i+1, 0, 0, emptyTables)...)
		trex = append(trex, fullBox("trex", 0, 0, uint32s(i+1, 1, 0, 0, 0))...)
		codecs = append(codecs, f.codec)
		if f.handler == "vide" {
			media, h.Width, h.Height = "video/mp4", f.width, f.height
		}
	}
	h.Codecs = strings.Join(codecs, ",")
	h.Type = media + `; codecs="` + strings.Join(codecs, ", ") + `"`
	h.Bytes = append(box("ftyp", []byte("iso5"), uint32s(512), []byte("iso5iso6mp41")), box("moov", mvhd(0, len(configs)), tracks, box("mvex", trex))...)
	return h
}

// matrix leaves pictures as they are.
var identityMatrix = uint32s(1<<16, 0, 0, 0, 1<<16, 0, 0, 0, 1<<30)

// movie is the header of a file that lasts for so many milliseconds; 0: fragments tell.
func mvhd(length, tracks int) []byte {
	return fullBox("mvhd", 0, 0, uint32s(0, 0, 1000, length, 1<<16, 1<<24, 0, 0), identityMatrix, make([]byte, 24), uint32s(tracks+1))
}

// emptyTables say that samples come in fragments.
var emptyTables = slices.Concat(fullBox("stts", 0, 0, uint32s(0)), fullBox("stsc", 0, 0, uint32s(0)), fullBox("stsz", 0, 0, uint32s(0, 0)), fullBox("stco", 0, 0, uint32s(0)))

// track declares a track that lasts for so many milliseconds of the movie, and ticks of its own. The tables say where its samples are.
func (f *trackConfig) trak(id, length, ticks int, tables []byte) []byte {
	volume, header := 1<<8, fullBox("smhd", 0, 0, uint32s(0))
	if f.handler == "vide" {
		volume, header = 0, fullBox("vmhd", 0, 1, uint32s(0, 0))
	}
	transform := f.matrix
	if transform == nil {
		transform = identityMatrix
	}
	table := box("stbl", fullBox("stsd", 0, 0, uint32s(1), f.entry), tables)
	return box("trak",
		fullBox("tkhd", 0, 3, uint32s(0, 0, id, 0, length, 0, 0, 0), uint16s(volume, 0), transform, uint32s(f.width<<16, f.height<<16)),
		box("mdia",
			fullBox("mdhd", 0, 0, uint32s(0, 0, f.timescale, ticks), uint16s(0x55c4, 0)), // no language
			fullBox("hdlr", 0, 0, uint32s(0), []byte(f.handler), uint32s(0, 0, 0), []byte("\x00")),
			box("minf", header, box("dinf", fullBox("dref", 0, 0, uint32s(1), fullBox("url ", 0, 1))), table)))
}
