package bmff

import (
	"cmp"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"weir/proxy/rtp"
)

// A Sample is a video or audio frame, with its DTS, PTS and duration on the timeline that all tracks share.
type Sample struct {
	Track                 int // index in InitSegment.Tracks
	Decoded, Shown, Lasts time.Duration
	Data                  []byte // a slice of the segment
}

// maxSamples bounds the samples of a live segment. Each takes memory, and a few bytes can declare a thousand.
const maxSamples = 1 << 17

// Samples returns the samples of a media segment in DTS order. After an error, it returns those that it has read.
// A segment without tfdt boxes continues the one before it, unless it is that segment again.
func (seg *InitSegment) Samples(segment []byte) ([]Sample, error) {
	all, err := seg.readSamples(segment)
	slices.SortStableFunc(all, func(a, b Sample) int { return cmp.Compare(a.Decoded, b.Decoded) })
	return all, err
}

func (seg *InitSegment) readSamples(segment []byte) (all []Sample, err error) {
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
				all = append(all, Sample{
					i, rtp.Duration(dts, t.timescale), rtp.Duration(dts+int64(s.PTSOffset), t.timescale),
					rtp.Duration(int64(s.Duration), t.timescale), data,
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
