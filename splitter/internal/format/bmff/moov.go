package bmff

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Movie is a parsed moov box. It refers to the box's bytes.
type Movie struct {
	Traks        []*Trak // the video and audio tracks, in file order
	Texts        []*Trak // the subtitle tracks
	IsFragmented bool    // fragments may follow

	defaults map[uint32]sampleDefaults // by track ID
}

// A Trak is a parsed trak box with video, audio or subtitles.
type Trak struct {
	ID        uint32
	Kind      media.Kind
	IsEnabled bool
	Timescale int           // ticks per second; positive
	Matrix    []byte        // the display matrix; nil if it neither rotates nor scales
	Entries   []SampleEntry // at least one
	Data      []byte        // the payload of the box

	movieTimescale uint32
	stbl           []byte
}

// maxTraks bounds the tracks that are read from a moov box.
const maxTraks = 256

// FindMoov returns the moov box in b with its header, or nil if there is none.
func FindMoov(b []byte) []byte {
	for x := range boxes(b) {
		if x.Type == "moov" {
			return x.Data
		}
	}
	return nil
}

// ReadMovie parses the moov box in b. It skips tracks that lack a timescale or a sample entry.
func ReadMovie(b []byte) (*Movie, error) {
	moov := Find(b, "moov")
	switch {
	case moov == nil:
		return nil, errors.New("the MP4 has no moov box")
	case Find(moov, "cmov") != nil:
		return nil, errors.New("the moov box is compressed, which is not supported; remux the file")
	}
	mvex := Find(moov, "mvex")
	m := &Movie{IsFragmented: mvex != nil, defaults: map[uint32]sampleDefaults{}}
	for x := range boxes(mvex) {
		if r := readFullBox(x.Payload); x.Type == "trex" && len(m.defaults) < maxTraks {
			id := r.uint32()
			m.defaults[id] = sampleDefaults{r.uint32(), r.uint32(), r.uint32(), r.uint32()}
		}
	}
	timescale := fieldAfterTimes(Find(moov, "mvhd"))
	for x := range boxes(moov) {
		if x.Type != "trak" || len(m.Traks)+len(m.Texts) == maxTraks {
			continue
		}
		if t := readTrak(x.Payload, timescale); t != nil && t.Kind == media.Text {
			m.Texts = append(m.Texts, t)
		} else if t != nil {
			m.Traks = append(m.Traks, t)
		}
	}
	m.dropChapters()
	return m, nil
}

// fieldAfterTimes returns the field that follows the creation and modification times: the timescale in mvhd and mdhd,
// and the track ID in tkhd.
func fieldAfterTimes(payload []byte) uint32 {
	r := readFullBox(payload)
	r.versioned()
	r.versioned()
	return r.uint32()
}

// readTrak returns nil for a track of another kind, or one that cannot be used.
func readTrak(trak []byte, movieTimescale uint32) *Trak {
	tkhd, hdlr := Find(trak, "tkhd"), readFullBox(Find(trak, "mdia", "hdlr"))
	hdlr.uint32()
	kind := media.HandlerKinds[string(hdlr.bytes(4))]
	t := &Trak{
		ID: fieldAfterTimes(tkhd), Kind: kind, IsEnabled: readFullBox(tkhd).flags&1 != 0,
		Timescale: int(min(cmp.Or(fieldAfterTimes(Find(trak, "mdia", "mdhd")), movieTimescale), math.MaxInt32)),
		Matrix:    displayMatrix(tkhd), Data: trak,

		movieTimescale: movieTimescale, stbl: Find(trak, "mdia", "minf", "stbl"),
	}
	if t.Timescale == 0 || kind == "" {
		return nil
	}
	t.Entries = readSampleEntries(Find(t.stbl, "stsd"), kind == media.Video)
	if t.Entries == nil {
		return nil
	}
	return t
}

// displayMatrix returns a copy of the matrix in a tkhd box, or nil if it neither rotates nor scales. An all-zero matrix
// also yields nil, because players would apply it.
func displayMatrix(tkhd []byte) []byte {
	r := readFullBox(tkhd)
	r.bytes(36 + 12*int(r.version))
	matrix := r.bytes(36)
	var m [9]int32
	binary.Decode(matrix, binary.BigEndian, &m) //nolint:errcheck // a short matrix stays zero
	if x := [4]int32{m[0], m[1], m[3], m[4]}; x == [4]int32{1 << 16, 0, 0, 1 << 16} || x == [4]int32{} {
		return nil
	}
	return bytes.Clone(matrix)
}

