// Package fmp4 reads fragmented MP4 as live playlists of HLS have it (ISO/IEC 14496-12 §8.8): a header, and segments that go
// with it.
//
//	header  ──► Header: the tracks, as a description has them
//	segment ──► samples, in the order in which they are decoded ──► packets of RTP
//
// It takes the first track of pictures and the first one of sound that a flow can carry: H.264 and H.265; AAC, MPEG audio,
// AC-3 and Opus. It decodes nothing and dials nobody. Segments are read whole.
package bmff

import (
	"errors"
	"fmt"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/sdp"
)

// A Header says what segments have.
type Init struct {
	Tracks []*Track // pictures first; one at least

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

// choose takes the first track of pictures and the first one of sound that are of use.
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
		return nil, fmt.Errorf("the MP4 has no track that can be played: it has %q", others)
	}
	return h, nil
}

// Describe makes a description of tracks, which may be of several headers.
func Describe(tracks []*Track) (*sdp.Session, error) {
	text := "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n"
	for i, t := range tracks {
		text += fmt.Sprintf("m=%s 0 RTP/AVP %d\r\na=rtpmap:%d %s\r\n", t.Type, payloadType(i), payloadType(i), t.About)
		if t.Fmtp != "" {
			text += fmt.Sprintf("a=fmtp:%d %s\r\n", payloadType(i), t.Fmtp)
		}
	}
	return sdp.Parse([]byte(text))
}
