package mp4

import (
	"slices"
	"strings"
	"sync"
)

// A form is how a track is declared before its first sample.
type form struct {
	codec string // as the codecs parameter has it (RFC 6381)
	kind  string // "vide" or "soun"
	rate  int    // ticks per second
	hertz int    // samples of sound per second
	parts int    // channels of sound
	width int    // in pixels; 0 for sound
	high  int
	entry []byte // the sample entry

	matrix []byte // nil: pictures stay as they are
}

// A Head is what a player reads before the first fragment. It never changes.
type InitSegment struct {
	Type   string // media type, with the codecs, and that of sound which is left out ("unheard")
	Codecs string // as RFC 6381 has them, with commas
	Bytes  []byte

	Width, Height int // in pixels; 0 where there are no pictures
	Layer         int // of MPEG audio, which is alone; 0 where there is none

	forms  []*form
	once   sync.Once
	tracks []Track
}

// newHead declares tracks, which get the numbers 1, 2 …
func newHead(forms []*form) *InitSegment {
	var tracks, extends []byte
	var codecs []string
	h := &InitSegment{forms: forms}
	media := "audio/mp4"
	for i, f := range forms {
		tracks = append(tracks, f.track(i+1, 0, 0, emptyTables)...)
		extends = append(extends, full("trex", 0, 0, words(i+1, 1, 0, 0, 0))...)
		codecs = append(codecs, f.codec)
		if f.kind == "vide" {
			media, h.Width, h.Height = "video/mp4", f.width, f.high
		}
	}
	h.Codecs = strings.Join(codecs, ",")
	h.Type = media + `; codecs="` + strings.Join(codecs, ", ") + `"`
	h.Bytes = append(box("ftyp", []byte("iso5"), words(512), []byte("iso5iso6mp41")), box("moov", movie(0, len(forms)), tracks, box("mvex", extends))...)
	return h
}

// matrix leaves pictures as they are.
var matrix = words(1<<16, 0, 0, 0, 1<<16, 0, 0, 0, 1<<30)

// movie is the header of a file that lasts for so many milliseconds; 0: fragments tell.
func movie(lasts, tracks int) []byte {
	return full("mvhd", 0, 0, words(0, 0, 1000, lasts, 1<<16, 1<<24, 0, 0), matrix, make([]byte, 24), words(tracks+1))
}

// emptyTables say that samples come in fragments.
var emptyTables = slices.Concat(full("stts", 0, 0, words(0)), full("stsc", 0, 0, words(0)), full("stsz", 0, 0, words(0, 0)), full("stco", 0, 0, words(0)))

// track declares a track that lasts for so many milliseconds of the movie, and ticks of its own. The tables say where its samples are.
func (f *form) track(id, lasts, ticks int, tables []byte) []byte {
	volume, header := 1<<8, full("smhd", 0, 0, words(0))
	if f.kind == "vide" {
		volume, header = 0, full("vmhd", 0, 1, words(0, 0))
	}
	turned := f.matrix
	if turned == nil {
		turned = matrix
	}
	table := box("stbl", full("stsd", 0, 0, words(1), f.entry), tables)
	return box("trak",
		full("tkhd", 0, 3, words(0, 0, id, 0, lasts, 0, 0, 0), halves(volume, 0), turned, words(f.width<<16, f.high<<16)),
		box("mdia",
			full("mdhd", 0, 0, words(0, 0, f.rate, ticks), halves(0x55c4, 0)), // no language
			full("hdlr", 0, 0, words(0), []byte(f.kind), words(0, 0, 0), []byte("\x00")),
			box("minf", header, box("dinf", full("dref", 0, 0, words(1), full("url ", 0, 1))), table)))
}
