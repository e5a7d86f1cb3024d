package sharing

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/policy/search"
)

// A Denial says how likely a response is to mean "access denied".
type Denial uint8

// The values of Denial.
const (
	NotDenied   Denial = iota
	MaybeDenied        // the response may have its ordinary meaning
	Denied
)

// ambiguousRefusals are the statuses that origins use both for a denial and for a request that is wrong.
var ambiguousRefusals = []int{
	http.StatusBadRequest, http.StatusPaymentRequired, http.StatusNotAcceptable, http.StatusTeapot,
	http.StatusUnavailableForLegalReasons, http.StatusUnprocessableEntity,
}

// DenialOf estimates whether a response for a file of the class cl denies access. Origins with hotlink protection often
// return an HTML page, a redirect or a 404 instead of a 403, and an object store answers a missing key with 403.
func DenialOf(cl media.FileClass, status int, h http.Header) Denial {
	if status == http.StatusOK && (cl == media.Other || !IsHTML(h)) { // the common case
		return NotDenied
	}
	switch verdict := search.OfHTTP(&http.Response{StatusCode: status, Header: h}).Verdict; {
	case verdict == search.Lacks, verdict == search.Refuses && slices.Contains(ambiguousRefusals, status):
		return MaybeDenied
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return Denied
	case status == http.StatusOK:
		return MaybeDenied
	}
	if to := redirectOf(status, h); to != nil && media.ClassOfPath(to.Path) != cl {
		return MaybeDenied
	}
	return NotDenied
}

// IsDropped reports whether err means that the origin was reached, but has sent no usable response.
func IsDropped(err error) bool { return err != nil && proxy.Refused(err).Reason == proxy.OriginBad }

// OpensSession reports whether the response redirects a manifest to a URL with what may be a session.
func (r *Request) OpensSession(res *http.Response) bool {
	to := redirectOf(res.StatusCode, res.Header)
	return to != nil && r.Class.IsManifest() && (MayHaveCredential(to.RawQuery) || newIDs(to.Path, r.Path) != "")
}

// IsHTML reports whether a response is a web page.
func IsHTML(h http.Header) bool {
	types := h["Content-Type"]
	return len(types) > 0 && strings.HasPrefix(types[0], "text/html")
}

func redirectOf(status int, h http.Header) *url.URL {
	if status/100 != 3 || status == http.StatusNotModified || h["Location"] == nil {
		return nil
	}
	to, _ := url.Parse(h.Get("Location"))
	return to
}

// LeadsBack reports whether res redirects to the request's own path. Origins do that to add a token or a session ID.
func (r *Request) LeadsBack(res *http.Response) bool {
	to := redirectOf(res.StatusCode, res.Header)
	isOwnHost := to != nil && (to.Host == "" || to.Host == r.ViewerHost)
	return isOwnHost && keys.BaseOf(r.Name).ResolveReference(to).Path == r.Path
}

// IsAccepted reports whether the origin has served the request.
func (r *Request) IsAccepted(res *http.Response) bool {
	return res.StatusCode < http.StatusBadRequest && !r.LeadsBack(res) &&
		DenialOf(r.Class, res.StatusCode, res.Header) == NotDenied
}

// IsFile reports whether a response has the requested file or a range of it, and not a page in its place.
func IsFile(res *http.Response) bool {
	return (res.StatusCode == http.StatusOK || res.StatusCode == http.StatusPartialContent) && !IsHTML(res.Header)
}

// HasUntriedHeaders reports whether the viewer has headers that might make the origin accept what it has answered with
// the given status, to a request that had only the headers in sent. User-Agent counts only after 401 and 403, because
// nearly every player sends it.
func (r *Request) HasUntriedHeaders(status int, sent []string) bool {
	isForbidden := status == http.StatusUnauthorized || status == http.StatusForbidden
	for name := range r.withheld {
		if !slices.Contains(sent, name) && (isForbidden || name != "User-Agent") {
			return true
		}
	}
	return r.hasHidden
}

// DiffersFrom reports whether r has header values that the denied request of another viewer did not send. Such requests
// start a new fill together instead of being proxied separately.
func (r *Request) DiffersFrom(denied *Request) bool {
	if denied.NamesViewer && len(denied.extra) == 0 { // the next fill would be for one viewer too
		return false
	}
	for name := range r.withheld {
		if !slices.Contains(denied.extra, name) {
			return true
		}
	}
	return rules.VariantOf(denied.extra, r.withheld) != rules.VariantOf(denied.extra, denied.withheld)
}
