// Package bmff reads the ISO base media file format (ISO/IEC 14496-12). It has the box, edit list and fragment parsers
// that live and stored MP4 share, on top of mp4ff. For live HLS, it also converts fragmented MP4 to RTP:
//
//	init segment  ──► Init: the tracks, and their SDP
//	media segment ──► samples in DTS order ──► RTP packets
//
// An Init has the first video track in H.264 or H.265, and the first audio track in AAC, MPEG audio, AC-3 or Opus. The
// package does no I/O and decodes no media.
package bmff

import (
	"errors"
	"fmt"

	"weir/splitter/internal/format/codec"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/sdp"
)

// An Init is a parsed init segment.
type Init struct {
	Tracks []*Track // at least one; video first

	defaults TrackDefaults
}

// ReadInit parses an init segment.
func ReadInit(b []byte) (*Init, error) {
	var moov *box.MoovBox
	for x, err := range boxes(b) {
		if err == nil && x.Type == "moov" {
			moov, err = Decode[*box.MoovBox](x.Data, int64(x.Offset))
		}
		if err != nil {
			return nil, err
		}
	}
	if moov == nil {
		return nil, errors.New("the MP4 has no moov box")
	}
	return selectTracks(moov)
}

// selectTracks selects the first supported video track and the first supported audio track.
func selectTracks(moov *box.MoovBox) (*Init, error) {
	h, others := &Init{defaults: ReadTrackDefaults(moov)}, []string(nil)
	for _, kind := range []string{"vide", "soun"} {
		for _, t := range moov.Traks {
			if !IsTrackOf(t, kind) || t.Mdia.Mdhd.Timescale == 0 {
				continue
			}
			stsd := t.Mdia.Minf.Stbl.Stsd
			if stsd == nil || len(stsd.Children) == 0 {
				continue
			}
			entry := stsd.Children[0]
			track, err := parseSampleEntry(entry)
			if err != nil {
				return nil, err
			}
			if track == nil {
				others = append(others, entry.Type())
				continue
			}
			track.id, track.timescale = t.Tkhd.TrackID, int64(t.Mdia.Mdhd.Timescale)
			edits, err := ReadEditList(moov, t)
			if err != nil {
				return nil, err
			}
			if edits.MediaEdits > 0 {
				track.dtsOffset = edits.Delay - edits.MediaTime
			}
			h.Tracks = append(h.Tracks, track)
			break
		}
	}
	if len(h.Tracks) == 0 {
		return nil, fmt.Errorf("the MP4 has no track with a supported codec; found %q", others)
	}
	return h, nil
}

// Describe returns the SDP for some tracks, which may come from several init segments.
func Describe(tracks []*Track) (*sdp.Session, error) {
	text := "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n"
	for i, t := range tracks {
		text += codec.MediaSection(t.Type, payloadType(i), t.About, t.Fmtp)
	}
	return sdp.Parse([]byte(text))
}