// NoTrackError returns the error for a movie that has no track with a supported codec.
func (m *Movie) NoTrackError() error {
	var names []string
	for _, t := range m.Traks {
		if name := t.CodecName(); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if names == nil {
		return errors.New("the MP4 has no video or audio track")
	}
	return fmt.Errorf("no track has a supported codec; found %.200s", strings.Join(names, " and "))
}

// An EditListEntry presents a part of a track's media (ISO/IEC 14496-12 §8.6.6). Times are in the track's timescale.
type EditListEntry struct {
	Delay     int64 // total length of the empty edits just before it
	MediaTime int64 // start of the part
	Duration  int64 // 0 means the rest of the track
}

// maxEditSeconds bounds the times in an edit list, so that sums of them fit in a time.Duration. It is 100 years,
// because some encoders count media time from the Unix epoch.
const maxEditSeconds = 100 * 365 * 24 * 3600

// Edits returns the track's edit list, which has at least one edit. It merges edits that continue one another. Like
// ffmpeg, it ignores their rates.
func (t *Trak) Edits() (all []EditListEntry, err error) {
	r, delay := readFullBox(Find(t.Data, "edts", "elst")), 0.0
	timescale, movieTimescale := float64(t.Timescale), float64(t.movieTimescale)
	limit := min(maxEditSeconds*timescale, 1<<60)
	for n := r.count(12 + 8*int(min(r.version, 1))); n > 0 && movieTimescale > 0; n-- {
		ticks, mediaTime := float64(uint64(r.versioned()))*timescale/movieTimescale, r.versioned()
		r.uint32() // the rate
		if mediaTime < 0 || r.version == 0 && int32(mediaTime) < 0 {
			delay += math.Floor(ticks)
			continue
		}
		if max(delay, float64(mediaTime)) > limit {
			return nil, errors.New("the edit list is out of range")
		}
		e := EditListEntry{int64(delay), mediaTime, int64(min(ticks, limit))}
		switch last := len(all) - 1; {
		case last < 0:
			all = append(all, e)
		case e.Duration == 0: // only a single edit can be open-ended
			continue
		case all[last].Duration == 0:
			e.Delay += all[last].Delay
			all[last] = e
		case e.Delay == 0 &&
			math.Abs(float64(all[last].MediaTime+all[last].Duration-mediaTime)) <= timescale/movieTimescale:
			all[last].Duration = mediaTime + e.Duration - all[last].MediaTime
		default:
			all = append(all, e)
		}
		delay = 0
	}
	if all == nil {
		return []EditListEntry{{}}, nil
	}
	return all, nil
}

// Table returns the entries of a sample table box, such as stts, whose entries have the given number of 32-bit fields.
// It returns nil if the track has no such box.
func (t *Trak) Table(typ string, fields int) []uint32 {
	payload := Find(t.stbl, typ)
	if payload == nil {
		return nil
	}
	r := readFullBox(payload)
	return r.uint32s(fields * r.count(4*fields))
}

// SampleCount returns the number of samples that the moov box declares. Samples in fragments follow them.
func (t *Trak) SampleCount() int {
	r, _ := t.sizeTable()
	r.uint32()
	return int(min(r.uint32(), math.MaxInt32))
}

// SampleSizes returns the size that all samples have, or else 0 and the size of each. ok is false without a stsz or
// stz2 box.
func (t *Trak) SampleSizes() (uniform uint32, sizes []uint32, ok bool) {
	r, isCompact := t.sizeTable()
	if r.data == nil {
		return 0, nil, false
	}
	width := 32 // of an entry, in bits
	if uniform = r.uint32(); isCompact {
		uniform, width = 0, int(uniform&0xff)
	}
	switch {
	case uniform > 0:
	case width == 32:
		sizes = r.uint32s(r.count(4))
	case width == 4, width == 8, width == 16:
		n := min(int64(r.uint32()), int64(len(r.data))*8/int64(width))
		for entries := (codec.BitReader{Data: r.data}); n > 0; n-- {
			sizes = append(sizes, uint32(entries.Read(width)))
		}
	}
	return uniform, sizes, true
}

func (t *Trak) sizeTable() (r boxFieldReader, isCompact bool) {
	if stsz := Find(t.stbl, "stsz"); stsz != nil {
		return readFullBox(stsz), false
	}
	return readFullBox(Find(t.stbl, "stz2")), true
}
