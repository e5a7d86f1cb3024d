package proxy

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/wire"
)

// An Admitter performs admission control: it decides which clients may watch which streams, within which limits. It is
// safe for concurrent use. Its errors are *Refusal.
type Admitter interface {
	// Accept applies connection limits and bans to a new connection, without blocking. The caller calls leave once when
	// the connection closes.
	Accept(netip.Addr) (leave func(), err error)
	// Check applies address lists, rate limits, credentials and the authorization hook to a request, and stores the
	// results in v. It may block. It does not reserve a viewer slot; Admit does.
	Check(ctx context.Context, v *Viewer) error
	// Admit reserves a slot for a viewer that has passed Check. A new viewer may have to wait for a few seconds, until
	// there is CPU for it.
	Admit(ctx context.Context, v *Viewer) (Ticket, error)
	// Offend reports that another component has refused a request from the address. Too many such reports may get the
	// address banned. Offend never blocks.
	Offend(netip.Addr, Reason)
	// May reports whether a viewer that has passed Check for one path may also see another, as in a list of streams. It
	// does no I/O, and returns false if the answer would need any.
	May(v *Viewer, path string) bool
}

// A Ticket is a viewer's admission slot. Related HTTP requests, such as those for the segments of one stream, may share
// a slot.
type Ticket interface {
	Declare(BitRate) error // reserves bandwidth (0 if unknown) or refuses; RTSP calls it right after Admit
	Sent(n int)            // counts n bytes sent to the viewer
	Failed()               // before Close: the HTTP response was an error or a snapshot, and counts as no viewing
	Close()                // releases the slot; call it once per Admit

	// CountDelivery counts a response toward the figures of the viewer's stream.
	CountDelivery(Delivery)
	// CountCached counts bytes that the cache has sent to the viewer, and bytes that it has fetched for them.
	CountCached(sent, filled int64)
	// RecordLag records that the viewer has skipped media to catch up. It does not block.
	RecordLag()
}

// A Delivery says how a response of an HTTP origin has reached a viewer.
type Delivery int

// The kinds of Delivery.
const (
	Relayed Delivery = iota
	CacheMiss
	CacheHit
)

// A Viewer describes a client and its request. Package front fills it in. Admitter.Check then adds the results of
// authorization, and removes the parameters that it used from Query. After that, only IsTrial and IsTentative change.
type Viewer struct {
	Addr        netip.AddrPort
	Protocol    string       // "http", or a protocol with sessions: "rtsp", or a ListenerSpec.Protocol
	Secure      bool         // the request came over TLS, so media must not be sent unencrypted
	Peer        bool         // the client is an authenticated edge of this cluster
	NewProcess  bool         // that edge is the new process of an upgrade of this one
	OldProcess  bool         // that edge is a process that an upgrade has replaced with this one
	Publish     bool         // the client wants to publish the stream at Path, and needs the permission for that
	Certificate string       // common name of the verified client certificate; empty if none
	Path        string       // canonical; see CleanPath
	Otherwise   *netip.Addr  // alternative address if proxy headers disagree; both must pass the address lists
	Forwarded   ForwardedURL // the URL at a trusted reverse proxy; see PublicURL

	// FallbackFor is the path that the client has requested, if Path and Target are those of its fallback page.
	FallbackFor string

	Method        string
	Host          string // the host in the request, with any port; empty if it names none
	Target        string // request target as received, for Digest authentication; never log it
	PathToken     string // decoded; Target and Path lack its segment; never log it; see package pathtoken
	Query         string // may hold credentials before Check; do not log it until then
	Authorization string // the Authorization header; never log it
	Cookie        string // the Cookie header; never log it
	UserAgent     string
	Via           string // the Via header of an RTSP request
	Request       any    // private data of the protocol; may be nil; never log it

	Subject string               // the authenticated identity; empty if anonymous
	Class   string               // priority class, which sets the usable share of the limits; empty is the lowest
	Taken   *ConsumedCredentials // credentials that must not be forwarded; nil if none
	Grant   Grant                // nil without credentials

	Approval *Approval // nil unless a forward auth service has sent one with headers

	MayNotPublish bool // its address is not in -admission.publish-from

	Recorded bool // restricted to recordings; enforced by the modes for RTSP, and by the Admitter for HTTP
	CanWrite bool // has authenticated and may publish at Path, so its writes get the edge's credentials for an origin

	// Protected reports that another client may be refused the same URL: access depended on a header, a cookie, a
	// client certificate or the client's address. Shared caches must then not store the response.
	Protected bool
	// Expires is when the token that has admitted the viewer expires, or zero. Shared caches must not keep a response
	// longer.
	Expires time.Time

	// StreamOnly reports that the viewer's credentials allow access to the stream Route.Stream, but not to a file at
	// Path.
	StreamOnly bool

	// Route is the stream that an HTTP request reads. Check sets it if the edge has a Resolver.
	Route Route
	// FlatStream is set by Check if the file at Path is in a folder with the rule option flat. Credentials for that
	// stream then cover the file.
	FlatStream string
	// StreamCheck is set if the viewer's credentials allow access to a file at Path, but may not allow the stream
	// Route.Stream. The handler must call it, and serve the stream only if it succeeds.
	StreamCheck StreamChecker
	// EndlessCheck, if Check has set it, must succeed before the viewer gets a response without a length.
	EndlessCheck StreamChecker
	// Ladder is set by Check if the stream is a ladder or a member of one.
	Ladder *LadderGroup

	// CanRedirect reports that the request may be redirected to another edge.
	CanRedirect bool
	// Site is the Origin header of such a request.
	Site string

	// IsTrial is set during AdmitFast, whose refusals are not sent to the client. Such a refusal must not be counted,
	// because Admit is called again for the same request on the regular path.
	IsTrial bool
	// IsTentative marks a request for a stream that may just be for a file which an HTTP origin lacks. Unlike other
	// viewers, it does not wait for a silent RTMP origin to get the stream. A feed that it starts bypasses the owner of
	// the path, which could not report the silence.
	IsTentative bool
}

