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
	Fetcher

	// DialRTSP connects to a server that has w.Path. The caller must close the Link.
	DialRTSP(ctx context.Context, w DialRequest) (*Link, error)
}

// A Fetcher is the HTTP half of an Upstream.
type Fetcher interface {
	// Fetch sends one HTTP request and streams the response, by the rules of http.RoundTripper. An empty URL.Host means
	// any origin; a host comes only from the configuration, never from a viewer. The request's context limits the total
	// time, and carries the viewer and the trace.
	Fetch(req *http.Request, opts FetchOptions) (*http.Response, error)
}

// FetchOptions are the options of an HTTP request to an Upstream. With the zero value, it goes to an origin for one
// viewer.
type FetchOptions struct {
	// SharedKey marks a request whose response is the same for all viewers. It may be sent to the edge that owns the
	// key; see Peers.Owner.
	SharedKey string
	// RelayKey marks a request that needs the origin's own response. If this edge is cut off from the origins, the edge
	// that stands in for it as the owner of the key relays the request.
	RelayKey string
	// Attempts is the budget that a request of the cache is charged to. It is nil for any other request.
	Attempts *search.Attempts
	// Demand says what the request is for, and may be nil. The responses with one Demand must be read one after the
	// other.
	Demand *Demand

	// HeaderTimeout limits the wait for each origin's response header; 0 means no limit. The balancer enforces it,
	// because only the balancer can try another origin.
	HeaderTimeout time.Duration
	// IsDefaultTimeout reports that the operator has not set HeaderTimeout, so that the last origin may get longer.
	IsDefaultTimeout bool

	// IsForEdge marks the edge's own request for a file that the operator has configured. No viewer could follow a
	// redirect for it, and no access rule applies to its path.
	IsForEdge bool
	// CanRestart reports that no viewer has received a part of the file yet. Another version is then better than a wait
	// for the requested one.
	CanRestart bool
	// Version, if it is not nil, is the only version of the file whose bytes are of use to a range request.
	Version *FileVersion
}

// A FileVersion identifies the file that a range request continues, if If-Range cannot, because the ETag is weak.
type FileVersion struct {
	ETag, LastModified string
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
	// IsExclusive, if not nil, reports whether the configuration leaves no room for another edge or process to open
	// this session a second time.
	IsExclusive func() bool
	// AwaitsMove reports that the server is an older process that serves on after Leave, until the link is closed.
	AwaitsMove bool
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
	// CountAnswer counts an answer toward the origin's metrics. It is nil unless the server is an origin.
	CountAnswer func(a search.Answer, latency time.Duration)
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
