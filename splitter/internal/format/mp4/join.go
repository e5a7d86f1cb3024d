package mp4

import "slices"

// Track returns an init segment with only track i of s.
func (s *InitSegment) Track(i int) *InitSegment {
	if len(s.configs) == 1 {
		return s
	}
	return InitSegmentOf(s.configs[i])
}

// JoinInits returns an init segment with the tracks of all, in their order.
func JoinInits(all ...*InitSegment) *InitSegment {
	var configs []*TrackConfig
	for _, s := range all {
		configs = append(configs, s.configs...)
	}
	return InitSegmentOf(configs...)
}

// JoinFragments returns one fragment for JoinInits, given one of TrackRun.Fragment for each track. The first buffer is
// its header. The others are the sample data of the tracks, which is not copied.
func JoinFragments(number int64, tracks ...[]byte) [][]byte {
	var runs []sampleRun
	var data [][]byte
	for i, b := range tracks {
		if len(b) == 0 {
			continue
		}
		run := TrackRun{sampleRun: sampleRun{track: i + 1}}
		run.add(b[moofSize:], b)
		runs, data = append(runs, run.sampleRun), append(data, b[readUint32(b)+8:])
	}
	return slices.Insert(data, 0, marshalHeader(number, runs, false))
}
