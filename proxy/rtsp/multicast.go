package rtsp

import (
	"context"
	"net/netip"
)

// A Caster is a Stream that viewers may have by multicast.
type MulticastSource interface {
	Stream
	// Casts reports whether it is to be had so now.
	Casts() bool
	// Cast is what is sent for all: the stream itself, or a live one that is made of it. Errors are *proxy.Refusal.
	Cast(ctx context.Context) (MulticastStream, error)
}

// A Cast is a Stream that goes to groups.
type MulticastStream interface {
	Stream
	// Group is where a track goes. Errors are *proxy.Refusal.
	Group(track int) (*MulticastGroup, error)
}

// A Group is where a track is sent for all who ask for multicast.
type MulticastGroup struct {
	Addr   netip.Addr
	Port   int        // for RTP, an even one; the next one is for RTCP
	Source netip.Addr // that it is sent from
	TTL    int
}

// join completes a transport by the group of a track, and returns what that is a track of. All tracks of a session are of one.
func joinGroup(ctx context.Context, s *Session, st MulticastSource, track int, t *Transport) (cast MulticastStream, err error) {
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
