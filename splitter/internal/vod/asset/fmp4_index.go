package asset

import (
	"bytes"
	"encoding/binary"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// A keyframeFragment is a fragment that starts with a keyframe.
type keyframeFragment struct {
	offset int64         // in the source file
	pts    time.Duration // in the first track
}

// maxScannedFragments is the number of fragments that are scanned for keyframes in a file without an index.
const maxScannedFragments = 200

// exceedsScanLimit reports whether a scan for keyframes has reached maxScannedFragments, or clearly will. It gives up
// early only if the fragments are so large that each costs a request to the origin. Small first fragments do not
// predict the total, since a file may start with a still image.
func exceedsScanLimit(scanned int, bytes, size int64) bool {
	const probeCount = 10
	return scanned == maxScannedFragments ||
		scanned == probeCount && bytes/probeCount >= peekSize && size/(bytes/probeCount) > 4*maxScannedFragments
}

// accessPoints returns the fragments that start with a keyframe, followed by an entry for the end of the file. It reads
// them from a sidx or mfra box, and scans the fragments if there is neither.
func (r *fragmentReader) accessPoints(s *boxScanner) ([]keyframeFragment, error) {
	var first boxRange
	for first.typ != "moof" {
		p, err := s.nextBox()
		if err != nil {
			return nil, err
		}
		if p.typ == "sidx" {
			if points, err := r.readSidx(s, p); points != nil || err != nil {
				return points, err
			}
		}
		first = p
	}
	if points, err := r.readMfra(s); points != nil || err != nil {
		return points, err
	}
	var points []keyframeFragment
	var end time.Duration // the last fragments may have only audio
	for n, p := 0, first; ; n++ {
		if exceedsScanLimit(n, p.offset-first.offset, s.size()) {
			return nil, malformed("the file has more than %d fragments and no index (sidx or mfra)",
				maxScannedFragments)
		}
		from, to, key, err := r.fragmentTimes(s, p)
		if err != nil {
			return nil, err
		}
		end = max(end, to)
		if key && to > from {
			points = append(points, keyframeFragment{p.offset, from})
		}
		for s.next < s.size() {
			if p, err = s.nextBox(); err != nil {
				return nil, err
			}
			if p.typ == "moof" {
				break
			}
		}
		if p.typ != "moof" || s.next == s.size() {
			if len(points) == 0 {
				return nil, malformed("the video has no keyframe")
			}
			return append(points, keyframeFragment{s.size(), end}), nil
		}
	}
}

// readSidx returns the keyframe fragments that a sidx box lists, or nil if the box does not cover the whole file.
func (r *fragmentReader) readSidx(s *boxScanner, p boxRange) ([]keyframeFragment, error) {
	x, _, err := decodeBox[*box.SidxBox](s, p, maxIndexSize)
	if err != nil || x.Timescale == 0 {
		return nil, err
	}
	at, time := p.end()+int64(x.FirstOffset), int64(x.EarliestPresentationTime)
	var points []keyframeFragment
	for _, ref := range x.SidxRefs {
		if ref.ReferenceType != 0 {
			return nil, nil // a hierarchical index
		}
		points = append(points, keyframeFragment{at, rtp.Duration(time, int(x.Timescale))})
		at, time = at+int64(ref.ReferencedSize), time+int64(ref.SubSegmentDuration)
	}
	switch size := s.size(); {
	case at > size:
		return nil, truncated(at, size)
	case len(points) == 0 || size-at > size/10: // each fragment has its own sidx
		return nil, nil
	}
	return append(points, keyframeFragment{at, rtp.Duration(time, int(x.Timescale))}), nil
}

// readMfra returns the keyframe fragments that the mfra box at the end of the file lists, or nil if there is no such
// box.
func (r *fragmentReader) readMfra(s *boxScanner) ([]keyframeFragment, error) {
	const size = 16 // of the mfro box, which gives the size of mfra
	b, err := s.peek(s.size()-size, size)
	if err != nil || len(b) < size || string(b[4:8]) != "mfro" {
		return nil, err
	}
	list := boxRange{typ: "mfra", size: int64(binary.BigEndian.Uint32(b[12:]))}
	if list.offset = s.size() - list.size; list.offset < 0 || list.size < size {
		return nil, nil
	}
	if b, err = s.peek(list.offset, 8); err != nil || !bytes.HasSuffix(b, []byte("mfra")) {
		return nil, err
	}
	x, _, err := decodeBox[*box.MfraBox](s, list, maxIndexSize)
	if err != nil {
		return nil, err
	}
	var points []keyframeFragment
	for _, t := range x.Tfras {
		if t.TrackID != r.tracks[0].id {
			continue
		}
		for _, e := range t.Entries {
			if at := int64(e.MoofOffset); len(points) == 0 || points[len(points)-1].offset < at {
				points = append(points, keyframeFragment{at, rtp.Duration(int64(e.Time), r.tracks[0].Rate)})
			}
		}
	}
	if len(points) == 0 {
		return nil, nil
	}
	if err := checkOffsets(points, list.offset); err != nil {
		return nil, err
	}
	s.next = points[len(points)-1].offset
	end := points[len(points)-1].pts
	for s.next < list.offset {
		p, err := s.nextBox()
		if err != nil {
			return nil, err
		}
		if p.typ == "moof" {
			if _, to, _, err := r.fragmentTimes(s, p); err != nil {
				return nil, err
			} else if to > 0 {
				end = to
			}
		}
	}
	return append(points, keyframeFragment{list.offset, end}), nil
}

// checkOffsets checks that the offsets from an index do not decrease, and lie in [0, size].
func checkOffsets(points []keyframeFragment, size int64) error {
	previous := int64(0)
	for _, p := range points {
		if p.offset < previous || p.offset > size {
			return malformed("the index is corrupt: it has a fragment at offset %d", p.offset)
		}
		previous = p.offset
	}
	return nil
}
