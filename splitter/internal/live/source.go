package live

import (
	"context"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mpegts/tsrtp"
)

// A Source is the input interface: one connection that delivers a stream as RTP. Its owner calls Run at most once, and
// Close after Run has returned. A Source does not reconnect.
type Source interface {
	// Description returns the SDP of the stream. If Run has returned because the tracks changed, it may return the new
	// ones.
	Description() *sdp.Session
	// Run delivers the stream to a sink, including what was read while the source was opened. It returns when ctx is
	// done or the stream ends, always with an error that says why.
	Run(ctx context.Context, to Sink) error
	Close()
	// Features returns what else the source can do. The result never changes.
	Features() SourceFeatures
}

// SourceFeatures are the abilities that only some sources have. Each field may be nil.
type SourceFeatures struct {
	Handshake HandshakeSource
	Resumable ResumableSource
	Buffering BufferingSource
	Probing   ProbingSource
	TS        tsrtp.TSSource

	// Hijack gives up the source's connection to the next mode, if the stream turns out to be a recording. The caller
	// fills in the result's Link and Query, and does not call Close. If the result is nil, it must still call Close.
	Hijack func() *proxy.DescribeResult
	// Missing describes the tracks that the source omits and the reason, or returns "" if there are none.
	Missing func() string
	// LastProgress returns when bytes of an overdue segment last arrived, if the source delivers only whole ones.
	LastProgress func() time.Time
}

// ExpectedTracks are the tracks that a stream has had. If one of them starts late on a new connection, the source
// describes it all the same, so that viewers can continue. The zero value expects nothing.
type ExpectedTracks struct {
	SDP     *sdp.Session
	Timeout time.Duration // how long after the first frame a track that has not started is given up
}

// ExpectedTracks returns the tracks that the feed's viewers have. f may be nil.
func (f *Feed) ExpectedTracks() ExpectedTracks {
	const keyframeInterval = 10 * time.Second // the longest that is usual
	if f == nil || !f.IsOpen() {
		return ExpectedTracks{}
	}
	return ExpectedTracks{f.SDP, keyframeInterval}
}

// A Sink receives a stream until Source.Run returns. Its methods must not block, and may be called concurrently for
// different tracks. A track is an index into the media of the SDP.
type Sink interface {
	// Packet receives an RTP packet, which is valid only during the call.
	Packet(track int, pkt []byte, now time.Time)
	// Report receives the NTP time and RTP timestamp of an RTCP sender report (RFC 3550 §6.4.1).
	Report(track int, ntp uint64, ts uint32)
	// Lost counts packets that were lost before they reached the source.
	Lost(n int)
	// Title sets the now-playing title from the next packet on.
	Title(title string)
}

// A TrackAddingSink is a Sink that takes audio and sparse tracks which a source finds after it has opened.
type TrackAddingSink interface {
	// SetTracks receives the source's SDP with the tracks appended. It may have no effect yet, so sources repeat it.
	SetTracks(*sdp.Session)
}

// A HandshakeSource is a Source that needs a handshake before Run, as RTSP does. Setup is called first, then Play.
type HandshakeSource interface {
	// Setup requests the tracks, and sets Missing in the SDP for those that the server refuses. It returns the
	// transport in use. TransportAuto means that it has set up UDP, but the caller may still have to fall back to TCP.
	Setup(ctx context.Context, want Transport) (Transport, error)
	// Play starts the stream. Packets may reach the sink from here on.
	Play(ctx context.Context, to Sink) error
}

// A Transport is how a HandshakeSource receives media.
type Transport string

// The values of -splitter.transport.
const (
	TransportTCP  Transport = "tcp"
	TransportUDP  Transport = "udp"
	TransportAuto Transport = "auto" // UDP, and TCP if that fails
)

// A ResumableSource is a Source that can resume where the previous connection stopped, so that no media is repeated.
type ResumableSource interface {
	// Follow makes the source continue where previous stopped. It is called before Run, and previous may be nil.
	Follow(previous ResumableSource)
}

