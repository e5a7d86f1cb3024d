// Package sharing decides what a fill sends to the origin on behalf of a viewer, and who may share the response.
//
// A fill sends as little of the viewer's request as possible, so that all viewers can share the response. If the origin
// denies it, the viewer gets closer to its own request in steps, which one [search.Attempts] limits:
//
//  1. The fill is repeated with more of the viewer's headers, and with its address ([Memory.Repeat]). The response is
//     shared among the viewers that send the same values of those headers.
//  2. The lookup is repeated with the viewer's full key, which has the parameters of -cache.ignore-query.
//  3. The viewer's own request is proxied, with all its headers and its address.
//
// A response such as 404 may be a denial, but is nearly always what it says. It is shared, and only a few viewers probe
// the origin with their own requests ([Memory.Probe]). A [Memory] keeps what each step has shown about a group of
// files, so that later requests start where the last one has ended.
//
// The first fill of a file that no manifest lists takes no steps, and leaves out nothing ([Request.MakeOwn]), because
// its link may work only once. Whatever a fill has sent, the cache still has the origin judge each viewer.
//
// The package sends no requests and stores no responses.
package sharing

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/protocol/forward"
	"weir/proxy/traffic/httprule"
)

// A Request is a viewer's request reduced to what may be sent to the origin on behalf of several viewers.
type Request struct {
	Key         keys.Key
	SharedKey   keys.Key        // of the URL without the ignored parameters
	ViewerQuery string          // with the ignored parameters
	Name        string          // the path as sent; see keys.NameOf
	Path        string          // canonical
	Host        string          // sent to the origin, if it is part of the key
	ViewerHost  string          // the viewer's Host header
	Class       media.FileClass // guessed from the file extension
	Header      http.Header     // without preconditions and Range
	Client      netip.Addr      // see IsForLeader
	HasFullKey  bool            // Key has the ignored parameters
	IsFromPeer  bool            // the client is another edge
	IsDocument  bool            // see NewDocumentRequest
	HasUnknown  bool            // an unrecognized header is forwarded, so the response may be personalized
	NamesViewer bool            // it has the viewer's address, site and player; see nameViewer
	IsMadeOwn   bool            // see MakeOwn
	CoalesceKey string          // requests with equal values share a fill

	Standing Standing              // of a checked request
	declared *httprule.Credentials // see NewCheckedRequest

	isMedia        bool        // the media rules apply
	isTiersFill    bool        // the client is a lower tier, which asks for no viewer in particular
	identity       string      // the Authorization and Cookie values that are always sent
	credentials    []string    // names of the credential headers that are always sent
	extra          []string    // names of the headers added after a denial; the response varies by them
	withheld       http.Header // headers that a repeat can add
	mayOpenSession bool        // the last fill of this manifest seemed to
	isRepeat       bool        // it follows a denial
	isDoubted      bool        // see Memory.Prepare
	hasSkipped     bool        // it has taken several steps at once
	hasHidden      bool        // the viewer sent headers that a fill never forwards

	hasPlainUnkeyed     bool // see AssumePublic
	hasAddedCredentials bool // see ByOwner
	hasAddedHeaders     bool // some of those are headers
}

// An Edge describes the cache that makes a Request.
type Edge struct {
	ID      string // its name in Via
	Keys    *keys.Config
	IsMedia bool // it applies the media rules to the requested file
}

// newRequest returns a Request with all end-to-end headers of req but Accept-Encoding.
func newRequest(req *http.Request, e Edge) Request {
	r := Request{
		Key: e.Keys.Of(req), ViewerQuery: req.URL.RawQuery, Name: keys.NameOf(req.URL.Path, req.URL.RawPath),
		Path: req.URL.Path, ViewerHost: req.Host, Class: media.ClassOfPath(req.URL.Path), isMedia: e.IsMedia,
		IsFromPeer: proxy.ViewerFrom(req.Context()).Peer, Client: ClientOf(req),
	}
	r.SharedKey, r.isTiersFill = r.Key, IsFillOfTier(req)
	if e.Keys.Host {
		r.Host = req.Host
	}
	r.Header = forward.RequestHeader(req, e.ID) // without Forwarded, because the fill is not for one viewer
	delete(r.Header, "Accept-Encoding")
	return r
}

