package mp4file

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/vod/asset/index"
)

// maxScanReads is the number of requests that a scan of the fragments may take. Each has one fragment, or PeekSize
// bytes of smaller ones.
const maxScanReads = 200

var errNoMedia = index.Malformed("the file has no media, only a moov box")

var errNoIndex = index.Malformed("the file has more than %d MiB in more than %d fragments, and no index (sidx or mfra)",
	maxScanReads*index.PeekSize>>20, maxScanReads)

// exceedsScanLimit reports whether a scan has reached maxScanReads, or clearly will.
func exceedsScanLimit(reads int, bytes, size int64) bool {
	const probeCount = 10
	return reads > maxScanReads || reads >= probeCount && size/max(1, bytes/int64(reads)) > 4*maxScanReads
}

// accessPoints returns the fragments at which a segment may start, followed by the end of the last fragment. They come
// from a sidx or mfra box if that suffices, and otherwise from a scan. isFiltered reports whether the file's index
// lists fragments that start without a keyframe.
func (r *FragmentReader) accessPoints(
	s *boxScanner, moovEnd int64, head *leadingFragmentsSummary,
) (points []fragmentPosition, isFiltered bool, err error) {
	const cheapScanSize = 32 << 20
	if points, err = r.readSidx(s, moovEnd, head); points == nil && err == nil {
		points, err = r.readMfra(s, head)
	}
	if err != nil {
		return nil, false, err
	}
	isTrue := false
	if points != nil {
		points[0].offset = min(points[0].offset, head.first.offset) // the first fragments may have only audio
		if isTrue, err = r.checkKeyframes(s, points, head); err != nil {
			return nil, false, err
		}
		isFiltered = !isTrue ||
			slices.ContainsFunc(points[:len(points)-1], func(p fragmentPosition) bool { return !p.isKey })
	}
	if isTrue && (!head.lacksTfdt || s.Size() > cheapScanSize) { // without tfdt, only a scan gives exact times
		return points, isFiltered, nil
	}
	scanned, err := r.scan(s, head.first)
	if err == errNoIndex && points != nil { //nolint:errorlint // it is not wrapped
		head.isDependent = head.isDependent || !isTrue
		return points, false, nil
	}
	return scanned, isFiltered, err
}

// checkKeyframes reports whether the first fragments that an index calls keyframes are keyframes. ffmpeg, for one,
// lists every fragment as such. It takes up to two reads.
func (r *FragmentReader) checkKeyframes(
	s *boxScanner, points []fragmentPosition, head *leadingFragmentsSummary,
) (bool, error) {
	const maxChecks = 16
	isTrue, lastRead := true, s.Reads+2
	for i := 1; i < min(len(points)-1, maxChecks) && isTrue && s.Reads < lastRead && !r.tracks[0].IsAudio(); i++ {
		err := r.walk(s, points[i], points[i+1].offset, index.MaxSegmentSamples, func(f *fragment) bool {
			var stats fragmentStats
			stats.add(f)
			head.isDependent = head.isDependent || stats.isDependent
			isTrue = stats.tracks[0].samples == 0 || f.start.isKey || !points[i].isKey
			return stats.tracks[0].samples == 0 && s.Reads < lastRead
		})
		if err != nil {
			return false, err
		}
	}
	return isTrue, nil
}

// scan reads every fragment, and returns those that have samples of the first track, from the first keyframe on. It
// stops at a fragment whose data is incomplete, as the last one of an interrupted recording is.
func (r *FragmentReader) scan(s *boxScanner, first fragmentPosition) (points []fragmentPosition, err error) {
	end, firstRead := fragmentPosition{offset: s.Size()}, s.Reads
	walkErr := r.walk(s, first, s.Size(), maxSamples, func(f *fragment) bool {
		if exceedsScanLimit(s.Reads-firstRead, f.start.offset-first.offset, s.Size()) ||
			len(points) > maxScannedPoints {
			err = errNoIndex
			return false
		}
		if need := f.dataEnd(); need > s.Size() {
			if end.offset = f.start.offset; points == nil {
				err = index.Truncated(need, s.Size())
			}
			r.tracks[0].Warnings.Add(index.TruncationWarning)
			return false
		}
		if len(f.tracks[0].Samples) > 0 {
			points, end.pts = append(points, f.start), max(end.pts, r.endPTS(f))
		}
		return true
	})
	switch key := slices.IndexFunc(points, func(p fragmentPosition) bool { return p.isKey }); {
	case err != nil:
		return nil, err
	case walkErr != nil:
		return nil, walkErr
	case points == nil:
		return nil, errNoMedia
	case key > 0:
		points = points[key:]
	default:
		points[0].offset, points[0].dts = first.offset, first.dts // the first fragments may have only audio
	}
	return append(points, end), nil
}

// maxScannedPoints bounds the fragments that a scan keeps in memory.
const maxScannedPoints = 1 << 20

// dataEnd returns the file offset at which the fragment's samples end.
func (f *fragment) dataEnd() (end int64) {
	for _, t := range f.tracks {
		for _, s := range t.Samples {
			end = max(end, s.Offset+int64(s.Size))
		}
	}
	return end
}

