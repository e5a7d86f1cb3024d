package rtsp

import (
	"context"
	"net/netip"
)

// A MulticastSource is a Stream that clients can request by multicast.
type MulticastSource interface {
	Stream
	// Casts reports whether multicast is currently available.
	Casts() bool
	// Cast returns the stream to multicast: the source itself, or a live channel made from it. Errors are
	// *proxy.Refusal.
	Cast(ctx context.Context) (MulticastStream, error)
}

// A MulticastStream is a Stream whose tracks are sent to multicast groups.
type MulticastStream interface {
	Stream
	// Group returns the destination of a track. Errors are *proxy.Refusal.
	Group(track int) (*MulticastGroup, error)
}

// A MulticastGroup is the multicast destination of one track.
type MulticastGroup struct {
	Addr   netip.Addr
	Port   int        // even RTP port; RTCP uses the next one
	Source netip.Addr // source address of the packets
	TTL    int
}

// joinGroup fills in the multicast group of a track in t, and returns the stream that the track belongs to. All tracks
// of a session belong to the same stream.
func joinGroup(
	ctx context.Context, s *Session, st MulticastSource, track int, t *Transport,
) (cast MulticastStream, err error) {
	if s != nil {
		cast = s.Stream.(MulticastStream)
	} else if cast, err = st.Cast(ctx); err != nil {
		return nil, err
	}
	g, err := cast.Group(track)
	if err == nil {
		t.Group, t.Ports = g, [2]int{g.Port, g.Port + 1}
	}
	return cast, err
}
