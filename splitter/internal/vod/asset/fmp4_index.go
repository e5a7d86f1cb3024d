package asset

import (
	"bytes"
	"encoding/binary"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// A point is where a fragment begins that a player can begin with.
type point struct {
	at   int64         // in the file
	time time.Duration // in that of the first track
}

// maxWalk is in how many fragments it is looked for key frames where a file has no index of them.
const maxWalk = 200

// tooMany reports whether a walk would come to its limit for sure, after some fragments. Each takes a request to the origin if they are far
// apart. If they are not, the walk goes on: a film may begin with a picture that stands still.
func tooMany(walked int, bytes, size int64) bool {
	const sure = 10
	return walked == maxWalk || walked == sure && bytes/sure >= glance && size/(bytes/sure) > 4*maxWalk
}

// index lists where players can begin, and the end. The boxes behind the header may tell, or those at the end of the file, or
// the fragments themselves.
func (m *fragments) index(s *scanner) ([]point, error) {
	var first place
	for first.kind != "moof" {
		p, err := s.box()
		if err != nil {
			return nil, err
		}
		if p.kind == "sidx" {
			if points, err := m.bySegments(s, p); points != nil || err != nil {
				return points, err
			}
		}
		first = p
	}
	if points, err := m.byFrames(s); points != nil || err != nil {
		return points, err
	}
	var points []point
	var end time.Duration // the last fragments may have sound alone
	for n, p := 0, first; ; n++ {
		if tooMany(n, p.at-first.at, s.size()) {
			return nil, broken("it has more than %d fragments and no index of them (sidx or mfra)", maxWalk)
		}
		from, to, key, err := m.lasts(s, p)
		if err != nil {
			return nil, err
		}
		end = max(end, to)
		if key && to > from {
			points = append(points, point{p.at, from})
		}
		for s.next < s.size() {
			if p, err = s.box(); err != nil {
				return nil, err
			}
			if p.kind == "moof" {
				break
			}
		}
		if p.kind != "moof" || s.next == s.size() {
			if len(points) == 0 {
				return nil, broken("the pictures have no key frame to begin with")
			}
			return append(points, point{s.size(), end}), nil
		}
	}
}

// bySegments reads a sidx, if it is about the whole file.
func (m *fragments) bySegments(s *scanner, p place) ([]point, error) {
	x, _, err := decodeBox[*box.SidxBox](s, p, maxIndexSize)
	if err != nil || x.Timescale == 0 {
		return nil, err
	}
	at, time := p.end()+int64(x.FirstOffset), int64(x.EarliestPresentationTime)
	var points []point
	for _, r := range x.SidxRefs {
		if r.ReferenceType != 0 {
			return nil, nil // of other lists
		}
		points = append(points, point{at, rtp.Duration(time, int(x.Timescale))})
		at, time = at+int64(r.ReferencedSize), time+int64(r.SubSegmentDuration)
	}
	switch size := s.size(); {
	case at > size:
		return nil, truncated(at, size)
	case len(points) == 0 || size-at > size/10: // each fragment has one of its own
		return nil, nil
	}
	return append(points, point{at, rtp.Duration(time, int(x.Timescale))}), nil
}

// byFrames reads the list of key frames at the end of a file, if there is one.
func (m *fragments) byFrames(s *scanner) ([]point, error) {
	const size = 16 // of the box that says how long the list is
	b, err := s.peek(s.size()-size, size)
	if err != nil || len(b) < size || string(b[4:8]) != "mfro" {
		return nil, err
	}
	list := place{kind: "mfra", size: int64(binary.BigEndian.Uint32(b[12:]))}
	if list.at = s.size() - list.size; list.at < 0 || list.size < size {
		return nil, nil
	}
	if b, err = s.peek(list.at, 8); err != nil || !bytes.HasSuffix(b, []byte("mfra")) {
		return nil, err
	}
	x, _, err := decodeBox[*box.MfraBox](s, list, maxIndexSize)
	if err != nil {
		return nil, err
	}
	var points []point
	for _, t := range x.Tfras {
		if t.TrackID != m.tracks[0].id {
			continue
		}
		for _, e := range t.Entries {
			if at := int64(e.MoofOffset); len(points) == 0 || points[len(points)-1].at < at {
				points = append(points, point{at, rtp.Duration(int64(e.Time), m.tracks[0].Rate)})
			}
		}
	}
	if len(points) == 0 {
		return nil, nil
	}
	if err := checkOffsets(points, list.at); err != nil {
		return nil, err
	}
	s.next = points[len(points)-1].at
	end := points[len(points)-1].time
	for s.next < list.at {
		p, err := s.box()
		if err != nil {
			return nil, err
		}
		if p.kind == "moof" {
			if _, to, _, err := m.lasts(s, p); err != nil {
				return nil, err
			} else if to > 0 {
				end = to
			}
		}
	}
	return append(points, point{list.at, end}), nil
}

// checkOffsets checks that the offsets from an index do not decrease, and lie in [0, size].
func checkOffsets(points []point, size int64) error {
	previous := int64(0)
	for _, p := range points {
		if p.at < previous || p.at > size {
			return broken("the index is corrupt: it has a fragment at offset %d", p.at)
		}
		previous = p.at
	}
	return nil
}