// UserAgent is that of a fill for media, unless the origin needs the viewer's.
const UserAgent = "Weir"

// noIdentity separates Authorization from Cookie in Request.identity.
const noIdentity = "\x00"

func newSharedRequest(req *http.Request, e Edge) Request {
	r := newRequest(req, e)
	r.classifyHeaders()
	if codings := rules.NormalizeAcceptEncoding(req.Header); codings != "" && r.Forwards("Accept-Encoding") {
		r.Header["Accept-Encoding"] = []string{codings}
	}
	r.identity = strings.Join(req.Header["Authorization"], ",") + noIdentity + strings.Join(r.Header["Cookie"], ";")
	return r
}

// NewRequest reduces a viewer's request to one that can be shared. It has the headers that the origin is known to
// require.
func (m *Memory) NewRequest(req *http.Request, e Edge) Request {
	r := newSharedRequest(req, e)
	var required []string
	if !r.IsFromPeer {
		required = m.requiredFor(&r).names
	}
	r.addHeaders(required)
	if slices.Contains(required, addressStep) {
		r.nameViewer()
	}
	if r.Class != media.Segment {
		last, _ := m.manifests.Get(r.Key.Stream())
		r.mayOpenSession = last.audience != Everyone && !last.awaitsEdge() && time.Since(last.at) < 2*personalTTL
	}
	return r
}

// Restore adds the headers that a stored response varies by, to fetch more of it without a viewer.
func (r *Request) Restore(vary []string, values http.Header) {
	for _, name := range vary {
		if v, ok := values[name]; ok {
			r.Header[name] = v
		}
		if (!r.Forwards(name) && name != SchemeHeader) || IsCredentialHeader(name) {
			r.extra = append(r.extra, name)
		}
	}
}

// HTTP returns the request to send to the origin.
func (r *Request) HTTP(ctx context.Context) *http.Request {
	u := keys.URLOf(r.Name)
	u.RawQuery, u.ForceQuery = r.Key.Query, strings.HasSuffix(r.Key.ID, "?")
	h := maps.Clone(r.Header)
	delete(h, ViewerHeader)
	if r.IsForLeader() {
		SetClient(h, r.Client)
	}
	if r.IsChecked() {
		h[CheckedHeader] = []string{string(r.Standing)}
	}
	switch {
	case h["User-Agent"] != nil:
	case r.isMedia && !r.NamesViewer:
		h["User-Agent"] = []string{UserAgent}
	default:
		h["User-Agent"] = []string{""} // suppresses the default of http.Transport
	}
	return (&http.Request{
		Method: http.MethodGet, URL: u, Host: r.Host, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: h,
	}).WithContext(ctx)
}

// CanAddQuery reports whether the viewer has sent parameters that the key leaves out.
func (r *Request) CanAddQuery() bool { return r.ViewerQuery != r.Key.Query }

// IsAnonymous reports whether the request forwards neither Authorization nor Cookie by default.
func (r *Request) IsAnonymous() bool { return r.identity == noIdentity }

// IsPublic reports whether the request has no headers by which the origin could tell viewers apart.
func (r *Request) IsPublic() bool { return r.IsAnonymous() && len(r.extra)+len(r.credentials) == 0 }

// IsForAnyMediaViewer reports whether the request is for media, and has nothing that would keep another viewer without
// Authorization from joining its fill.
func (r *Request) IsForAnyMediaViewer() bool { return r.isMedia && r.CoalesceKey == noIdentity }

// CanUsePeer reports whether another edge may make the fill.
func (r *Request) CanUsePeer() bool {
	if r.IsChecked() { // an edge without the rule would send such a header, and share the response
		return r.isMedia || !slices.ContainsFunc(slices.Collect(maps.Keys(r.Header)), r.mayIdentify)
	}
	if r.Class.IsManifest() && (r.mayOpenSession || r.hasKeyedOrUnkeyedCredential()) {
		return false // the origin may bind a session to the address of the edge
	}
	return r.IsPublic() && !r.HasFullKey && r.Class != media.EncryptionKey
}

