package bmff

import (
	"cmp"
	"errors"
	"hash/crc32"
	"slices"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
)

// maxSamples bounds the samples of a live segment. Each takes memory, and a few bytes can declare a thousand.
const maxSamples = 1 << 17

// Frames returns the frames of a media segment in DTS order, with Track as an index in Tracks, and Data as a slice of
// the segment. After an error, it returns those that it has read. A segment without tfdt boxes continues the one before
// it, unless it is that segment again.
func (seg *InitSegment) Frames(segment []byte) ([]media.Frame, error) {
	all, err := seg.readSamples(segment)
	slices.SortStableFunc(all, func(a, b media.Frame) int { return cmp.Compare(a.DTS, b.DTS) })
	return all, err
}

func (seg *InitSegment) readSamples(segment []byte) (all []media.Frame, err error) {
	seg.mu.Lock()
	defer seg.mu.Unlock()
	size, isFirst := 0, true
	for x := range boxes(segment) {
		if x.Type == "mdat" && isFirst {
			return nil, errors.New("the MP4 is not fragmented")
		}
		if x.Type != "moof" {
			continue
		}
		if sum := crc32.ChecksumIEEE(x.Data); isFirst && sum == seg.lastSegment {
			seg.endDTS = seg.startDTS
		} else if isFirst {
			seg.startDTS, seg.lastSegment = seg.endDTS, sum
		}
		isFirst = false
		tracks, err := seg.parser.Parse(x.Data, int64(x.Offset), maxSamples-len(all))
		if err != nil {
			return all, err
		}
		for i, f := range tracks {
			if !f.HasDTS {
				f.DTS = seg.endDTS[i]
			}
			seg.endDTS[i] = f.EndDTS()
			t := seg.Tracks[i]
			dts := f.DTS + t.dtsOffset
			for _, s := range f.Samples {
				data, err := s.Slice(segment, 0)
				// Overlapping samples could cause unbounded packetizing work.
				if size += len(data); err != nil || size > len(segment) {
					return all, cmp.Or(err, errors.New("the segment is corrupt: its samples overlap"))
				}
				all = append(all, media.Frame{
					Track: i, Data: data, IsKey: s.IsSync, Duration: rtp.Duration(int64(s.Duration), t.timescale),
					DTS: rtp.Duration(dts, t.timescale), PTS: rtp.Duration(dts+int64(s.PTSOffset), t.timescale),
				})
				dts += int64(s.Duration)
			}
		}
	}
	if isFirst && len(segment) > 0 && !startsWithBox(segment) {
		return nil, errors.New("the segment has no MP4 fragment")
	}
	return all, nil
}
