package live

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

// A feed that is pulled with a viewer's credential has a marker in its place, at the end of StreamKey.Query. Viewers
// cannot name a marker, so neither an edge without the rule nor a reload leads an unchecked viewer to such a feed.
const (
	guardedMarker  = "weir-credential" // has the names that -rule declares; the origin checks each viewer
	personalMarker = "weir-viewer"     // has the hash of a query whose ignored parameters the origin needs
)

var markers = proxy.QueryFilter{guardedMarker, personalMarker}

// CredentialHeader must be in another edge's request for a key with a marker, since a viewer can put that in a
// query. No edge passes on a viewer's X-Forwarded-* headers. In RTSP, the value is an encoded Credential.
// With any other key, the header marks the request as a check.
const CredentialHeader = "X-Forwarded-Credential"

// cutMarker returns k without its marker, and the marker or "".
func (k StreamKey) cutMarker() (_ StreamKey, marker string) {
	i := strings.LastIndexByte(k.Query, '&')
	if marker = k.Query[i+1:]; !markers.Has(marker) {
		return k, ""
	}
	return StreamKey{k.Path, k.Query[:max(i, 0)]}, marker
}

func (k StreamKey) marker() string {
	_, marker := k.cutMarker()
	return marker
}

// HasCredential reports whether the feed of k is pulled with a Credential.
func (k StreamKey) HasCredential() bool { return k.marker() != "" }

// IsGuarded reports whether viewers with different credentials share the feed of k, so that each needs a verdict.
func (k StreamKey) IsGuarded() bool { return strings.HasPrefix(k.marker(), guardedMarker) }

// IsPrivate reports whether a cookie or a header admits viewers to k, so that shared caches must not store its media.
func (k StreamKey) IsPrivate() bool { return strings.Contains(k.marker(), "%3A") }

func (k StreamKey) isPersonal() bool { return strings.HasPrefix(k.marker(), personalMarker) }

func (k StreamKey) guardedBy(rule *httprule.Credentials) StreamKey {
	names := strings.Join(slices.Sorted(slices.Values(rule.Values())), " ")
	return StreamKey{k.Path, joinQueries(k.Query, guardedMarker+"="+url.QueryEscape(names))}
}

// A Credential is what an origin gets from one viewer. It must not be logged.
type Credential struct {
	key    StreamKey // with all parameters, and without a marker
	header string    // the declared headers and cookies, encoded like a query
	addr   netip.Addr
}

// Key returns the key with which an origin is asked for the stream.
func (c Credential) Key() StreamKey { return c.key }

// Header returns the headers for an HTTP or RTSP origin, or nil.
func (c Credential) Header() http.Header {
	values, _ := url.ParseQuery(c.header)
	if c.addr.IsValid() {
		values.Set("X-Forwarded-For", c.addr.String())
	}
	if len(values) == 0 {
		return nil
	}
	return http.Header(values)
}

// Encode returns the value of CredentialHeader.
func (c Credential) Encode() string {
	return url.Values{"query": {c.key.Query}, "header": {c.header}, "addr": {c.addr.String()}}.Encode()
}

// forwardedCredential returns the credential that another edge has sent for a stream at path.
func forwardedCredential(v *proxy.Viewer, path string) (c Credential, ok bool) {
	values, _ := url.ParseQuery(headerOf(v, CredentialHeader))
	addr, _ := netip.ParseAddr(values.Get("addr"))
	return Credential{StreamKey{path, values.Get("query")}, values.Get("header"), addr}, values.Has("query")
}

// WithHeader returns a copy of v from which the registry can read the header of its HTTP or RTSP request.
func WithHeader(v *proxy.Viewer, h RequestHeader) *proxy.Viewer {
	c := *v
	c.Request = h
	return &c
}

// A RequestHeader is the proxy.Viewer.Request of an HTTP or RTSP client.
type RequestHeader interface{ Get(name string) string }

// headerOf returns a header of v's request, without Weir's own credentials.
func headerOf(v *proxy.Viewer, name string) string {
	h, ok := v.Request.(RequestHeader)
	switch {
	case !ok, name == "Authorization" && v.Taken != nil && v.Taken.Authorization:
		return ""
	case name == "Cookie":
		return v.Taken.StripCookie(h.Get(name))
	}
	return h.Get(name)
}

// declaredHeader returns the headers and cookies of v that a rule declares, as in Credential.
func declaredHeader(v *proxy.Viewer, rule *httprule.Credentials) string {
	values := url.Values{}
	var cookies []string
	for cookie := range strings.SplitSeq(headerOf(v, "Cookie"), ";") {
		cookie = strings.TrimSpace(cookie)
		if name, _, _ := strings.Cut(cookie, "="); slices.Contains(rule.Cookies, name) {
			cookies = append(cookies, cookie)
			values.Set("Cookie", strings.Join(cookies, "; "))
		}
	}
	for _, name := range rule.Headers {
		if value := headerOf(v, name); value != "" {
			values.Set(name, value)
		}
	}
	return values.Encode()
}

// rulesOf returns the values of -rule that apply to the stream at path.
func (r *Registry) rulesOf(path string) httprule.Chain {
	if r.cfg.Rules == nil {
		return nil
	}
	return r.cfg.Rules().AppendMatches(nil, path)
}

// CredentialRule returns the credentials that -rule declares for the stream at path, or nil.
func (r *Registry) CredentialRule(path string) *httprule.Credentials {
	return r.rulesOf(path).Credentials()
}

