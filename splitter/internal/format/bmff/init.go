// Package bmff reads the ISO base media file format (ISO/IEC 14496-12). It has the box, edit list and fragment parsers
// that live and stored MP4 share. For live HLS, it also converts fragmented MP4 to RTP:
//
//	init segment  ──► Init: the tracks, and their SDP
//	media segment ──► samples in DTS order ──► RTP packets
//
// An InitSegment has the first video track in H.264 or H.265, and the first audio track in AAC, MPEG audio, AC-3,
// E-AC-3 or Opus. The package does no I/O and decodes no media.
//
// mp4ff decodes only the children of sample entries. It rejects a whole moov or moof box if any box in it has a byte
// too many or too few, as files from many cameras and editors do.
package bmff

import (
	"slices"
	"sync"

	"weir/splitter/internal/media"
)

// An InitSegment is a parsed init segment.
type InitSegment struct {
	Tracks    []*Track // at least one; video first
	HasOthers bool     // it has more video or audio tracks than those

	parser FragmentParser

	mu sync.Mutex
	// For fragments without a tfdt box: the DTS of each track at the start and the end of the last segment.
	startDTS, endDTS [2]int64
	lastSegment      uint32 // a checksum
}

// ReadInit parses an init segment, and selects a supported video and audio track with media.SelectMain.
func ReadInit(b []byte) (*InitSegment, error) {
	m, err := ReadMovie(b)
	if err != nil {
		return nil, err
	}
	h, ids := &InitSegment{}, []uint32(nil)
	supported := slices.DeleteFunc(slices.Clone(m.Traks), func(t *Trak) bool {
		track, err := newTrack(t)
		return track == nil && err == nil
	})
	var labels []media.Track
	for _, t := range supported {
		labels = append(labels, t.Labels())
	}
	for _, i := range media.SelectMain(labels) {
		t := supported[i]
		track, err := newTrack(t)
		if err != nil {
			return nil, err
		}
		h.Tracks, ids = append(h.Tracks, track), append(ids, t.ID)
	}
	if ids == nil {
		return nil, m.NoTrackError()
	}
	h.parser, h.HasOthers = m.FragmentParser(ids), len(m.Traks) > len(ids)
	return h, nil
}
