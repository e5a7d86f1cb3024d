package rtsp

import (
	"time"

	"weir/proxy/wire"
)

// Deprecated: Use [Backend].
type User = Backend

// Deprecated: Use [ResponseWriter].
type Out = ResponseWriter

// Deprecated: Use [MulticastSource].
type Caster = MulticastSource

// Deprecated: Use [MulticastStream].
type Cast = MulticastStream

// Deprecated: Use [MulticastGroup].
type Group = MulticastGroup

// Deprecated: Use [NPTRange].
type Span = NPTRange

// Deprecated: Use [ParseNPTRange].
func ParseSpan(header string) (s NPTRange, err error) { return ParseNPTRange(header) }

// Deprecated: Use [PlayPosition].
func From(req *wire.Request, duration time.Duration) (time.Duration, error) {
	return PlayPosition(req, duration)
}

// Deprecated: Use [ResumePosition].
const Resumed = ResumePosition

// Deprecated: Use [TrackStart].
type Start = TrackStart

// Deprecated: Use [OrphanTimeout].
const Grace = OrphanTimeout

// Deprecated: Use [SessionTimeout].
const Timeout = SessionTimeout

// Deprecated: Use [Server.SetOrphanTimeout].
func (s *Server) SetGrace(d time.Duration) { s.SetOrphanTimeout(d) }

// Deprecated: Use [ErrOtherMode].
var ErrElsewhere = ErrOtherMode

// Deprecated: Use [NoPair].
var None = NoPair

// Deprecated: Use [Session.IsMulticast].
func (s *Session) Casts() bool { return s.IsMulticast() }

// Deprecated: Use [Session.ReceiveRTCP].
func (s *Session) Hear(pkt []byte) { s.ReceiveRTCP(pkt) }

// Deprecated: Use [Session.MarkStopped].
func (s *Session) Rest() { s.MarkStopped() }

// Deprecated: Use [TunnelResponse].
const TunnelHead = TunnelResponse

// Deprecated: Use [TunnelContentType].
const TunnelType = TunnelContentType

// Deprecated: Use [TunnelRegistry].
type Tunnels = TunnelRegistry
