package bmff

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
)

// A Sample is a video or audio frame, with its DTS, PTS and duration on the timeline that all tracks share.
type Sample struct {
	Track                 int // index in Init.Tracks
	Decoded, Shown, Lasts time.Duration
	Data                  []byte // a slice of the segment
}

// maxSamples bounds the samples of a live segment. Each takes memory, and a few bytes can declare a thousand.
const maxSamples = 1 << 17

// Samples returns the samples of a media segment in DTS order. After an error, it returns those that it has read.
func (h *Init) Samples(segment []byte) ([]Sample, error) {
	all, err := h.readSamples(segment)
	slices.SortStableFunc(all, func(a, b Sample) int { return cmp.Compare(a.Decoded, b.Decoded) })
	return all, err
}

func (h *Init) readSamples(segment []byte) (all []Sample, err error) {
	var f *Fragment
	left, isFragmented := maxSamples, false
	for x, err := range boxes(segment) {
		switch {
		case x.Type == "moof":
			f, err = DecodeFragment(x.Data, int64(x.Offset), h.defaults, left)
			isFragmented = true
		case x.Type == "mdat" && f != nil:
			all, err = h.appendSamples(all, f, segment)
			f, left = nil, left-f.SampleCount
		case x.Type == "mdat" && !isFragmented:
			err = errors.New("the MP4 is not fragmented")
		}
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// appendSamples appends the samples of a fragment to all. It fails if their total size exceeds that of the segment,
// because overlapping samples could otherwise cause unbounded packetizing work.
func (h *Init) appendSamples(all []Sample, f *Fragment, segment []byte) ([]Sample, error) {
	size := 0
	for i, t := range h.Tracks {
		samples, dts := f.Samples(t.id)
		dts += t.dtsOffset
		for _, s := range samples {
			data, err := s.Slice(segment, 0)
			if size += len(data); err != nil || size > len(segment) {
				return all, cmp.Or(err, errMalformed)
			}
			pts := dts + int64(s.CompositionTimeOffset)
			all = append(all, Sample{
				i, rtp.Duration(dts, t.timescale), rtp.Duration(pts, t.timescale),
				rtp.Duration(int64(s.Dur), t.timescale), data,
			})
			dts += int64(s.Dur)
		}
	}
	return all, nil
}
