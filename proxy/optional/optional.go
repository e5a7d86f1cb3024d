// Package optional names the methods that one package looks for on a value of another. The implementation declares
// each with var _, so that a changed signature fails to compile instead of switching a feature off.
package optional

import (
	"context"
	"net/http"
)

// A DeliveryCounter is a proxy.Ticket that counts responses by D, which is proxy.Delivery.
type DeliveryCounter[D any] interface{ CountDelivery(D) }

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
	// A TokenHolder may have a token that gives other URLs the same grant.
	TokenHolder interface{ URLToken() string }
)

// A Syncer is a cache that can make its purges survive a power loss.
type Syncer interface{ Sync(context.Context) }

// A PartError is the error of a failed readiness check, and names the part that has failed.
type PartError interface{ Part() string }

// A Releaser is the Conn of a proxy.RTSPConn that a mode can give up between two requests. After Release, Close leaves
// it open, and once the mode has returned, the next request passes admission control and the handler chain anew.
type Releaser interface{ Release() }
