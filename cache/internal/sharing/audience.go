package sharing

import (
	"bytes"
	"html"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
)

// This file decides which other viewers may have the response to a Request.

// CredentialsIn returns the parameters of a query that the origin may check.
func CredentialsIn(query string) string { return httprule.SelectingParameters.Strip(query) }

// MayHaveCredential reports whether a query has a parameter that the origin may check.
func MayHaveCredential(query string) bool { return CredentialsIn(query) != "" }

// ForbidsSharing reports whether a response is only for the client that has requested it.
func ForbidsSharing(cl media.FileClass, res *http.Response) bool {
	if res.StatusCode >= http.StatusBadRequest {
		return !IsFailure(res) && cachecontrol.Has(res.Header, "private")
	}
	v := rules.Evaluate(&http.Request{}, http.StatusOK, res.Header, time.Now())
	return !v.Store && v.Why != rules.LacksLifetime || cl == media.EncryptionKey && !v.Shared
}

// IsFailure reports whether the origin is broken or overloaded, so that a stale object may stand in.
func IsFailure(res *http.Response) bool {
	return res.StatusCode >= http.StatusInternalServerError || search.OfHTTP(res).Verdict == search.Full
}

// VaryHeaders returns the names of the request headers that select a cached variant of the response. It extends named
// with the headers that were added after the origin denied the request and, unless the response is public, with the
// viewer's credential headers.
func (r *Request) VaryHeaders(named []string, response http.Header) []string {
	if r.IsChecked() {
		named = slices.DeleteFunc(named, r.mayIdentify)
	}
	if len(r.credentials) > 0 && !rules.IsPublic(response) {
		named = union(named, r.credentials)
	}
	return union(named, r.extra)
}

// CanValidate reports whether this request may revalidate a response for all its viewers. vary names the headers that
// select it, and isShared is true if it is marked public. The origin may have restricted the file since it was cached,
// and a 304 to further headers or credentials would then apply only to this viewer.
func (r *Request) CanValidate(vary []string, isShared bool) bool {
	return isSubset(r.extra, vary) && (isShared || isSubset(r.credentials, vary))
}

// CanRepeatAlone reports whether the edge can repeat the request without a viewer, from the headers in vary.
func (r *Request) CanRepeatAlone(vary []string) bool {
	return r.IsAnonymous() && isSubset(r.credentials, vary)
}

func isSubset(names, of []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(of, name) })
}

// AddedHeaders returns the number of the viewer's headers that are sent because the origin requires them.
func (r *Request) AddedHeaders() int { return len(r.required()) }

// required returns the names of those headers.
func (r *Request) required() []string {
	if r.NamesViewer && !r.IsMadeOwn {
		return union(r.extra, []string{addressStep})
	}
	return r.extra
}

// MayGrant reports whether the origin may have served a fill because of a header. Those of hotlink protection count
// where only a denial adds them.
func MayGrant(name string, isMedia bool) bool {
	return name == "Referer" || IsCredential(name) || isMedia && stepOf(name) > 0
}

// HasGrant reports whether the origin may serve the viewer because of a header. If needsOwn is set, the origin is known
// to need more than a fill has.
func (r *Request) HasGrant(needsOwn bool) bool {
	isSent := func(name string) bool { return r.Header[name] != nil && MayGrant(name, r.isMedia) }
	if r.hasOwnCookies() || len(r.credentials) > 0 || slices.ContainsFunc(r.extra, isSent) {
		return true
	}
	return needsOwn && r.withholds(IsCredential)
}

// hasOwnCookies reports whether the request has a cookie that does more than track.
func (r *Request) hasOwnCookies() bool {
	cookies := http.Header{"Cookie": r.Header["Cookie"]}
	removeTrackingCookies(cookies, nil)
	return len(cookies) > 0
}

// HasUnkeyedCookies reports whether the request forwards cookies that the response will not vary by.
func (r *Request) HasUnkeyedCookies() bool {
	return r.Header["Cookie"] != nil && !slices.Contains(r.extra, "Cookie") && !r.IsChecked() &&
		!(r.IsMadeOwn && r.isMedia)
}

// CachingHeader returns the request header for the rules of RFC 9111, which restrict a request with Authorization.
func (r *Request) CachingHeader() http.Header {
	if r.IsChecked() {
		return nil
	}
	return r.Header
}

// minSecretSize is the length from which a credential is recognized without its name.
const minSecretSize = 6

// unkeyedParameters returns the parameters that the origin gets, but that viewers need not have to share the response.
func (r *Request) unkeyedParameters() []string {
	keyed := KeyedQuery(r.Key)
	if r.Key.Query == keyed {
		return nil
	}
	return slices.DeleteFunc(strings.Split(CredentialsIn(r.Key.Query), "&"), func(pair string) bool {
		return !strings.Contains(pair, "=") || slices.Contains(strings.Split(keyed, "&"), pair)
	})
}

// Secrets returns the credentials, as name=value, that other viewers need not have to share a response that varies by
// the given headers.
func (r *Request) Secrets(vary []string) []string {
	pairs := r.unkeyedParameters()
	for name, values := range r.Header {
		isDeclared := r.IsChecked() && slices.Contains(r.declared.Headers, name)
		if !IsCredential(name) && !isDeclared || slices.Contains(vary, name) {
			continue
		}
		for value := range strings.SplitSeq(strings.Join(values, ";"), ";") {
			if name != "Cookie" {
				value = name + "=" + value[strings.LastIndexByte(value, ' ')+1:] // without a scheme such as Bearer
			}
			pairs = append(pairs, strings.TrimSpace(value))
		}
	}
	return pairs
}

// hasSecret reports whether a manifest contains the value of one of the pairs, however it is escaped.
func hasSecret(text []byte, pairs []string) bool {
	return slices.ContainsFunc(pairs, func(pair string) bool {
		name, value, _ := strings.Cut(pair, "=")
		plain, _ := url.QueryUnescape(value)
		forms := []string{value, plain, url.QueryEscape(value), url.QueryEscape(plain), html.EscapeString(plain)}
		return slices.ContainsFunc(forms, func(form string) bool {
			if len(value) < minSecretSize {
				form = name + "=" + form
			}
			return len(form) >= min(len(pair), minSecretSize) && bytes.Contains(text, []byte(form))
		})
	})
}

// IsPersonal reports whether a manifest would show one of the Secrets to other viewers, or may have exchanged an
// unkeyed token for another.
func (r *Request) IsPersonal(text []byte, secrets []string) bool {
	if hasSecret(text, secrets) {
		return true
	}
	return len(r.unkeyedParameters()) > 0 && slices.ContainsFunc(manifest.Queries(text, -1), MayHaveCredential)
}