// A Grant holds the permissions that a viewer's credentials give.
type Grant interface {
	// ViewerLimit returns how many viewers may use the credentials at once; 0 means any number.
	ViewerLimit() int
	// IsLiveOnly reports whether the grant excludes time-shift.
	IsLiveOnly() bool
	// CheckLiveOnly returns a *Refusal if it does, and the path, route or query of v asks for the past.
	CheckLiveOnly(v *Viewer) error
	// IsPerRequest reports whether the grant is a forward auth service's verdict on one request.
	IsPerRequest() bool
	// URLToken returns a token that gives other URLs the same grant, or "".
	URLToken() string
}

// HasRequestGrant reports whether access may rest on any header of this request, so that not even a lower tier may
// share the response.
func (v *Viewer) HasRequestGrant() bool { return v.Grant != nil && v.Grant.IsPerRequest() }

// A HeaderCloner is the Request of an HTTP Viewer during Admitter.Check. Clone returns a copy of the request's header,
// without Host.
type HeaderCloner interface{ Clone() http.Header }

// An Approval has what the front applies of a forward auth service's approval.
type Approval struct {
	Cookies []string // Set-Cookie values for this viewer's response; never log them
	Headers []string // names of the service's own headers, which the viewer must not set for the origin
}

// EscapedPath returns the path of Target.
func (v *Viewer) EscapedPath() string {
	escaped, _, _ := strings.Cut(v.Target, "?")
	if strings.HasPrefix(escaped, "/") {
		return escaped
	}
	_, hostAndPath, _ := strings.Cut(escaped, "://") // the absolute form
	_, escaped, _ = strings.Cut(hostAndPath, "/")
	return "/" + escaped
}

// ForRequest returns a Viewer for another RTSP request of the same client, which must pass Check again. Its errors are
// *Refusal.
func (v Viewer) ForRequest(req *wire.Request) (*Viewer, error) {
	path, query, err := RequestTarget(req)
	if err != nil {
		return nil, &Refusal{Reason: BadRequest, Err: err}
	}
	u, _ := req.Target() // RequestTarget has parsed it
	return &Viewer{
		Addr: v.Addr, Protocol: v.Protocol, Secure: v.Secure, Certificate: v.Certificate, Otherwise: v.Otherwise,
		Cookie: v.Cookie, NewProcess: v.NewProcess, OldProcess: v.OldProcess,
		Peer: v.Peer && path == v.Path, // a peer's token covers one path
		Path: path, Query: query, Method: req.Method, Host: u.Host, Target: req.URL,
		Authorization: req.Header.Get("Authorization"), UserAgent: req.Header.Get("User-Agent"),
		Via: strings.Join(req.Header.Values("Via"), ","),
	}, nil
}

// LoggedPath returns Path, or its alias if it may be secret.
func (v *Viewer) LoggedPath() string { return cmp.Or(v.Route.Alias, v.Path) }

// Same reports whether v and w appear to be the same viewer on different connections: they have the same IP address,
// subject and path.
func (v *Viewer) Same(w *Viewer) bool {
	return v.Addr.Addr() == w.Addr.Addr() && v.Subject == w.Subject && v.Path == w.Path
}

// ConsumedCredentials lists the credentials that admission control has used. They are removed from upstream requests,
// from cache keys and from anything echoed to the viewer. A nil pointer lists none.
type ConsumedCredentials struct {
	Authorization bool     // the Authorization header
	Cookie        string   // cookie name; empty if none
	Parameters    []string // query parameter names
	InPath        bool     // a token may come in the path, so links to this edge have it there
}

// Strip returns a raw query without the consumed parameters.
func (c *ConsumedCredentials) Strip(query string) string {
	if c == nil {
		return query
	}
	return strip(query, "&", c.Parameters)
}

