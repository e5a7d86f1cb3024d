package index

import (
	"slices"

	"weir/splitter/internal/media"
)

// Caches and other edges may hold segments from earlier releases, so a segment's name must change with its bytes. Those
// releases ranked the codec of audio above its language, took no role from a title, and converted some text wrongly.

// TextRevision is the Revision of subtitles that earlier releases may have converted or numbered otherwise.
const TextRevision = "2"

// The ranks that earlier releases gave to codecs in MP4 and Matroska, and in MPEG-TS.
var (
	FormerFileRanks = map[media.Codec]int{media.AC3: 1, media.EAC3: 1, media.FLAC: 1, "": 2}
	FormerTSRanks   = map[media.Codec]int{media.AC3: 1, media.MPEGAudio: 1, media.EAC3: 2}
)

// FormerOrder returns the indexes of the audio tracks, in the order in which earlier releases preferred them.
func FormerOrder(tracks []media.Track, codecRanks map[media.Codec]int) (order []int) {
	ranks := make([]int, len(tracks))
	for i, t := range tracks {
		ranks[i] = 2 * codecRanks[t.Codec]
		if t.Role != media.Main {
			ranks[i] += 8
		} else if !t.IsDefault {
			ranks[i]++
		}
		if t.Kind == media.Audio {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(i, j int) int { return ranks[i] - ranks[j] })
	return order
}

// IsReselected reports whether track i is main audio that earlier releases may not have chosen, or beside which they
// may have given the other audio different keys.
func IsReselected(tracks []media.Track, i int, codecRanks map[media.Codec]int) bool {
	order := FormerOrder(tracks, codecRanks)
	if tracks[i].Kind != media.Audio || len(order) < 2 {
		return false
	}
	hasNewRank := func(k int) bool { return tracks[k].Role == media.Supplementary || tracks[k].TitleRole() != "" }
	return order[0] != i || slices.ContainsFunc(order, hasNewRank)
}
