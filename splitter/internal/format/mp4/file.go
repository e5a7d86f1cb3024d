package mp4

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// Frames returns the samples of a fragment for s, which has one track. Their data is not copied. That of G.711 is FLAC:
// see FLACSamples.
func (s *InitSegment) Frames(fragment []byte) (all []media.Frame) {
	run, rate := s.SplitTracks(fragment)[0], s.configs[0].ClockRate
	for _, x := range run.samples {
		all = append(all, media.Frame{
			Data: x.data, DTS: media.Time(run.dts, rate), PTS: media.Time(run.dts+int64(x.ptsOffset), rate),
			Duration: media.Time(int64(x.duration), rate), IsKey: x.key || !s.HasVideo(),
		})
		run.dts += int64(x.duration)
	}
	return all
}

// Silence returns a silent fragment for s, which has one audio track, or nil if its codec has none. Fragments of
// adjacent times continue each other.
func (s *InitSegment) Silence(from, to time.Duration) []byte {
	c, ticks := s.configs[0], int64(1024)
	var frame []byte
	switch isAACLC := c.CodecString == "mp4a.40.2" && c.ClockRate == c.SampleRate; {
	case c.Codec == media.FLAC:
		frame = flacFrame(0, c.Channels, make([]byte, 2*c.Channels*int(ticks)))
	case c.Codec == media.Opus && c.Channels <= 2:
		frame, ticks = SilentOpus, 960
	case isAACLC && c.Channels == 1:
		frame = SilentMono
	case isAACLC && c.Channels == 2:
		frame = SilentStereo
	default:
		return nil
	}
	first, end := codec.Ticks(from, c.ClockRate)/ticks, codec.Ticks(to, c.ClockRate)/ticks
	samples := slices.Repeat([]sample{{data: frame, duration: int(ticks), key: true}}, int(max(end-first, 1)))
	return slices.Concat(marshalParts(1, []sampleRun{{track: 1, dts: first * ticks, samples: samples}})...)
}

// FLACSamples returns the interleaved big-endian 16-bit samples of a FLAC frame that this package has written.
func FLACSamples(frame []byte) (samples []byte) {
	const fixedHeader, sizeAndCRC, footer = 4, 3, 2
	channels, at := int(frame[3]>>4)+1, fixedHeader+1
	for first := frame[fixedHeader]; first&0xc0 == 0xc0; first <<= 1 { // see appendCodedNumber
		at++
	}
	subframes := frame[at+sizeAndCRC : len(frame)-footer]
	size := len(subframes) / channels
	for i := 1; i < size; i += 2 {
		for c := range channels {
			samples = append(samples, subframes[c*size+i:][:2]...)
		}
	}
	return samples
}

// fileType is the ftyp box of a file without fragments.
var fileType = box("ftyp", []byte("isom"), uint32s(512), []byte("isomiso2mp41"))

// A FileIndex builds the header of a file without fragments, which the data of its frames follows in the order of Add.
// It keeps none of that data. The zero value is ready to use.
type FileIndex struct {
	tracks   []*fileTrack
	dataSize int64
}

// A fileTrack holds the sample tables of a track (ISO/IEC 14496-12 §8.6, §8.7).
type fileTrack struct {
	*TrackConfig
	key, language string
	entries       [][]byte

	firstDTS, firstPTS, endPTS time.Duration
	lastDTS, lastDuration      int64 // in ticks from firstDTS; stts lacks the last sample
	samples                    int
	stts, ctts                 runLengthTable
	stsz, stss, stsc           []byte
	offsets                    []int64 // of the chunks, in the data
}

// A runLengthTable has pairs of a count and a value, each of 32 bits.
type runLengthTable []byte

func (t *runLengthTable) add(value int64) {
	if n := len(*t); n > 0 && int32(readUint32((*t)[n-4:])) == int32(value) {
		binary.BigEndian.PutUint32((*t)[n-8:], uint32(readUint32((*t)[n-8:])+1))
		return
	}
	*t = be32(be32(*t, 1), int(value))
}

// Add appends frames to the track with the given key, as one chunk. init has only that track. Its parameters may
// change, but its codec and sample rate may not, because players do not follow that.
func (x *FileIndex) Add(key, language string, init *InitSegment, frames []media.Frame) error {
	if len(frames) == 0 {
		return nil
	}
	c := init.configs[0]
	i := slices.IndexFunc(x.tracks, func(t *fileTrack) bool { return t.key == key })
	if i < 0 {
		t := &fileTrack{TrackConfig: c, key: key, language: language, firstDTS: frames[0].DTS, firstPTS: frames[0].PTS}
		i, x.tracks = len(x.tracks), append(x.tracks, t)
	}
	t := x.tracks[i]
	if t.family() != c.family() {
		return fmt.Errorf("the codec changes from %s to %s", t.CodecString, c.CodecString)
	}
	if t.SampleRate != c.SampleRate {
		return fmt.Errorf("the sample rate changes from %d to %d Hz", t.SampleRate, c.SampleRate)
	}
	entry := slices.IndexFunc(t.entries, func(e []byte) bool { return bytes.Equal(e, c.Entry) })
	if entry < 0 {
		entry, t.entries = len(t.entries), append(t.entries, c.Entry)
	}
	t.offsets = append(t.offsets, x.dataSize)
	t.stsc = append(t.stsc, uint32s(len(t.offsets), len(frames), entry+1)...)
	for i := range frames {
		t.add(&frames[i])
		x.dataSize += int64(len(frames[i].Data))
	}
	return nil
}

// family returns the codec string without profile and level.
func (c *TrackConfig) family() string {
	if c.CodecString[:4] == "mp4a" {
		return c.CodecString[:len("mp4a.40")]
	}
	return c.CodecString[:4]
}

