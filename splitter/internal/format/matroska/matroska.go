// Package matroska reads Matroska and WebM files by byte ranges (RFC 9559). Open reads the header and the Cues, and a
// Reader yields the blocks from any offset on. Like ffmpeg, it continues at the next cluster after damaged data.
//
// It uses no library. at-wat/ebml-go cannot start at an offset or resynchronize, and allocates eight times the size of
// what it reads. Here, frames are slices of the ranges that were read.
package matroska

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Limits on what a file may declare.
const (
	maxElementSize = 64 << 20 // bytes of a block, or of a top-level element that is read, such as Cues
	maxTopLevel    = 64       // elements that Open visits
	maxTracks      = 128
	maxCuePoints   = 1 << 20
	maxTime        = 1 << 61 // nanoseconds
)

// A ReadFunc returns the bytes of a file in [from, to), or fewer at its end.
type ReadFunc func(from, to int64) ([]byte, error)

// An Error describes why a file is malformed. All other errors come from the ReadFunc.
type Error string

// Error implements error.
func (e Error) Error() string { return string(e) }

// A File is the header and the index of a file's first Segment element. Offsets count from the start of the file.
type File struct {
	Tracks       []*Track
	Cues         []CuePoint    // sorted by time
	Duration     time.Duration // as declared, or 0
	FirstCluster int64
	End          int64
	IsTruncated  bool // the file is shorter than it declares

	start int64         // of the Segment's data, from which the positions in the file count
	scale time.Duration // the unit of timestamps
}

// A CuePoint says which cluster has a block of a track. Muxers list video keyframes, and often all subtitles.
type CuePoint struct {
	Track          *Track
	Time, Duration time.Duration
	Cluster        int64
	Position       int64 // of the block in the data of its cluster; 0 if unknown
}

// HasSignature reports whether a file that starts with head is EBML.
func HasSignature(head []byte) bool { return bytes.HasPrefix(head, []byte("\x1a\x45\xdf\xa3")) }

// Open reads the elements before the first cluster, and those that it needs of the ones that a SeekHead lists.
func Open(read ReadFunc, size int64) (*File, error) {
	f := &File{End: size}
	w := &window{read: read, end: size}
	f.findSegment(w)
	found := f.readTopLevel(w)
	switch {
	case w.err != nil:
		return nil, w.err
	case found[idTracks] == nil:
		return nil, Error("the Matroska header is damaged or incomplete: it has no Tracks element")
	}

	const idTimestampScale, idDuration, idTrackEntry = 0x2AD7B1, 0x4489, 0xAE
	f.scale = time.Duration(found[idInfo].get(idTimestampScale).uintOr(1e6))
	if f.scale <= 0 || f.scale > time.Second {
		return nil, Error(fmt.Sprintf("the Matroska header is damaged: its TimestampScale is %d", f.scale))
	}
	if d := found[idInfo].get(idDuration).float() * float64(f.scale); d > 0 && d < maxTime {
		f.Duration = time.Duration(d)
	}
	for entry := range found[idTracks].all(idTrackEntry) {
		if len(f.Tracks) == maxTracks {
			return nil, Error(fmt.Sprintf("the file has more than %d tracks", maxTracks))
		}
		f.Tracks = append(f.Tracks, parseTrack(entry))
	}
	f.parseCues(found[idCues])
	return f, nil
}

// findSegment sets the extent of the Segment element. A muxer that cannot seek, or was killed, leaves its size unknown
// or 0.
func (f *File) findSegment(w *window) {
	for range maxTopLevel {
		e := w.elementAt(f.start)
		if e.id != idSegment {
			f.start = e.end()
			continue
		}
		f.start, f.IsTruncated = e.data, e.end() > f.End
		if e.size > 0 && !f.IsTruncated {
			f.End = e.end()
		}
		return
	}
}

