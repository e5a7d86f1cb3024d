package purge

import (
	"net/http"

	"weir/proxy"
)

// Deprecated: Use [LogEntry].
type Numbered = LogEntry

// Deprecated: Use [Broadcaster].
type Spreader = Broadcaster

// Deprecated: Use [NewBroadcaster].
func NewSpreader(peers proxy.Peers, apply func(Order)) *Broadcaster {
	return NewBroadcaster(peers, apply)
}

// Deprecated: Use [Broadcaster.Send].
func (s *Broadcaster) Tell(p Order) { s.Send(p) }

// Deprecated: Use [NewHandler].
func NewDoor(s PurgeableCache, broadcast func(Order)) http.Handler { return NewHandler(s, broadcast) }

// Deprecated: Use [CachedObjectStatus].
type Object = CachedObjectStatus

// Deprecated: Use [PurgeableCache].
type Store = PurgeableCache
