package rtsp

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bluenviron/gortsplib/v4/pkg/description"
	gortsdp "github.com/bluenviron/gortsplib/v4/pkg/sdp"

	"weir/proxy/rtsp"
	"weir/proxy/sdp"
	"weir/proxy/udp"
)

// Limits of an announced SDP.
const (
	maxAnnouncementBytes = 64 << 10
	maxAnnouncedTracks   = 32
)

// A recordTrack is one track that a publisher has announced.
type recordTrack struct {
	media    description.Media // only its type and formats
	control  string
	channels [2]int    // interleaved, for RTP and RTCP; rtsp.NoPair unless it is set up over TCP
	ports    *udp.Pair // nil unless it is set up over UDP
}

func (t *recordTrack) isSetUp() bool { return t.channels != rtsp.NoPair || t.ports != nil }

// parseAnnouncement validates the SDP of an ANNOUNCE, and returns its tracks: video, audio, then others. Encoders list
// them in any order, but a backup must have the order of the primary.
func parseAnnouncement(body []byte) (tracks []*recordTrack, err error) {
	if len(body) > maxAnnouncementBytes {
		return nil, fmt.Errorf("the SDP has more than %d bytes", maxAnnouncementBytes)
	}
	var lines gortsdp.SessionDescription
	if lines.Unmarshal(body) != nil { // its error quotes a line, which may hold the URL and its stream key
		return nil, errors.New("the body is not a valid SDP")
	}
	var announced description.Session
	if err := announced.Unmarshal(&lines); err != nil {
		return nil, fmt.Errorf("invalid SDP: %+.120q", err)
	}
	if len(announced.Medias) > maxAnnouncedTracks {
		return nil, fmt.Errorf("the SDP has more than %d tracks", maxAnnouncedTracks)
	}
	for i, m := range announced.Medias {
		switch {
		case m.Secure:
			return nil, fmt.Errorf("track %d uses SRTP; publish RTP/AVP over rtsps instead", i+1)
		case slices.ContainsFunc(tracks, func(t *recordTrack) bool { return t.control == m.Control }):
			return nil, fmt.Errorf("track %d has no control URL of its own", i+1)
		}
		tracks = append(tracks, &recordTrack{
			media: description.Media{Type: m.Type, Formats: m.Formats}, control: m.Control, channels: rtsp.NoPair,
		})
	}
	order := []description.MediaType{description.MediaTypeAudio, description.MediaTypeVideo}
	slices.SortStableFunc(tracks, func(a, b *recordTrack) int {
		return cmp.Compare(slices.Index(order, b.media.Type), slices.Index(order, a.media.Type))
	})
	_, err = describeTracks(tracks)
	return tracks, err
}

// describeTracks returns an SDP with nothing of the publisher's but the formats of its tracks.
func describeTracks(tracks []*recordTrack) (*sdp.Session, error) {
	var own description.Session
	for _, t := range tracks {
		own.Medias = append(own.Medias, &t.media)
	}
	text, err := own.Marshal(false)
	if err != nil {
		return nil, err
	}
	s, err := sdp.Parse(text)
	if err != nil || len(s.Media) != len(tracks) ||
		slices.ContainsFunc(s.Media, func(m sdp.Media) bool { return !m.IsPlayable() }) {
		return nil, errors.New("the SDP has a track with an invalid type or format")
	}
	return s, nil
}

// findTrack returns the track that the URL of a SETUP names, or nil. ffmpeg appends the control to the query, and
// GStreamer to the path. A single track needs no control.
func findTrack(tracks []*recordTrack, url string) *recordTrack {
	path, _, _ := strings.Cut(url, "?")
	for _, t := range tracks {
		suffix := "/" + strings.TrimPrefix(t.control, "/")
		if len(tracks) == 1 || url == t.control || strings.HasSuffix(url, suffix) || strings.HasSuffix(path, suffix) {
			return t
		}
	}
	return nil
}