// keyedQuery returns the parameters of the shared key.
func (r *Request) keyedQuery() string { return KeyedQuery(r.SharedKey) }

// IsForLeader reports whether the request goes with its leader's address, as any with a credential does. Such a request
// is not repeated unchanged for that viewer, since the credential may be valid only once.
func (r *Request) IsForLeader() bool {
	return r.IsChecked() || r.IsPersonalFill() || r.NamesViewer || r.mayOpenSession || r.hasCredential()
}

// MayOpenSession reports whether the request has its leader's address because the manifest has looked personal.
func (r *Request) MayOpenSession() bool { return r.mayOpenSession }

func (r *Request) hasCredential() bool {
	if r.hasPlainUnkeyed && !r.HasFullKey {
		return r.HasKeyedCredential()
	}
	return r.HasCredentialHeader() || MayHaveCredential(r.Key.Query)
}

var knownCredentials = (httprule.Token | httprule.Session).Filter()

// AssumePublic applies the operator's permission to the parameters of the option unkeyed. The fill counts as anonymous
// with them, unless one is named like a credential.
func (r *Request) AssumePublic() {
	r.hasPlainUnkeyed = !slices.ContainsFunc(r.unkeyedParameters(), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return knownCredentials.Has(pair) || httprule.SuggestsCredential(name)
	})
}

// HasKeyedCredential reports whether only viewers with the same credential may share the response.
func (r *Request) HasKeyedCredential() bool {
	return !r.IsChecked() && (r.HasCredentialHeader() || MayHaveCredential(KeyedQuery(r.Key)))
}

// hasKeyedOrUnkeyedCredential is hasCredential without the ignored parameters that MakeOwn has added.
func (r *Request) hasKeyedOrUnkeyedCredential() bool {
	return r.HasKeyedCredential() || (!r.hasPlainUnkeyed && MayHaveCredential(r.SharedKey.Query))
}

// HasCredentialHeader reports whether the request has a credential in a header by default, or because the origin
// requires it.
func (r *Request) HasCredentialHeader() bool {
	hasHeader := slices.ContainsFunc(r.extra, func(name string) bool {
		return IsCredential(name) && r.Header[name] != nil
	})
	return hasHeader || !r.IsAnonymous() || len(r.credentials) > 0
}

// IsOwn reports whether the origin would learn nothing more from the viewer's own request. A peer sends that itself.
func (r *Request) IsOwn() bool {
	hasAddress := r.IsForLeader() || !r.Client.IsValid()
	return r.IsFromPeer || hasAddress && !r.hasHidden && !r.CanAddQuery() && !r.hasNextStep()
}

// MayBePersonal reports whether the origin gets a header by which it may identify the viewer.
func (r *Request) MayBePersonal() bool {
	if r.IsChecked() || (r.IsMadeOwn && r.isMedia) { // the origin confirms such a response for each viewer
		return false
	}
	for name := range r.Header {
		isRepeated := slices.Contains(r.extra, name) && !IsCredential(name)
		if !isRepeated && (name == "Cookie" || IsCustomHeader(name)) {
			return true
		}
	}
	return false
}

// ClientOf returns the address of the viewer that a request is for. A peer's is for the one that it names, if any.
func ClientOf(req *http.Request) netip.Addr {
	v := proxy.ViewerFrom(req.Context())
	if !v.Peer {
		return v.Addr.Addr().Unmap().WithZone("")
	}
	addr, _ := netip.ParseAddr(req.Header.Get("X-Forwarded-For"))
	return addr
}

// SetClient names the viewer that a request is for. addr may be the zero value.
func SetClient(h http.Header, addr netip.Addr) {
	delete(h, "X-Forwarded-For")
	if addr.IsValid() {
		h["X-Forwarded-For"] = []string{addr.String()}
	}
}
