package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
)

// An Upstream reaches the next server towards the origin. It may be used by any
// number of goroutines at once.
//
// Errors of both methods are *Refusal where no server could be reached:
// NoOrigin when none is configured for the path, OriginDown when none answers,
// OriginSlow when the context's or the upstream's patience ended first.
type Upstream interface {
	// RoundTrip sends one HTTP request. URL.Host is empty for "any origin"; it is
	// set only from configuration, never from a viewer. The request's context is
	// the only deadline; nothing is buffered. What may be asked of the edge that
	// owns it has a key in its context (Shared); everything else goes to an origin.
	http.RoundTripper

	// DialRTSP connects to a server that has w.Path. The caller closes the Link.
	DialRTSP(ctx context.Context, w DialRequest) (*Link, error)
}

// Want says what an RTSP link is for.
type DialRequest struct {
	Path   string   // canonical
	Direct bool     // ask no peer: a peer asks, or one has failed
	Origin string   // stick to the origin of this name, or of this host:port; "" means any
	Avoid  []string // origins that have just failed, by name: not to be tried

	// AnySource is for callers who can read sources that are no RTSP servers (Link.RTSP). Others are refused those.
	AnySource bool
}

// A Link is a connection to a server, or the way to a source that is none.
type Link struct {
	net.Conn                 // raw TCP, a *net.TCPConn or one embedded; the caller handshakes if TLS is set. See Dialed
	URL      *url.URL        // what to ask for at the far end, credentials included; says how to read what speaks no RTSP
	Header   http.Header     // to be sent along over HTTP; nil for none
	TLS      *tls.Config     // nil for plain RTSP; the caller clones it before changing it
	Origin   string          // the origin's name, for Want.Origin; no credentials in it
	Mark     string          // what Weir-Peer is to say to the far end, which is another edge; "" if it is an origin
	Own      bool            // the far end is another process of this node: what it has is as good as its origin has it
	Leave    <-chan struct{} // closed when the origin wants its sessions to go elsewhere, this one's turn having come; nil: it never says
	Fail     func(error)     // tells the upstream that this link went silent or bad, or with nil that it does well; never nil
}

// Edges is an Upstream that can ask another edge over HTTP for what comes from there.
type PeerRequester interface {
	// AskEdge sends a GET without a body to the edge of a Link (Link.Origin). An error is that of the way there.
	AskEdge(edge string, req *http.Request) (*http.Response, error)
}

// Origins is what an Upstream knows of the origins behind it, besides the way to them.
type Origins interface {
	// Usable is nil while some pool has an origin that may be asked.
	Usable() error
	// KeepsHost reports whether origins are asked for the viewer's Host: what they have may then
	// differ by it.
	KeepsHost() bool
	// Source reports whether an RTSP path has a source of its own, whose URL says all that is to be
	// asked for: a viewer's query makes no difference there.
	Source(path string) bool
	// Sources are the paths that have a source of their own.
	Sources() []string
	// Always are the paths of live streams that are pulled though nobody watches.
	Always() []string
	// Gone reports whether an origin (Link.Origin) is believed to be dead, by what others than
	// its viewers say.
	Gone(origin string) bool
	// Others reports whether a path has an origin that is up besides those named.
	Others(path string, than ...string) bool
}

// NoOrigins are those of an Upstream that knows of none.
type NoOrigins struct{}

var _ Origins = NoOrigins{}

func (NoOrigins) Usable() error                 { return nil }
func (NoOrigins) KeepsHost() bool               { return false }
func (NoOrigins) Source(string) bool            { return false }
func (NoOrigins) Sources() []string             { return nil }
func (NoOrigins) Always() []string              { return nil }
func (NoOrigins) Gone(string) bool              { return false }
func (NoOrigins) Others(string, ...string) bool { return false }

// A Wrapper is an Upstream that stands in front of another.
type UpstreamWrapper interface {
	Upstream
	Unwrap() Upstream
}

// OriginsOf returns what an Upstream, or the one behind it, knows of its origins. It is never nil.
func OriginsOf(u Upstream) Origins {
	if o, ok := As[Origins](u); ok {
		return o
	}
	return NoOrigins{}
}

// Face returns an Upstream, or the first one behind it, as T. A T whose methods nobody has is never
// found and no compiler says so: use OriginsOf.
func As[T any](u Upstream) (found T, ok bool) {
	for u != nil {
		if found, ok = u.(T); ok {
			return found, true
		}
		w, wraps := u.(UpstreamWrapper)
		if !wraps {
			break
		}
		u = w.Unwrap()
	}
	return found, false
}

type sharedKey struct{}

// Shared returns a context for a request of HTTP whose answer is for everybody: the
// edge that owns the key (Peers.Owner) may be asked for it.
func WithSharedKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, sharedKey{}, key)
}

// SharedKey returns the key of Shared, "" if there is none.
func SharedKey(ctx context.Context) string {
	key, _ := ctx.Value(sharedKey{}).(string)
	return key
}
