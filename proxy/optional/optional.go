// Package optional names the methods that one package looks for on a value of another. The implementation declares
// each with var _, so that a changed signature fails to compile instead of switching a feature off.
package optional

import (
	"context"
	"net/http"
	"net/netip"

	"weir/proxy/format/wire"
)

// A DeliveryCounter is a proxy.Ticket that counts responses by D, which is proxy.Delivery.
type DeliveryCounter[D any] interface{ CountDelivery(D) }

// A LagRecorder is a proxy.Ticket that records when its viewer skips media to catch up. RecordLag must not block.
type LagRecorder interface{ RecordLag() }

// RecordLag calls the method of a ticket that is a LagRecorder.
func RecordLag(ticket any) {
	if r, ok := ticket.(LagRecorder); ok {
		r.RecordLag()
	}
}

// Methods of an http.ResponseWriter.
type (
	// A RefusalRecorder is given the *proxy.Refusal R whose response is about to be written.
	RefusalRecorder[R any] interface{ RecordRefusal(R) }
	// An Unwrapper wraps another writer, as http.ResponseController expects.
	Unwrapper interface{ Unwrap() http.ResponseWriter }
)

// Methods of a proxy.Viewer's Grant.
type (
	// A ViewerLimiter allows a number of viewers at once; 0 means any.
	ViewerLimiter interface{ ViewerLimit() int }
	// A LiveRestrictor may exclude time-shift.
	LiveRestrictor interface{ IsLiveOnly() bool }
	// A RequestGrant may rest on any header of one request, so that not even a lower tier may share the response.
	RequestGrant interface{ IsPerRequest() bool }
	// A TokenHolder may have a token that gives other URLs the same grant.
	TokenHolder interface{ URLToken() string }
)

// A HeaderCloner is the Request of an HTTP proxy.Viewer during proxy.Admitter's Check. Clone returns a copy of the
// request's header, without Host.
type HeaderCloner interface{ Clone() http.Header }

// A Syncer is a cache that can make its purges survive a power loss.
type Syncer interface{ Sync(context.Context) }

// A PartError is the error of a failed readiness check, and names the part that has failed.
type PartError interface{ Part() string }

// A Releaser is the Conn of a proxy.RTSPConn that a mode can give up between two requests. After Release, Close leaves
// it open, and once the mode has returned, the next request passes admission control and the handler chain anew.
type Releaser interface{ Release() }

// A Replayer is a Releaser that a mode can also give up before it has answered the first request. Once the mode has
// returned, the handler chain gets the same viewer again, with first in place of that request.
type Replayer interface{ Replay(first *wire.Request) }

// A Placer is a balancer that lets the edges of a cluster agree on the origin of a live stream. The edge that owns a
// segment may never see its manifest, which may be personal or in another folder.
type Placer interface {
	// PlacementOf returns the origin of the manifest that req asks for, or of the live one that lists the file, or "".
	PlacementOf(req *http.Request) string
	// AdoptPlacement records what another edge's PlacementOf has returned. It returns false if req is for a segment
	// whose stream is being played from another origin.
	AdoptPlacement(req *http.Request, origin string) bool
}

// A ReachJudge is a balancer that knows which edges get nothing from a pool of origins, while other edges do.
type ReachJudge interface {
	// StandIns returns the edges that fetch in place of r.Edge, or nil unless that is cut off from the origins of r.
	StandIns(r Route) []string
	// UntilCutOff returns a context that is canceled when r has stand-ins. stop ends that, and reports whether it has
	// happened. The context lasts until the caller cancels ctx.
	UntilCutOff(ctx context.Context, r Route) (watched context.Context, stop func() (isCutOff bool))
}

// A Route leads from an edge to the origins of a path.
type Route struct {
	Edge   string // as in proxy.Holder
	Path   string
	IsHTTP bool // to its HTTP origins, and not to those of live streams
}

// PlacementHeader carries Placer.PlacementOf between edges. A response has it only if its request had, so an older
// edge never passes it on to a viewer.
const PlacementHeader = "Weir-Origin"

// SchemeHeader is "https" in an edge's response to a peer, if it has heeded the X-Forwarded-Proto of the request.
const SchemeHeader = "Weir-Scheme"

// A ConnPrioritizer is admission control that puts the connections of playing viewers, encoders and health checks before
// those of newcomers.
type ConnPrioritizer interface {
	// AcceptTLS is proxy.Admitter's Accept for a connection that needs the memory of TLS.
	AcceptTLS(netip.Addr) (leave func(), err error)
	// AwaitHandshake waits until there is CPU for the handshake of a connection, or returns a refusal.
	AwaitHandshake(context.Context, netip.Addr) error
	// HasViewer reports whether an address has an admitted viewer.
	HasViewer(netip.Addr) bool
	// NoteHealthCheck records that an address has sent a health check.
	NoteHealthCheck(netip.Addr)
}
