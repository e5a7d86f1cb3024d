package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"weir/proxy/policy/login"
	"weir/proxy/policy/search"
	"weir/proxy/sys/moment"
)

// An Upstream connects to the next server toward the origin. It is safe for concurrent use.
//
// If no server can be reached, both methods return a *Refusal: NoOrigin if none is configured for the path, OriginDown
// if none responds, and OriginSlow if the context or the upstream's own timeout expires first.
type Upstream interface {
	// RoundTrip sends one HTTP request and streams the response. An empty URL.Host means any origin; a host comes only
	// from the configuration, never from a viewer. The request's context sets the only deadline. A request with a key
	// from WithSharedKey may go to the edge that owns the key, and all others go to an origin.
	http.RoundTripper

	// DialRTSP connects to a server that has w.Path. The caller must close the Link.
	DialRTSP(ctx context.Context, w DialRequest) (*Link, error)
}

// ErrOnlyHTTPOrigin is the cause of a refusal by DialRTSP while an RTSP origin for the path may yet be discovered, and
// an HTTP origin is known. HTTP requests need not wait then.
var ErrOnlyHTTPOrigin = errors.New("only an HTTP origin is known for this path so far")

// A DialRequest specifies the server that Upstream.DialRTSP connects to.
type DialRequest struct {
	Path   string   // canonical; see CleanPath
	Direct bool     // bypass peers, because the client is a peer or a peer has failed
	Origin string   // use only the origin with this name or host:port; empty allows any
	Avoid  []string // names of origins that have just failed and must be skipped
	Edge   string   // dial only the edge with this name, and no origin; see Directory

	// AnySource also allows sources and origins that are not RTSP servers; see Link.RTSP. Without it they are refused.
	AnySource bool
	// Publish selects the RTMP origin that is to receive the stream. It needs Direct.
	Publish bool
	// Prefer recognizes the name of the origin that a publisher returns to if it is usable. For a pull, it is the
	// origin to which the stream is forwarded. It may be nil.
	Prefer func(origin string) bool
	// HTTP selects an HTTP origin, for the pull of an endless response.
	HTTP bool
	// HasConnect skips the edges of older releases, which would not pass the stream's host name and application to an
	// RTMP origin.
	HasConnect bool
}

// A Link is a connection to an upstream server, or the address of a source that needs none, such as a multicast group.
type Link struct {
	net.Conn                 // a *net.TCPConn, possibly embedded, before any TLS handshake; see Dialed
	URL      *url.URL        // the URL to request, with credentials; its scheme selects the protocol
	Header   http.Header     // additional HTTP request headers; may be nil
	TLS      *tls.Config     // nil for plaintext; clone it before modifying it
	Origin   string          // the origin's name for DialRequest.Origin, without credentials
	Mark     string          // the Weir-Peer header if the server is another edge; empty for an origin
	Own      bool            // the server is another process of this node, and counts as the origin
	Leave    <-chan struct{} // closed when a draining origin wants this session moved; may be nil
	Fail     func(error)     // reports a stall or an error on this link, or success if passed nil; never nil

	// Epoch distinguishes the successive processes of another edge. It is 0 for an origin.
	Epoch uint64
	// IsPinned reports that an older process of this node keeps its session, even if another edge takes the stream.
	IsPinned bool
	// Transport is the source's own RTSP transport: tcp, udp or auto. It is empty if the source has none.
	Transport string
	// LastMedia, if not nil, is where ObserveMedia stores the time at which media last arrived, for the Upstream to
	// read.
	LastMedia *moment.Time
	// ListServer is the address of the server whose channel list named URL, or zero. The source may lead to a loopback
	// or link-local address only if that server has one.
	ListServer netip.Addr
	// HasLimit reports that the source or its channel list has a max option, so its server may count connections.
	HasLimit bool
	// MaxVariants is how many variants of an HLS source may be pulled; 0 means the default.
	MaxVariants int
	// AllowsWrites reports that a request that changes the origin gets the credentials in URL, whatever its client.
	AllowsWrites bool
	// PageURL and SWFURL are the pageUrl and swfUrl of RTMP's connect command. Empty ones are not sent.
	PageURL, SWFURL string
	// Logins, if not nil, holds the rejected logins that the Upstream knows of, for a pull to share.
	Logins *login.Backoff
	// Search, if not nil, finds another origin if this one does not serve the stream.
	Search *search.Search
}

// ObserveMedia records that media arrived on the link at the given time. The link's user calls it at least once a
// second while media arrives, so that the Upstream can skip health checks of the source.
func (l *Link) ObserveMedia(at time.Time) {
	if l.LastMedia != nil {
		l.LastMedia.Store(at)
	}
}

// A PeerRequester sends HTTP requests to a specific edge.
type PeerRequester interface {
	// AskEdge sends a GET without a body to the edge named by Link.Origin. An error means that no response arrived.
	AskEdge(edge string, req *http.Request) (*http.Response, error)
}

// Origins exposes the configuration and the health of the origins behind an Upstream.
type Origins interface {
	// Usable returns nil if any pool has an available origin.
	Usable() error
	// KeepsHost reports whether the viewer's Host header is sent to origins, so that responses may vary by it.
	KeepsHost() bool
	// Source reports whether a path has its own configured source URL. The viewer's query is then ignored.
	Source(path string) bool
	// Sources returns the paths that have their own source URL.
	Sources() []string
	// Always returns the paths of the live streams that are pulled even without viewers.
	Always() []string
	// Gone reports whether health checks or an agent consider the origin named by Link.Origin dead.
	Gone(origin string) bool
	// Others reports whether path has a healthy origin besides the origins that are named in than.
	Others(path string, than ...string) bool
}

// NoOrigins is the Origins of an Upstream that has none.
type NoOrigins struct{}

var _ Origins = NoOrigins{}

func (NoOrigins) Usable() error                 { return nil }
func (NoOrigins) KeepsHost() bool               { return false }
func (NoOrigins) Source(string) bool            { return false }
func (NoOrigins) Sources() []string             { return nil }
func (NoOrigins) Always() []string              { return nil }
func (NoOrigins) Gone(string) bool              { return false }
func (NoOrigins) Others(string, ...string) bool { return false }

// An UpstreamWrapper is an Upstream that delegates to another.
type UpstreamWrapper interface {
	Upstream
	Unwrap() Upstream
}

// OriginsOf returns the Origins of u or of an Upstream that it wraps. It never returns nil.
func OriginsOf(u Upstream) Origins {
	if o, ok := find[Origins](u); ok {
		return o
	}
	return NoOrigins{}
}

// find returns the first Upstream in u's chain of wrappers that implements T.
func find[T any](u Upstream) (found T, ok bool) {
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

// sharedContextKey is the context key of WithSharedKey.
type sharedContextKey struct{}

// WithSharedKey marks an HTTP request whose response is the same for all viewers. It may be sent to the edge that owns
// key; see Peers.Owner.
func WithSharedKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, sharedContextKey{}, key)
}

// SharedKey returns the key set by WithSharedKey, or "".
func SharedKey(ctx context.Context) string {
	key, _ := ctx.Value(sharedContextKey{}).(string)
	return key
}
