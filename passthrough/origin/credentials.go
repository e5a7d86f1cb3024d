package origin

import (
	"crypto/sha256"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

// maxWHEPSessions is how many WHEP sessions at origins a credentialPolicy remembers.
const maxWHEPSessions = 16384

// A credentialPolicy decides which HTTP requests get the edge's credentials for an origin: the user and password of its
// URL, and its configured headers, any of which may be an API key. They are meant for reading.
type credentialPolicy struct {
	whepSessions simplelru.LRUCache[whepSessionID, struct{}]
}

// A whepSessionID is the hash of an origin's name and a session's URL there.
type whepSessionID [sha256.Size]byte

func newWHEPSessionID(o *origin, u *url.URL) whepSessionID {
	return sha256.Sum256([]byte(o.name + " " + u.RequestURI()))
}

func newCredentialPolicy() credentialPolicy {
	sessions, _ := lru.New[whepSessionID, struct{}](maxWHEPSessions) // fails only for a size below 1
	return credentialPolicy{sessions}
}

// apply adds the edge's credentials to out, a request to o, if it may have them. It reports whether the edge logs in.
func (p credentialPolicy) apply(out *http.Request, o *origin) (logsIn bool) {
	hasAny := o.URL.User != nil || len(o.Header) > 0
	if !hasAny || !p.allows(out, o) {
		return false
	}
	out.Header = maps.Clone(out.Header) // other attempts share the map
	maps.Copy(out.Header, o.Header)
	if user := o.URL.User; user != nil {
		password, _ := user.Password()
		out.SetBasicAuth(user.Username(), password)
	}
	return o.HasCredentials()
}

func (p credentialPolicy) allows(out *http.Request, o *origin) bool {
	switch {
	case out.Method == http.MethodTrace: // the response would show them to the client
		return false
	case o.Bucket != nil: // its secret key is never sent
		return false
	case o.AllowsWrites:
		return true
	case proxy.ViewerFrom(out.Context()).CanWrite:
		return out.Header["Destination"] == nil // WebDAV's COPY and MOVE write to a path that has not been authorized
	case len(httprule.MethodOverrides(out)) > 0:
		return false
	}
	switch out.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, "PROPFIND", "REPORT", "SEARCH":
		return true
	case http.MethodPatch, http.MethodDelete:
		return p.whepSessions.Contains(newWHEPSessionID(o, out.URL))
	}
	return isWHEPOffer(out)
}

// observe remembers the WHEP session that res creates, if any, so that its viewer can update and end it.
func (p credentialPolicy) observe(out *http.Request, res *http.Response, o *origin) {
	location := res.Header.Get("Location")
	if res.StatusCode != http.StatusCreated || location == "" || !isWHEPOffer(out) {
		return
	}
	if session, err := out.URL.Parse(location); err == nil {
		p.whepSessions.Add(newWHEPSessionID(o, session), struct{}{})
	}
}

// ignoreVaryAuthorization removes the line "Vary: Authorization" that an upper tier adds when the edge logs in. The
// response is then the same for all viewers of this edge.
func ignoreVaryAuthorization(h http.Header) {
	h["Vary"] = slices.DeleteFunc(h["Vary"], func(line string) bool { return line == "Authorization" })
	if len(h["Vary"]) == 0 {
		delete(h, "Vary")
	}
}

// isWHEPOffer reports whether req starts a WHEP session. Only its path distinguishes it from a WHIP publisher's offer.
func isWHEPOffer(req *http.Request) bool {
	isSDP := strings.HasPrefix(req.Header.Get("Content-Type"), "application/sdp")
	return req.Method == http.MethodPost && isSDP && path.Base(req.URL.Path) == "whep"
}