// add appends a sample. A gap or an overlap is absorbed into the duration of the one before it.
func (t *fileTrack) add(f *media.Frame) {
	if t.samples > 0 {
		step := max(t.ticks(f.DTS)-t.ticks(t.firstDTS)-t.lastDTS, 1)
		t.stts.add(step)
		t.lastDTS += step
	}
	t.samples++
	t.lastDuration, t.endPTS = t.ticks(f.Duration), max(t.endPTS, f.PTS+f.Duration)
	t.ctts.add(t.ticks(f.PTS) - t.ticks(f.DTS))
	t.stsz = be32(t.stsz, len(f.Data))
	if f.IsKey && t.Kind == media.Video {
		t.stss = be32(t.stss, t.samples)
	}
}

func (t *fileTrack) ticks(d time.Duration) int64 { return codec.Ticks(d, t.ClockRate) }

// Size returns about as many bytes as the header has so far.
func (x *FileIndex) Size() (n int) {
	for _, t := range x.tracks {
		n += len(t.stts) + len(t.ctts) + len(t.stsz) + len(t.stss) + len(t.stsc) + 8*len(t.offsets)
	}
	return n
}

// Header returns the file up to its data. Edit lists limit it to the frames with a PTS from start to end, and to the
// extent of the first track, which must exist. If end is 0, the file shows all frames of all tracks.
func (x *FileIndex) Header(start, end time.Duration) []byte {
	start, end = x.clamp(start, end)
	const mdatHeader = 16
	moov := func(dataAt int64) []byte {
		boxes := [][]byte{mvhd(int((end - start).Milliseconds()), len(x.tracks))}
		hasAudio := false
		for i, t := range x.tracks {
			f := trakFields{id: i + 1, tables: t.tables(dataAt), moreEntries: t.entries[1:], language: t.language}
			f.edits, f.length = t.edits(start, end)
			f.ticks = int(t.lastDTS + t.lastDuration)
			if t.Kind == media.Audio {
				f.group, f.isDisabled, hasAudio = 1, hasAudio, true
			}
			boxes = append(boxes, t.trak(f))
		}
		return box("moov", boxes...)
	}
	header := slices.Concat(fileType, moov(int64(len(fileType)+len(moov(0))+mdatHeader)), uint32s(1), []byte("mdat"))
	return binary.BigEndian.AppendUint64(header, uint64(mdatHeader+x.dataSize))
}

// clamp returns the times that Header shows.
func (x *FileIndex) clamp(start, end time.Duration) (from, to time.Duration) {
	from, to = x.tracks[0].firstPTS, x.tracks[0].endPTS
	if end != 0 {
		return max(start, from), max(start, from, min(end, to))
	}
	for _, t := range x.tracks {
		from, to = min(from, t.firstPTS), max(to, t.endPTS)
	}
	return from, to
}

// edits returns the edts box (§8.6.5) for a movie from start to end, and the track's duration in milliseconds.
func (t *fileTrack) edits(start, end time.Duration) (edts []byte, length int) {
	const normalRate, empty = 1 << 16, -1
	from := max(start, t.firstPTS)
	delay, shown := int((from - start).Milliseconds()), int(max(min(end, t.endPTS)-from, 0).Milliseconds())
	list := uint32s(shown, int(t.ticks(from)-t.ticks(t.firstDTS)), normalRate)
	if delay > 0 {
		list = append(uint32s(delay, empty, normalRate), list...)
	}
	return box("edts", tableBox("elst", 12, list)), delay + shown
}

// tables returns the sample tables, for data at the given offset in the file.
func (t *fileTrack) tables(dataAt int64) []byte {
	stts, co64 := slices.Clone(t.stts), []byte(nil)
	stts.add(t.lastDuration)
	for _, offset := range t.offsets {
		co64 = binary.BigEndian.AppendUint64(co64, uint64(dataAt+offset))
	}
	b := tableBox("stts", 8, stts)
	if t.Kind == media.Video {
		b = slices.Concat(b, tableBox("ctts", 8, t.ctts), tableBox("stss", 4, t.stss))
	}
	stsz := fullBox("stsz", 0, 0, uint32s(0, t.samples), t.stsz)
	return slices.Concat(b, tableBox("stsc", 12, t.stsc), stsz, tableBox("co64", 8, co64))
}

// tableBox returns a box with a count and entries of the given size.
func tableBox(kind string, entrySize int, entries []byte) []byte {
	return fullBox(kind, 0, 0, uint32s(len(entries)/entrySize), entries)
}

// Snapshot returns a complete MP4 file with only the fragment's video frame, or nil if that is not a keyframe.
func (f *Fragment) Snapshot() []byte {
	if !f.Key || !f.Head.HasVideo() {
		return nil
	}
	form, frame := f.Head.configs[0], f.Head.SplitTracks(f.Bytes)[0].samples[0]
	const length = 1000 // ms; some players do not show a very short frame
	ticks := length * form.ClockRate / 1000
	head := func(at int) []byte {
		tables := slices.Concat(fullBox("stts", 0, 0, uint32s(1, 1, ticks)), fullBox("stsc", 0, 0, uint32s(1, 1, 1, 1)),
			fullBox("stsz", 0, 0, uint32s(0, 1, len(frame.data))), fullBox("stco", 0, 0, uint32s(1, at)))
		return box("moov", mvhd(length, 1), form.trak(trakFields{id: 1, length: length, ticks: ticks, tables: tables}))
	}
	return slices.Concat(fileType, head(len(fileType)+len(head(0))+8), box("mdat", frame.data))
}
