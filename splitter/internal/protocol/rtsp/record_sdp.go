package rtsp

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"weir/proxy/format/sdp"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/sys/udp"
)

// maxAnnouncementBytes limits an announced SDP.
const maxAnnouncementBytes = 64 << 10

// A recordTrack is one track that a publisher has announced.
type recordTrack struct {
	media    sdp.Media
	channels [2]int    // interleaved, for RTP and RTCP; rtsp.NoPair unless it is set up over TCP
	ports    *udp.Pair // nil unless it is set up over UDP

	reporter *rtspclient.Reporter
	reportTo atomic.Pointer[netip.AddrPort] // the publisher's RTCP port, over UDP
}

func (t *recordTrack) isSetUp() bool { return t.channels != rtsp.NoPair || t.ports != nil }

// parseAnnouncement parses the SDP of an ANNOUNCE like that of a source, and returns its tracks: video, audio, then
// others. Encoders list them in any order, but a backup must have the order of the primary.
func parseAnnouncement(body []byte) (tracks []*recordTrack, err error) {
	if len(body) > maxAnnouncementBytes {
		return nil, fmt.Errorf("the SDP has more than %d bytes", maxAnnouncementBytes)
	}
	announced, err := sdp.Parse(body)
	if err != nil {
		return nil, fmt.Errorf("the body is not a valid SDP: %w", err)
	}
	for i, m := range announced.Media {
		switch {
		case m.Encrypted():
			return nil, fmt.Errorf("track %d uses SRTP; publish RTP/AVP over rtsps instead", i+1)
		case slices.ContainsFunc(tracks, func(t *recordTrack) bool { return t.media.Control == m.Control }):
			return nil, fmt.Errorf("track %d has no control URL of its own", i+1)
		}
		tracks = append(tracks, &recordTrack{media: m, channels: rtsp.NoPair, reporter: rtspclient.NewReporter()})
	}
	order := []string{"audio", "video"}
	slices.SortStableFunc(tracks, func(a, b *recordTrack) int {
		return cmp.Compare(slices.Index(order, b.media.Type), slices.Index(order, a.media.Type))
	})
	return tracks, nil
}

// describeTracks returns an SDP with nothing of the publisher's but the formats of its tracks.
func describeTracks(tracks []*recordTrack) (*sdp.Session, error) {
	text := []byte("v=0\r\n")
	for _, t := range tracks {
		text = append(text, t.media.FormatSection()...)
	}
	return sdp.Parse(text)
}

// findTrack returns the track that the URL of a SETUP names, or nil. ffmpeg appends the control to the query, and
// GStreamer to the path. A single track needs no control.
func findTrack(tracks []*recordTrack, url string) *recordTrack {
	path, _, _ := strings.Cut(url, "?")
	for _, t := range tracks {
		suffix := "/" + strings.TrimPrefix(t.media.Control, "/")
		isNamed := url == t.media.Control || strings.HasSuffix(url, suffix) || strings.HasSuffix(path, suffix)
		if isNamed || len(tracks) == 1 {
			return t
		}
	}
	return nil
}
