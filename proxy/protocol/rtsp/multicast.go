package rtsp

import (
	"context"
	"net/netip"
)

// A MulticastGroup is the multicast destination of one track.
type MulticastGroup struct {
	Addr   netip.Addr
	Port   int        // even RTP port; RTCP uses the next one
	Source netip.Addr // source address of the packets
	TTL    int
}

// joinGroup fills in the multicast group of a track in t, and returns the stream that the track belongs to. All tracks
// of a session belong to the same stream.
func joinGroup(ctx context.Context, s *Session, st Stream, track int, t *Transport) (cast Stream, err error) {
	if s != nil {
		cast = s.Stream
	} else if cast, err = st.Cast(ctx); err != nil {
		return nil, err
	}
	g, err := cast.Group(track)
	if err == nil {
		t.Group, t.Ports = g, [2]int{g.Port, g.Port + 1}
	}
	return cast, err
}