// A BufferingSource is a Source whose transport may hold media back for a bounded time, in order to repair losses.
type BufferingSource interface {
	// IsBuffering reports whether the source pauses for that reason. Such a pause is not a stall.
	IsBuffering() bool
	// LastArrival returns when media last reached the transport, which may be long before the source delivers it.
	LastArrival() time.Time
}

// IsBuffering reports whether the source is a BufferingSource that pauses.
func (f *SourceFeatures) IsBuffering() bool { return f.Buffering != nil && f.Buffering.IsBuffering() }

// A ProbingSource is a Source that sends requests to a peer edge in the pauses between bursts.
type ProbingSource interface {
	// LastResponse returns when the peer last responded to one. Zero means never.
	LastResponse() time.Time
	// IsSteady reports whether that response has said that the peer's source is steady; see Bursts.
	IsSteady() bool
}

// An InProcessSourceOpener is the Conn of a link to a stream that is produced in this process, such as a linear
// channel.
type InProcessSourceOpener interface {
	Open(context.Context) (Source, error)
}

// An OpenSourceFunc opens the source at a link, and returns once its tracks are known. ctx bounds only the opening. The
// caller still owns the link, and closes it after the source.
type OpenSourceFunc func(ctx context.Context, l *proxy.Link, o OpenSourceOptions) (Source, error)

// OpenSourceOptions are the parameters of an OpenSourceFunc. Their zero value is valid for any source but a
// HandshakeSource.
type OpenSourceOptions struct {
	Feed    *Feed         // that the source is for; may be nil
	Log     *zap.Logger   // for panics on the source's goroutines; may be nil
	Query   string        // of the feed's key
	Timeout time.Duration // for each response
	// Credential is what an -origin gets for the feed.
	Credential Credential
	// IsReconnect reports that viewers are already watching, so the source should start at the live edge.
	IsReconnect bool
	// LostOrigin is the proxy.Link.Origin that the feed has just lost, or "".
	LostOrigin string
	// RefuseRelay makes a peer edge that has the stream from another edge count as a failure. It may have it from here.
	RefuseRelay bool
	// IsExclusive makes a request to a peer edge carry ExclusiveHeader.
	IsExclusive bool
	// HasAlternative reports whether another origin could serve the stream now.
	HasAlternative func() bool
	// Draining is notified if the server wants the session to move. If it is nil, Run returns ErrOriginDraining.
	Draining chan struct{}
	// Expected are the tracks that a source should assume if it learns its tracks from the media.
	Expected ExpectedTracks
	// Hops lets edges of other tiers detect a loop; see Feed.Hops.
	Hops []string
	// FailbackDelay is for a source that has alternatives of its own; see IsStable.
	FailbackDelay time.Duration
	// OnFound is set if the link leads to an RTMP -origin, which may lack the stream. The source calls it at the first
	// sign of the stream, which may precede its tracks by a whole GOP.
	OnFound func()
	// OnHandshake is called when such an origin has completed the RTMP handshake. It may be nil.
	OnHandshake func()
	// TracksTimeout, if set, makes the source wait for that sign until its context is done, and not only for Timeout.
	// It then limits the wait for the tracks.
	TracksTimeout time.Duration
	// IsCheck asks only whether an -origin accepts the request. The OpenSourceFunc may then return no source.
	IsCheck bool
	// OnVerdict, unless it is nil, is called during the opening if the server says how long its acceptance stands.
	OnVerdict func(ttl time.Duration)
	// OnMayBurst, unless it is nil, is called during the opening if the source is one continuous HTTP response, or a
	// peer edge whose feed allows bursts.
	OnMayBurst func()
	// Cadence is where a continuous HTTP source reports its pacing and replays. It may be nil.
	Cadence *Cadence
	// History is that of the link's URL. It may be nil.
	History *SegmentHistory
}
