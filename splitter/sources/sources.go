// Package sources reads live streams that come from elsewhere than an RTSP server, and gives them as packets of RTP by
// track, as a flow takes them.
//
// Open does what the URL of a link says. A new kind of source is a Source, and a case in Open.
//
//	udp://239.1.1.1:5004   MPEG-TS as it is, or in RTP, whatever the URL says (datagrams.go)
//	file:///etc/one.sdp    RTP as the description has it (session.go)
//	http://tv.example/one  MPEG-TS that does not end, a description (web.go), a live playlist of HLS (list.go), or a radio station (radio.go)
//
// MPEG-TS is not taken apart: it is one track (RTP payload type 33, RFC 2250) whose packets are those that came, without
// what stands around each of them in streams of 192 and 204 bytes a packet. It begins with a key frame. "#program=5"
// behind the URL has one programme of several pass alone (programme.go). Segments of a playlist may also be sound alone (sounds.go).
//
// Playlists become tracks of pictures and sound where their segments are fragmented MP4, or sound has a playlist of its own
// (renditions.go).
//
// What is made on this machine, such as the channels of a film, is a link that opens itself (Opener).
//
// It knows no feeds and no viewers, and goes on with nothing that was lost: who has opened a source opens it again.
package sources

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sdp"
)

// A Source is one life of a stream. Who has opened it calls Run once at most, and Close when that has returned.
type Source interface {
	// Description says which tracks there are.
	Description() *sdp.Session
	// Run gives what comes, from the first thing that was seen by Open on, until ctx is done or nothing more can
	// come. The error says why. It returns no nil.
	Run(ctx context.Context, to Sink) error
	Close()
}

// A Sink takes what a source gives until Run has returned. Several media may come at once. It must not wait.
type Sink interface {
	// Packet takes a packet of RTP of one of the description's media, which is valid during the call.
	Packet(medium int, pkt []byte, now time.Time)
	// Report takes what the sender says of a medium's clock (RFC 3550 §6.4.1).
	Report(medium int, ntp uint64, ts uint32)
	// Lost is told of packets that were missing.
	Lost(n int)
	// Title is told what is on the air from the next packet on.
	Title(title string)
}

// A Follower is a Source that goes on where the one before it has been cut off, which may be nil. Follow is called before Run.
type Follower interface{ Follow(before Follower) }

// A Partial is a Source that may leave out some of what there is. Missing says what, and why; "" for nothing.
type Partial interface{ Missing() string }

// An Opener is the Conn of a link to what is read by somebody else than this package.
type Opener interface {
	Open(context.Context) (Source, error)
}

// Open begins to read a source, and returns when it is known what that is. The context bounds this only. The link stays
// its owner's, who closes it last. An error that is a *proxy.Refusal says what is wrong with what comes.
func Open(ctx context.Context, l *proxy.Link) (Source, error) { return OpenLogged(ctx, l, nil) }

// OpenLogged is Open with a logger for panics on the source's goroutines.
func OpenLogged(ctx context.Context, l *proxy.Link, log *zap.Logger) (Source, error) {
	s, err := open(ctx, l, log)
	program, _ := strings.CutPrefix(l.URL.Fragment, "program=")
	if err != nil || program == "" {
		return s, err
	}
	if err := choose(ctx, s, program); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func open(ctx context.Context, l *proxy.Link, log *zap.Logger) (Source, error) {
	if o, ok := l.Conn.(Opener); ok {
		return o.Open(ctx)
	}
	switch l.URL.Scheme {
	case "udp", "rtp":
		u := *l.URL
		u.Fragment = ""
		return openDatagrams(ctx, &u)
	case "file":
		return openFile(ctx, l.URL, log)
	case "http", "https":
		return openWeb(ctx, l, log)
	}
	return nil, fmt.Errorf("no source is read from %s://", l.URL.Scheme)
}

// nonsense is an error for what is there, and cannot be used.
func BadSourcef(format string, args ...any) error {
	return &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf(format, args...)}
}