// StripCookie returns a Cookie header without the consumed cookie.
func (c *ConsumedCredentials) StripCookie(cookie string) string {
	if c == nil || c.Cookie == "" {
		return cookie
	}
	return strip(cookie, ";", []string{c.Cookie})
}

func strip(s, sep string, names []string) string {
	if !containsAny(s, sep, names) {
		return s
	}
	var kept []string
	for p := range strings.SplitSeq(s, sep) {
		if !hasName(p, names) {
			kept = append(kept, p)
		}
	}
	return strings.TrimLeft(strings.Join(kept, sep), " ")
}

func containsAny(s, sep string, names []string) bool {
	for p := range strings.SplitSeq(s, sep) {
		if hasName(p, names) {
			return true
		}
	}
	return false
}

func hasName(pair string, names []string) bool {
	name, _, _ := strings.Cut(strings.TrimLeft(pair, " "), "=")
	return slices.Contains(names, name)
}

// StripRequest removes the consumed credentials from an RTSP request. It keeps the track control that some players
// append to the query of a SETUP, as in "?token=x/trackID=0".
func (c *ConsumedCredentials) StripRequest(req *wire.Request) {
	if c == nil {
		return
	}
	req.Header = slices.DeleteFunc(req.Header, c.consumesHeader)
	for i, f := range req.Header {
		if strings.EqualFold(f.Name, "Referer") {
			req.Header[i].Value, _, _ = strings.Cut(f.Value, "?")
		}
	}
	base, query, _ := strings.Cut(req.URL, "?")
	if !containsAny(query, "&", c.Parameters) {
		return
	}
	control := ""
	if i := strings.LastIndexByte(query, '/'); i >= 0 && !strings.Contains(query[i:], "&") {
		if query = query[:i]; req.Method == "SETUP" {
			control = req.URL[len(base)+1+i:]
		}
	}
	if query = c.Strip(query); query != "" {
		query = "?" + query
	}
	req.URL = base + query + control
}

// consumesHeader reports whether f is an Authorization header that must be removed from an RTSP request. If admission
// control took a token from the query of an earlier request, any bearer token is removed too.
func (c *ConsumedCredentials) consumesHeader(f wire.Field) bool {
	if !strings.EqualFold(f.Name, "Authorization") {
		return false
	}
	scheme, _, _ := strings.Cut(f.Value, " ")
	return c.Authorization || len(c.Parameters) > 0 && strings.EqualFold(scheme, "Bearer")
}

// Open is an Admitter that admits every client.
var Open Admitter = admitAll{}

// admitAll is an Admitter that accepts every viewer.
type admitAll struct{}

func (admitAll) Accept(netip.Addr) (func(), error)              { return func() {}, nil }
func (admitAll) Check(context.Context, *Viewer) error           { return nil }
func (admitAll) Admit(context.Context, *Viewer) (Ticket, error) { return NoSlot{}, nil }
func (admitAll) Offend(netip.Addr, Reason)                      {}
func (admitAll) May(*Viewer, string) bool                       { return true }

// NoSlot is the Ticket of a request that takes no slot.
type NoSlot struct{}

func (NoSlot) Declare(BitRate) error  { return nil }
func (NoSlot) Sent(int)               {}
func (NoSlot) Failed()                {}
func (NoSlot) Close()                 {}
func (NoSlot) CountDelivery(Delivery) {}
func (NoSlot) CountCached(_, _ int64) {}
func (NoSlot) RecordLag()             {}

type viewerKey struct{}

// WithViewer returns a context that carries the Viewer of an HTTP request.
func WithViewer(ctx context.Context, v *Viewer) context.Context {
	return context.WithValue(ctx, viewerKey{}, v)
}

// ViewerFrom returns the Viewer in ctx. If there is none, as for a request made through Fetch, it returns an empty one.
//
// Inlining would reserve that Viewer in the stack frame of every caller, and make the stacks of HTTP/2 requests grow.
//
//go:noinline
func ViewerFrom(ctx context.Context) *Viewer {
	if v, ok := ctx.Value(viewerKey{}).(*Viewer); ok {
		return v
	}
	return &Viewer{}
}

// A Stopper lets admission control disconnect a viewer. It ends either an RTSP connection with its sessions, or one
// HTTP response. The Admitter finds the Stopper in the context that is passed to Admit.
type Stopper interface {
	// End starts to disconnect the viewer, and returns without waiting. It is idempotent and safe for concurrent use.
	End()
}

type stopperKey struct{}

// WithStopper returns a context that carries s.
func WithStopper(ctx context.Context, s Stopper) context.Context {
	return context.WithValue(ctx, stopperKey{}, s)
}

// StopperFrom returns the Stopper in ctx. It returns nil for a response that is too short-lived to need one.
func StopperFrom(ctx context.Context) Stopper {
	s, _ := ctx.Value(stopperKey{}).(Stopper)
	return s
}
