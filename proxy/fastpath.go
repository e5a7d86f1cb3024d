package proxy

import (
	"context"
	"io"
	"net"
	"net/url"
	"strings"
	"time"
)

// A FastHandler is a Handler that can serve some requests without net/http. Package front offers it each simple GET or
// HEAD first, because for small objects net/http costs more than everything else.
type FastHandler interface {
	// Hit returns the response to a request, or nil if ServeHTTP must handle the request. Both methods must produce the
	// same response. Hit never blocks; see FastResponse.Wait. It is safe for concurrent use and does not retain the
	// request.
	Hit(*FastRequest) *FastResponse
}

// A FastRequest is a GET or HEAD on a keep-alive connection, without a body, Expect or Upgrade. Unless
// IsExtended is set, a cache can serve it with a stored response as is: it has no conditions, range, cache directives,
// Via or TE.
type FastRequest struct {
	Head   bool
	Raw    bool // the path is escaped differently than url.URL would; see RawPath
	Host   string
	Path   string  // like URL.Path: canonical, except for a trailing slash
	Query  string  // as received
	Viewer *Viewer // has passed Check
	Served Stopper // ends a long-lived response; nil if that is not possible

	AcceptEncoding, Origin, Referer string // the values of these headers
	CustomHeaders                   uint64 // see httprule.CustomHeaders

	// IsExtended means that the request may have the fields below, "TE: trailers", or a Via header that names no Weir.
	IsExtended bool
	// IsHTTP2 implies IsExtended. Flow control may then hold up even a short body.
	IsHTTP2 bool

	IfNoneMatch, IfModifiedSince, Range, CacheControl string // the values of these headers

	// RewriteLimit, if not 0, means that the caller will rewrite the body. The response must then have no
	// Content-Encoding, and at most this many bytes of body. It may have Wait only with CanDefer.
	RewriteLimit int64

	// CanDefer allows the response to have Deferred set.
	CanDefer bool
	// MayBeStream says that the splitter may have a stream at the URL. The response must then not wait for an origin.
	MayBeStream bool
	// CanSendFile allows the response to have File set.
	CanSendFile bool
}

// OfferTo passes the request on to h.
func (r *FastRequest) OfferTo(h FastHandler) *FastResponse { return h.Hit(r) }

// RawPath returns the equivalent of URL.RawPath. It is rarely needed, and so is computed on demand.
func (r *FastRequest) RawPath() string {
	if !r.Raw {
		return ""
	}
	original, _, _ := strings.Cut(r.Viewer.Target, "?")
	return RawPath(&url.URL{RawPath: original}, r.Path)
}

// A FastResponse is an encoded HTTP response from a FastHandler. The caller of Hit writes Header and Body to the
// client. It then calls Done once, even after a failed write, to release cache memory. Until then it may modify Header.
// Responses may share Body, so it only reads that.
type FastResponse struct {
	Header []byte        // an EncodedHeader
	Body   net.Buffers   // Content-Length bytes; empty for HEAD
	Done   func(n int64) // reports n body bytes sent; Header and Body may then be reused

	// File, if not nil, has the body instead of Body. It reads from an [os.File], which Done closes. Since a disk may
	// block, only Wait sets it.
	File *io.LimitedReader

	Refusal *Refusal // set if the response is one

	// ZeroCopy promises that the pages of Body are never written again, not even after Done. The kernel may then send
	// from them without a copy.
	ZeroCopy bool
	// IsShared promises that the bytes of Body are not modified for as long as there is a reference to them. Responses
	// with the same buffers may then be sent from one copy in the kernel.
	IsShared bool
	// WriteTimeout, if not 0, is how long an HTTP/2 client may take for each MiB of the body.
	WriteTimeout time.Duration

	// Wait, if not nil, blocks until Header and Body are set or soon after ctx is done. It serves responses that are
	// about to become available, such as the next LL-HLS part.
	Wait func(ctx context.Context)
	// Deferred is set by a Wait that leaves the request to ServeHTTP after all. The caller then ignores Header and Body,
	// applies Deferred to the context of the request, and calls Done with 0 after ServeHTTP, so that the viewer keeps its
	// slot meanwhile.
	Deferred func(context.Context) context.Context
}