// CredentialOf returns the credential of a viewer of k. Only that of a guarded key has headers and an address.
func (r *Registry) CredentialOf(v *proxy.Viewer, k StreamKey) Credential {
	c := Credential{key: r.fullKey(v, k)}
	if !k.IsGuarded() {
		return c
	}
	c.addr = v.Addr.Addr().Unmap().WithZone("")
	if rule := r.CredentialRule(k.Path); rule != nil {
		c.header = declaredHeader(v, rule)
	}
	return c
}

var perRequestParameters = httprule.PlayerState.Filter()

// fullKey returns k with all the parameters of v that are meant for the origin.
func (r *Registry) fullKey(v *proxy.Viewer, k StreamKey) StreamKey {
	query := perRequestParameters.Strip(v.Taken.Strip(v.Query))
	if k.IsResponse() {
		return responseKey(k.Path, query)
	}
	if v.Protocol == "http" {
		query = r.cfg.PlayerQuery.Strip(query)
	}
	c, query := r.connectFor(v, k.Path, query)
	query = r.withoutOwnParameters(k.Path, query)
	if !strings.Contains(c.AppSuffix, "pass=") {
		query = joinQueries(query, passwordOf(v))
	}
	return StreamKey{k.Path, c.AddTo(query)}
}

// passwordOf returns the PasswordParameters of an RTMP client, unless they are meant for Weir.
func passwordOf(v *proxy.Viewer) string {
	if v.Protocol != "rtmp" || v.Authorization == "" {
		return ""
	}
	_, query, _ := strings.Cut(v.Target, "?")
	return selectParameters(query, PasswordParameters)
}

// selectParameters returns the part of a query that f.Strip removes.
func selectParameters(query string, f proxy.QueryFilter) string {
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(p string) bool { return !f.Has(p) }), "&")
}

// isFromOrigin reports whether the stream at path comes from an -origin, which may check its viewers.
func (r *Registry) isFromOrigin(path string) bool {
	return r.cfg.Check != nil && !r.ignoresQuery(path) && !r.isChannel(path)
}

// guard returns the guarded key for k if v has a credential that a rule declares, or else k.
func (r *Registry) guard(v *proxy.Viewer, k StreamKey) StreamKey {
	rule := r.CredentialRule(k.Path)
	if rule == nil || v.Peer || !r.isFromOrigin(k.Path) {
		return k
	}
	query := r.fullKey(v, k).OriginQuery()
	declared := selectParameters(query, rule.Parameters)
	// Some origins start a parameter at these characters, with which a credential could select another stream.
	isAmbiguous := strings.ContainsAny(declared+selectParameters(query, r.cfg.IgnoreQuery)+passwordOf(v), ";?")
	if isAmbiguous || declared+declaredHeader(v, rule) == "" {
		return k
	}
	return k.without(rule.Parameters).guardedBy(rule)
}

// without returns k, which has no marker, without some parameters of its OriginQuery.
func (k StreamKey) without(f proxy.QueryFilter) StreamKey {
	if k.IsResponse() {
		return responseKey(k.Path, f.Strip(k.OriginQuery()))
	}
	c, query := CutConnect(k.Query)
	suffix, appQuery, _ := strings.Cut(c.AppSuffix, "?")
	c.AppSuffix = strings.TrimSuffix(suffix+"?"+f.Strip(appQuery), "?")
	return StreamKey{k.Path, c.AddTo(f.Strip(query))}
}

// personalKey returns the key of the feed that v needs if the origin refuses k. ok is false if v has nothing that k
// lacks. The viewer of an endless response needs none, since it is proxied.
func (r *Registry) personalKey(v *proxy.Viewer, k StreamKey) (_ StreamKey, ok bool) {
	hasNothing := v.Query == "" && v.Authorization == ""
	if hasNothing || v.Peer || k.HasCredential() || k.isInternal() {
		return k, false
	}
	full := r.fullKey(v, k)
	if full == k || !r.isFromOrigin(k.Path) {
		return k, false
	}
	sum := sha256.Sum256([]byte(full.ID()))
	return StreamKey{k.Path, joinQueries(k.Query, personalMarker+"="+hex.EncodeToString(sum[:16]))}, true
}

// KeyFor returns the key of v's personal feed if the origin has refused k, or else k.
func (r *Registry) KeyFor(v *proxy.Viewer, k StreamKey) StreamKey {
	if v.Query == "" && v.Authorization == "" {
		return k
	}
	if _, wasRefused := r.negative.incomplete.Get(k); !wasRefused {
		return k
	}
	personal, _ := r.personalKey(v, k)
	if r.Active(personal) == nil && r.Active(k) != nil {
		return k
	}
	return personal
}

// maxCredentials is how many credentials a feed keeps for its reconnects.
const maxCredentials = 32

// Credential returns what the feed's next connection sends to an origin.
func (f *Feed) Credential() Credential {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.credentials) == 0 {
		return Credential{key: f.StreamKey}
	}
	return f.credentials[0]
}

// offerCredential makes c, which an origin has accepted, the feed's Credential.
func (f *Feed) offerCredential(c Credential) {
	f.mu.Lock()
	defer f.mu.Unlock()
	others := slices.DeleteFunc(f.credentials, func(o Credential) bool { return o == c })
	f.credentials = slices.Insert(others[:min(len(others), maxCredentials-1)], 0, c)
}

// NoteFailure lets the other credentials go first if a connection with c was denied. The feed keeps c, because the
// origin may only have lacked the stream.
func (f *Feed) NoteFailure(c Credential, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := slices.Index(f.credentials, c); i >= 0 && isDenial(err) {
		f.credentials = append(slices.Delete(f.credentials, i, i+1), c)
	}
}
