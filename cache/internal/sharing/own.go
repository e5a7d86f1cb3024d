package sharing

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"weir/cache/keys"
	"weir/proxy/traffic/httprule"
)

// A fill that names its viewer has that viewer's rights, and also serves as its check. Other viewers get the response
// only after a check of their own.

// A Requester says whose rights the origin has seen in the request for a stored response. Files on disk have its value.
type Requester uint8

// The values of Requester, from the widest audience to the narrowest.
const (
	// ByEdge is the edge's anonymous request.
	ByEdge Requester = iota + 1
	// ByKey has a credential or a header that the key or the variant has too, unless the origin or the operator has
	// waived that. With a credential, it also has the viewer's address.
	ByKey
	// ByViewer has a viewer's address, site and player.
	ByViewer
	// ByOwner also has cookies or tokens that neither the key nor the variant has. The response may name that viewer,
	// so it serves no other until the origin has confirmed it to a request without them.
	ByOwner
)

// Requester returns whose rights r has.
func (r *Request) Requester() Requester {
	hasAddress := r.IsForLeader() && r.Client.IsValid()
	switch {
	case r.hasAddedCredentials:
		return ByOwner
	case hasAddress && r.NamesViewer:
		return ByViewer
	case hasAddress, !r.IsPublic(), r.MayBePersonal(), len(r.unkeyedParameters()) > 0 && !r.hasPlainUnkeyed:
		return ByKey
	}
	return ByEdge
}

// addressStep stands for the viewer's address among the names of required headers.
const addressStep = "X-Forwarded-For"

// canNameViewer reports whether the address is still to be added.
func (r *Request) canNameViewer() bool {
	return r.Client.IsValid() && !r.IsForLeader() && !r.IsFromPeer && !r.IsDocument
}

// nameViewer adds the viewer's address, site and player. The response does not vary by them, since each viewer is
// checked anyway.
func (r *Request) nameViewer() {
	r.NamesViewer = true
	r.Header = maps.Clone(r.Header)
	for name, values := range r.withheld {
		if !IsCredential(name) {
			r.Header[name] = values
		}
	}
	r.extra = slices.DeleteFunc(slices.Clone(r.extra), func(name string) bool { return !IsCredential(name) })
	r.addHeaders(nil)
}

// MakeOwn adds all that the viewer of req has sent, except for the headers that could poison the cache.
func (r *Request) MakeOwn(req *http.Request, e Edge) {
	r.nameViewer()
	for name, values := range newRequest(req, e).Header {
		if r.Header[name] == nil && (mayMatter(name) || name == "Referer") {
			r.Header[name] = values
			r.hasAddedHeaders = r.hasAddedHeaders || IsCustomHeader(name) || (name == "Cookie" && r.hasOwnCookies())
		}
	}
	r.hasAddedCredentials = r.hasAddedHeaders || r.LacksTokens()
	r.Key.Query, r.hasHidden, r.IsMadeOwn = r.ViewerQuery, false, true
}

// IsComplete reports whether the origin gets all by which it may judge the viewer.
func (r *Request) IsComplete() bool {
	hasAddress := r.IsForLeader() && r.Client.IsValid()
	return hasAddress && !r.hasHidden && !r.LacksTokens() && !r.hasNextStep()
}

// IsRepeat reports whether the origin has denied the same file to a request with less of the viewer.
func (r *Request) IsRepeat() bool { return r.isRepeat }

// MayBeGranted reports whether the origin may serve r because of something that a cache downstream does not see in the
// URL, and that the response does not vary by.
func (r *Request) MayBeGranted() bool {
	if !r.NamesViewer {
		return false
	}
	if r.hasAddedHeaders {
		return true
	}
	hasSite := r.Header["Referer"] != nil || r.Header["Origin"] != nil
	return !r.IsMadeOwn || (hasSite && !r.HasKeyedCredential())
}

// conditionalHeaders concern the viewer's own copy of a file, which a check does not ask about.
var conditionalHeaders = []string{
	"Range", "If-Range", "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since", "Cache-Control",
	"Pragma",
}

// NewCheck returns the viewer's own request, without its range and preconditions. Its response is never stored, so it
// keeps the stripped headers.
func NewCheck(req *http.Request, e Edge) Request {
	r := newRequest(req, e)
	for _, name := range conditionalHeaders {
		delete(r.Header, name)
	}
	r.Key.Query, r.NamesViewer = r.ViewerQuery, true
	return r
}

// ForEdge returns the edge's anonymous form of a check, for a stored response with a keyed query that varies by the
// headers in variant.
func (r *Request) ForEdge(query string, variant http.Header) Request {
	edge := Request{Key: r.Key, Name: r.Name, Path: r.Path, Host: r.Host, Class: r.Class, isMedia: true}
	edge.Key.Query = query
	edge.Header = http.Header{"Via": r.Header["Via"]}
	for name, values := range variant {
		if stepOf(name) == 0 && !IsCustomHeader(name) {
			edge.Header[name] = values
		}
	}
	return edge
}

var uncheckedParameters = (httprule.Tracking | httprule.Directive).Filter()

// ParametersBeyond returns the parameters of a viewer's query that the origin may check, and that kept lacks.
func ParametersBeyond(query, kept string) string {
	if query == kept { // the common case
		return ""
	}
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool {
		return pair == "" || uncheckedParameters.Has(pair) || slices.Contains(strings.Split(kept, "&"), pair)
	}), "&")
}

// LacksTokens reports whether the viewer has sent such parameters that r leaves out.
func (r *Request) LacksTokens() bool {
	return MayHaveCredential(ParametersBeyond(r.ViewerQuery, r.Key.Query))
}

// KeyedQuery returns the query in the ID of a key.
func KeyedQuery(k keys.Key) string {
	_, query, _ := strings.Cut(k.ID, "?")
	return query
}
