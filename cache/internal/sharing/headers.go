package sharing

import (
	"net/http"
	"slices"

	"weir/cache/internal/rules"
	"weir/proxy/traffic/httprule"
)

// mediaHeaders are the only end-to-end viewer headers that are sent to the origin by default when a playlist or segment
// is fetched.
var mediaHeaders = []string{"Accept", "Accept-Language", "Authorization", "Icy-Metadata", "Via"}

// Forwards reports whether fills send a viewer's header by default. A header that is not forwarded creates no variants.
func (r *Request) Forwards(name string) bool {
	// Origin is not forwarded, because the edge handles CORS. Nor is Accept-Encoding, because the edge parses
	// playlists, and segments do not compress.
	if r.isMedia {
		return slices.Contains(mediaHeaders, name)
	}
	return !isStrippedHeader(name)
}

func isStrippedHeader(name string) bool {
	return httprule.ClassOfHeader(name) == httprule.StrippedHeader
}

// mayMatter reports whether the origin may need a header to accept a viewer.
func mayMatter(name string) bool {
	class := httprule.ClassOfHeader(name)
	return class == httprule.CustomHeader || class == httprule.BrowserHeader
}

// IsCredentialHeader reports whether a header other than Cookie probably carries a viewer's credential.
func IsCredentialHeader(name string) bool {
	return mayMatter(name) && httprule.SuggestsCredential(name)
}

// IsCredential is IsCredentialHeader, but includes Cookie.
func IsCredential(name string) bool { return name == "Cookie" || IsCredentialHeader(name) }

// HasCredentialName reports whether one of the headers IsCredential.
func HasCredentialName(names []string) bool { return slices.ContainsFunc(names, IsCredential) }

// The steps in which viewer headers are added when the origin denies a request: first Origin and the site of the
// Referer, then the full Referer, then User-Agent, then the address, and finally cookies and other credentials.
const (
	originStep = 1 + iota
	refererStep
	userAgentStep
	credentialStep
)

// stepOf returns the step at which the named viewer header is added to retries of a denied origin request, or 0 if it
// is never added.
func stepOf(name string) int {
	switch {
	case name == "Referer", name == "Origin":
		return originStep
	case name == "User-Agent":
		return userAgentStep
	case IsCredential(name):
		return credentialStep
	}
	return 0
}

// hasTruncatedReferer reports whether the forwarded Referer has been cut down to its scheme and host.
func (r *Request) hasTruncatedReferer() bool {
	forwarded, page := r.Header["Referer"], r.withheld["Referer"]
	return len(forwarded) > 0 && len(page) > 0 && forwarded[0] != page[0]
}

// maxExtraHeaders is the most viewer headers that are added to an origin request when it is retried after a denial.
const maxExtraHeaders = 16

// IsCustomHeader reports whether a request header is Authorization, or one that only the origin may understand.
func IsCustomHeader(name string) bool {
	return httprule.ClassOfHeader(name) == httprule.CustomHeader && name != CheckedHeader
}

// classifyHeaders removes from r.Header the headers that are not forwarded by default, and records which of them
// a retry may add.
func (r *Request) classifyHeaders() {
	for name, values := range r.Header {
		forwarded := r.Forwards(name)
		if !forwarded {
			delete(r.Header, name)
		}
		switch {
		case r.IsFromPeer: // the peer has already classified them
		case forwarded:
			switch {
			case IsCredentialHeader(name):
				r.credentials = append(r.credentials, name)
			case IsCustomHeader(name):
				r.HasUnknown = true
			}
		case stepOf(name) > 0:
			if r.withheld == nil {
				r.withheld = http.Header{}
			}
			r.withheld[name] = values
		case mayMatter(name):
			r.hasHidden = true
		}
	}
	slices.Sort(r.credentials)
}

// addHeaders adds the named viewer headers to the origin request. It also adds their values to the coalescing key, so
// that only viewers with the same values share the request. An absent header counts as a distinct value.
func (r *Request) addHeaders(names []string) {
	for _, name := range names {
		if v, ok := r.withheld[name]; ok {
			r.Header[name] = v
			if name == "Referer" {
				r.Header[name] = []string{rules.SiteOf(v[0])}
			}
		}
	}
	r.extra = union(r.extra, names)
	r.CoalesceKey = r.identity
	if vary := union(r.credentials, r.extra); len(vary) > 0 {
		r.CoalesceKey += "\x00" + rules.VariantOf(vary, r.Header)
	}
}

// union returns the sorted union of two lists of names.
func union(a, b []string) []string {
	if len(b) == 0 {
		return a
	}
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// nextStep returns a copy of a denied request with the next group of viewer headers added, or nil if there is none.
func (r *Request) nextStep() *Request {
	for step := originStep; step <= credentialStep; step++ {
		if step == credentialStep && r.canNameViewer() {
			next := *r
			next.nameViewer()
			return &next
		}
		var names []string
		for name := range r.withheld {
			if r.Header[name] == nil && stepOf(name) == step && len(r.extra)+len(names) < maxExtraHeaders {
				names = append(names, name)
			}
		}
		addsPage := step == refererStep && r.hasTruncatedReferer()
		if len(names) == 0 && !addsPage {
			continue
		}
		next := *r
		next.Header = r.Header.Clone()
		if addsPage {
			next.Header["Referer"] = r.withheld["Referer"]
		}
		next.addHeaders(names)
		return &next
	}
	return nil
}

// withholds reports whether the fill lacks a custom header of the viewer, or one for which isWanted is true.
func (r *Request) withholds(isWanted func(name string) bool) bool {
	for name := range r.withheld {
		if isWanted(name) && r.Header[name] == nil {
			return true
		}
	}
	return r.hasHidden
}

// hasNextStep reports whether the request can be repeated with more headers.
func (r *Request) hasNextStep() bool {
	for name := range r.withheld {
		if r.Header[name] == nil && len(r.extra) < maxExtraHeaders {
			return true
		}
	}
	return r.hasTruncatedReferer() || r.canNameViewer()
}

// addAll takes all remaining steps at once.
func (r *Request) addAll() {
	for next := r.nextStep(); next != nil; next = r.nextStep() {
		*r = *next
	}
	r.hasSkipped = true
}