// endPTS returns the time at which the first track ends in a fragment.
func (r *FragmentReader) endPTS(f *fragment) time.Duration {
	t := &f.tracks[0]
	return rtp.Duration(t.EndDTS()+int64(t.Samples[0].PTSOffset), r.tracks[0].ClockRate)
}

// readSidx returns the fragments that a sidx box between an offset and the first fragment lists. It returns nil if no
// such box covers the whole file.
func (r *FragmentReader) readSidx(
	s *boxScanner, from int64, head *leadingFragmentsSummary,
) ([]fragmentPosition, error) {
	for s.next = from; s.next < head.first.offset; {
		p, err := s.nextBox()
		if err != nil {
			return nil, err
		}
		if p.typ != "sidx" {
			continue
		}
		b, err := s.readBox(p, index.MaxIndexSize)
		if err != nil {
			return nil, err
		}
		entries, id, timescale := bmff.ReadSidx(b, p.end())
		if len(entries) < 2 || id != r.tracks[0].SourceID && id == r.tracks[len(r.tracks)-1].SourceID {
			continue
		}
		end := entries[len(entries)-1].Offset
		if n := slices.IndexFunc(entries, func(e bmff.FragmentIndexEntry) bool { return e.Offset > s.Size() }); n >= 0 {
			if n < 2 || entries[0].Offset < 0 {
				return nil, index.Truncated(end, s.Size())
			}
			r.tracks[0].Warnings.Add(index.TruncationWarning)
			return r.indexPoints(entries[:n], timescale, head), nil
		}
		if entries[0].Offset < 0 || end < entries[0].Offset || s.Size()-end > s.Size()/10 {
			continue // such as one sidx per fragment
		}
		s.next = end
		if hasMore, err := s.has("moof"); hasMore || err != nil {
			return nil, err
		}
		return r.indexPoints(entries, timescale, head), nil
	}
	return nil, nil
}

// indexPoints converts the entries of an index. The DTS of the points are estimates.
func (r *FragmentReader) indexPoints(
	entries []bmff.FragmentIndexEntry, timescale int, head *leadingFragmentsSummary,
) (points []fragmentPosition) {
	hasFlags := slices.ContainsFunc(entries, func(e bmff.FragmentIndexEntry) bool { return e.IsSync }) &&
		!r.tracks[0].IsAudio()
	for _, e := range entries {
		p := fragmentPosition{offset: e.Offset, pts: rtp.Duration(e.Time, timescale), isKey: e.IsSync || !hasFlags}
		for i, t := range r.tracks {
			p.dts[i] = rtp.Ticks(rtp.Duration(e.Time-entries[0].Time, timescale), t.ClockRate)
		}
		points = append(points, p)
	}
	if head.firstPTS[0] == noSamples || r.moovTables != nil || entries[0].Offset > head.leadOffset {
		return points
	}
	// Some muxers apply the edit list to the times in the index.
	if off := rtp.Duration(head.firstPTS[0], r.tracks[0].ClockRate) - points[0].pts; off.Abs() > index.MaxStartGap {
		for i := range points {
			points[i].pts += off
		}
	}
	return points
}

// readMfra returns the fragments that the mfra box at the end of the file lists. It returns nil if there is no such
// box, or if it is corrupt.
func (r *FragmentReader) readMfra(s *boxScanner, head *leadingFragmentsSummary) ([]fragmentPosition, error) {
	const size = 16 // of the mfro box, which gives the size of mfra
	b, err := s.Peek(max(0, s.Size()-size), size)
	if err != nil || len(b) < size || string(b[4:8]) != "mfro" {
		return nil, err
	}
	list := boxLocation{typ: "mfra", size: int64(binary.BigEndian.Uint32(b[12:]))}
	if list.offset = s.Size() - list.size; list.offset < 0 || list.size < size {
		return nil, nil
	}
	if b, err = s.Peek(list.offset, 8); err != nil || !bytes.HasSuffix(b, []byte("mfra")) {
		return nil, err
	}
	if b, err = s.readBox(list, index.MaxIndexSize); err != nil {
		return nil, err
	}
	entries := bmff.ReadMfra(b, r.tracks[0].SourceID)
	if entries == nil || entries[0].Offset < head.first.offset || entries[len(entries)-1].Offset >= list.offset {
		return nil, nil
	}
	points := r.indexPoints(entries, r.tracks[0].ClockRate, head)
	if audio := bmff.ReadMfra(b, r.tracks[len(r.tracks)-1].SourceID); len(r.tracks) > 1 {
		for i, p := range points {
			if k := sort.Search(len(audio), func(k int) bool { return audio[k].Offset >= p.offset }); k < len(audio) {
				points[i].dts[1] = audio[k].Time - audio[0].Time
			}
		}
	}
	end := points[len(points)-1]
	err = r.walk(s, end, list.offset, maxSamples, func(f *fragment) bool {
		if len(f.tracks[0].Samples) > 0 {
			end.pts = r.endPTS(f)
		}
		return true
	})
	end.offset = list.offset
	return append(points, end), err
}
