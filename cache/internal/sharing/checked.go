package sharing

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/proxy/traffic/httprule"
)

// Under the rule option credential, a fill takes none of the steps. It sends what its leader has sent, and the response
// is for every viewer that the origin accepts. Package credential asks the origin about those.

// CheckedHeader marks a request whose viewer gets nothing without the origin's verdict. The stored response varies by
// it, so that no other request finds it, not even after the rule has been removed. Only another edge may send it.
const CheckedHeader = "Weir-Checked"

// A Standing says what is known about the viewer of a checked request. It is the value of CheckedHeader between edges.
type Standing string

// The values of Standing.
const (
	NewViewer      Standing = "new"
	KnownViewer    Standing = "known"    // the origin has served it another file of the group
	AcceptedViewer Standing = "accepted" // it has a verdict
)

// MarkChecked makes the header of a viewer's request select the responses to checked requests.
func MarkChecked(h http.Header) { h[CheckedHeader] = []string{"1"} }

// NewCheckedRequest returns the request for a viewer under the given rule. e.Keys must leave its parameters unkeyed.
func NewCheckedRequest(req *http.Request, e Edge, declared *httprule.Credentials) Request {
	r := newRequest(req, e)
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool {
		isNeeded := name == "Referer" || name == "Icy-Metadata" || slices.Contains(declared.Headers, name)
		return !isNeeded && !mayMatter(name)
	})
	removeTrackingCookies(r.Header, declared.Cookies)
	MarkChecked(r.Header)
	r.declared, r.identity, r.extra, r.Standing = declared, noIdentity, []string{CheckedHeader}, NewViewer
	if r.IsFromPeer {
		r.Standing = Standing(req.Header.Get(CheckedHeader))
	}
	return r
}

// IsChecked reports whether r comes from NewCheckedRequest.
func (r *Request) IsChecked() bool { return r.declared != nil }

// CanJoin reports whether r may wait for the response to the fill of another viewer. A viewer with a verdict does not
// wait for a new one, whose refusal may take seconds.
func (r *Request) CanJoin(fill *Request) bool {
	if IsForHTTPS(r.Header) != IsForHTTPS(fill.Header) {
		return false
	}
	if r.IsChecked() && fill.IsChecked() {
		return r.Standing != AcceptedViewer || fill.Standing != NewViewer
	}
	return r.CoalesceKey == fill.CoalesceKey // only that of a checked request is empty
}

var trackingParameters = httprule.Tracking.Filter()

// IsTracking reports whether a parameter or a cookie is one of the trackingParameters.
func IsTracking(pair string) bool { return trackingParameters.Has(pair) }

func removeTrackingCookies(h http.Header, declared []string) {
	kept := slices.DeleteFunc(strings.Split(strings.Join(h["Cookie"], "; "), ";"), func(cookie string) bool {
		name, _, _ := strings.Cut(strings.TrimSpace(cookie), "=")
		return name == "" || IsTracking(name) && !slices.Contains(declared, name)
	})
	delete(h, "Cookie")
	if len(kept) > 0 {
		h.Set("Cookie", strings.TrimSpace(strings.Join(kept, ";")))
	}
}

