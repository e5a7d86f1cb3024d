// Package sources opens live streams other than RTSP ones, and delivers them as RTP.
//
// Deprecated: The splitter opens its sources itself. This package remains for compatibility.
package sources

import (
	"context"
	"fmt"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/protocol"
)

type (
	// A Source is one connection that delivers a stream as RTP.
	Source = live.Source
	// A Sink receives the packets of a Source.
	Sink = live.Sink
	// A Follower is a Source that can resume where the previous one stopped.
	Follower = live.ResumableSource
	// A Partial is a Source that may omit tracks.
	Partial = live.TrackOmittingSource
	// An Opener is the Conn of a link to a stream that is produced in this process.
	Opener = live.InProcessSourceOpener
)

// Open opens the source at a link.
func Open(ctx context.Context, l *proxy.Link) (Source, error) {
	if _, isLocal := l.Conn.(Opener); l.RTSP() && !isLocal {
		return nil, fmt.Errorf("unsupported URL scheme %s://", l.URL.Scheme)
	}
	return protocol.Open(ctx, l, live.OpenSourceOptions{})
}