// readTopLevel sets FirstCluster, and returns the Info, Tracks and Cues elements.
func (f *File) readTopLevel(w *window) map[id]payload {
	const idSeek, idSeekID, idSeekPosition = 0x4DBB, 0x53AB, 0x53AC
	var offsets []int64
	for f.FirstCluster = f.start; len(offsets) < maxTopLevel/2; {
		e := w.elementAt(f.FirstCluster)
		if e.id == idCluster || e.id == 0 {
			break
		}
		offsets, f.FirstCluster = append(offsets, f.FirstCluster), e.end()
	}

	found := map[id]payload{}
	isNeeded := func(typ id) bool { return found[typ] == nil && slices.Contains([]id{idInfo, idTracks, idCues}, typ) }
	for i := 0; i < len(offsets) && (isNeeded(idInfo) || isNeeded(idTracks) || isNeeded(idCues)); i++ {
		e := w.elementAt(offsets[i])
		if isNeeded(e.id) {
			found[e.id] = w.payload(e)
		}
		if e.id != idSeekHead {
			continue
		}
		for seek := range w.payload(e).all(idSeek) {
			typ, at := id(seek.get(idSeekID).uint()), f.start+seek.get(idSeekPosition).int()
			isNew := len(offsets) < maxTopLevel && !slices.Contains(offsets, at)
			if isNew && (isNeeded(typ) || typ == idSeekHead) {
				offsets = append(offsets, at)
			}
		}
	}
	return found
}

// parseCues sets Cues. It omits the points that are outside the file.
func (f *File) parseCues(cues payload) {
	const idPoint, idTime, idPositions, idTrack, idClusterPosition, idDuration = 0xBB, 0xB3, 0xB7, 0xF7, 0xF1, 0xB2
	const idRelativePosition = 0xF0
	for point := range cues.all(idPoint) {
		at := f.time(point.get(idTime).int())
		for p := range point.all(idPositions) {
			t, cluster := f.track(p.get(idTrack).int()), f.start+p.get(idClusterPosition).int()
			isInside := cluster >= f.FirstCluster && cluster < f.End
			if t != nil && isInside && len(f.Cues) < maxCuePoints {
				duration, position := f.time(p.get(idDuration).int()), min(p.get(idRelativePosition).int(), f.End)
				f.Cues = append(f.Cues, CuePoint{t, at - t.codecDelay, duration, cluster, position})
			}
		}
	}
	slices.SortStableFunc(f.Cues, func(a, b CuePoint) int { return cmp.Compare(a.Time, b.Time) })
}

func (f *File) time(ticks int64) time.Duration {
	return min(time.Duration(ticks), maxTime/f.scale) * f.scale
}

// track returns the track with a number, or nil.
func (f *File) track(number int64) *Track {
	for _, t := range f.Tracks {
		if t.Number == number {
			return t
		}
	}
	return nil
}

// The least number of bytes that are read at once doubles with each read, between these limits.
const minReadSize, maxReadSize = 64 << 10, 1 << 20

// A window buffers the last range that was read. After an error, it acts as if the file had ended.
type window struct {
	read      ReadFunc
	end       int64 // of the file
	readAhead int64 // every read extends at least to this offset
	readSize  int64 // of the next read; 0 for minReadSize
	from      int64
	data      []byte
	err       error
}

// peek returns what is buffered from an offset on, which is at least n bytes unless the file ends first.
func (w *window) peek(at, n int64) []byte {
	if at >= w.end || w.err != nil {
		return nil
	}
	if at < w.from || min(at+n, w.end) > w.from+int64(len(w.data)) {
		size := cmp.Or(w.readSize, minReadSize)
		w.from, w.readSize = at, min(2*size, maxReadSize)
		w.data, w.err = w.read(at, min(max(at+n, at+size, w.readAhead), w.end))
	}
	return w.data[at-w.from:]
}

// An element is the position of an element in the file. Its id is 0 if there is no valid header.
type element struct {
	id         id
	data, size int64
}

func (e element) end() int64 { return e.data + max(e.size, 0) }

func (w *window) elementAt(at int64) element {
	typ, size, n := parseHeader(w.peek(at, maxHeaderLen))
	return element{typ, at + int64(n), size}
}

// payload returns the data of an element, or nil if it is too large or incomplete.
func (w *window) payload(e element) payload {
	if e.size < 0 || e.size > maxElementSize || e.end() > w.end {
		return nil
	}
	b := w.peek(e.data, e.size)
	if int64(len(b)) < e.size {
		return nil
	}
	return b[:e.size:e.size]
}