// Credentials returns all that a checked request tells the origin about its viewer, apart from the address.
func (r *Request) Credentials() string {
	var b strings.Builder
	keyed := strings.Split(r.keyedQuery(), "&")
	for pair := range strings.SplitSeq(r.Key.Query, "&") {
		if r.declared.Parameters.Has(pair) || !slices.Contains(keyed, pair) && !trackingParameters.Has(pair) {
			b.WriteString(pair + "&")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		b.WriteString("\n" + name + ":" + strings.Join(r.Header[name], "\r"))
	}
	return b.String()
}

// WithoutCredentials returns a checked request as the same player would send it for a stranger.
func (r *Request) WithoutCredentials() Request {
	stranger := *r
	stranger.Key.Query, stranger.ViewerQuery, stranger.Header = r.keyedQuery(), r.keyedQuery(), maps.Clone(r.Header)
	maps.DeleteFunc(stranger.Header, func(name string, _ []string) bool { return r.mayIdentify(name) })
	return stranger
}

// WithWrongCredentials returns WithoutCredentials with made-up values for those that the viewer has sent.
func (r *Request) WithWrongCredentials() Request {
	const value = "0"
	wrong, keyed := r.WithoutCredentials(), strings.Split(r.keyedQuery(), "&")
	pairs := strings.Split(r.Key.Query, "&")
	for i, pair := range pairs {
		if name, _, _ := strings.Cut(pair, "="); !slices.Contains(keyed, pair) {
			pairs[i] = name + "=" + value
		}
	}
	wrong.Key.Query = strings.Join(pairs, "&")
	for _, name := range r.declared.Headers {
		if sent := r.Header.Get(name); sent != "" {
			wrong.Header.Set(name, sent[:strings.IndexByte(sent, ' ')+1]+value) // with a scheme such as Bearer
		}
	}
	if len(r.declared.Cookies) > 0 {
		wrong.Header.Set("Cookie", strings.Join(r.declared.Cookies, "="+value+"; ")+"="+value)
	}
	return wrong
}

// unknownClient is on no allow list, unlike the edge's own address (RFC 5737).
var unknownClient = netip.MustParseAddr("192.0.2.1")

// ForAnyAddress returns WithoutCredentials for a client that no address list favors.
func (r *Request) ForAnyAddress() Request {
	stranger := r.WithoutCredentials()
	stranger.Client = unknownClient
	return stranger
}

// mayIdentify reports whether a header of a checked request may be a credential.
func (r *Request) mayIdentify(name string) bool {
	return IsCustomHeader(name) || name == "Cookie" || slices.Contains(r.declared.Headers, name)
}

// RemoveCredentials removes the headers of a response that are for the viewer of a checked request, or for its owner.
func (r *Request) RemoveCredentials(h http.Header) {
	if !r.IsChecked() && !r.hasAddedCredentials {
		return
	}
	secrets := r.Secrets(nil)
	maps.DeleteFunc(h, func(name string, values []string) bool {
		isEcho := !slices.Contains(fileHeaders, name) && hasSecret([]byte(strings.Join(values, ",")), secrets)
		isDeclared := r.IsChecked() && (name == "Set-Cookie" || slices.Contains(r.declared.Headers, name))
		return isEcho || isDeclared || IsCredentialHeader(name)
	})
}

// fileHeaders describe a file. A viewer must not remove one for all others by sending its value as a cookie.
var fileHeaders = []string{
	"Accept-Ranges", "Cache-Control", "Cache-Status", "Cdn-Cache-Control", "Content-Encoding", "Content-Type", "Date",
	"Etag", "Expires", "Last-Modified", "Vary",
}

const (
	// aesKeySize is the size of an HLS key, whose name and media type may be any.
	aesKeySize = 16
	// minFileSize is the size from which a response of an unknown kind is no key or license.
	minFileSize = 16 << 10
)

// IsForAllAccepted reports whether the response to a checked request is the same for every viewer that the origin
// accepts. That holds for media, images and downloads, but not for manifests, keys, or the pages and data of an
// account. size is -1 if it is unknown.
func IsForAllAccepted(cl media.FileClass, h http.Header, size int64) bool {
	if cl != media.Other {
		return cl == media.Segment && size != aesKeySize
	}
	mediaType, _, _ := strings.Cut(strings.ToLower(h.Get("Content-Type")), ";")
	isBinary := mediaType == "" || strings.HasSuffix(mediaType, "/octet-stream") || mediaType == "application/zip"
	isImage := strings.HasPrefix(mediaType, "image/")
	return isImage || isBinary && size >= minFileSize || !isBinary && rules.IsPublic(h)
}
