package cache

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/cache/internal/store/popularity"
	"weir/cache/keys"
)

// objectMetadata is the immutable metadata of an object; a 304 produces a new one. The disk tier stores it as JSON, so
// the field names are part of the file format.
type objectMetadata struct {
	store.BaseMetadata               // Key is the key ID; Answered is the time of the last origin response
	Path               string        // the name that is requested from the origin; see keys.NameOf
	Query              string        // the query that is sent upstream
	Host               string        // the Host that is sent upstream, if it is part of the key
	Vary               []string      // names of the request headers that select this variant
	Asks               http.Header   // the values of those headers in the fill
	Variant            string        // those values, normalized by rules.VariantOf
	Status             int           // HTTP status code
	Header             http.Header   // response headers (see rules.Storable); shared, so never modified
	Asked              time.Time     // time of the last origin request
	Age                time.Duration // age at the time of Answered; see rules.InitialAge
	Verdict            rules.Cacheability
	Class              media.FileClass
	Tags               []string
	Written            bool // Key, Path and Query have the client's spelling; false in old files (see legacy.go)

	Epoch        string `json:",omitempty"` // of a playlist or MPD; see media.PlaylistSummary.Life
	CORSBySite   bool   `json:",omitempty"` // the origin may allow only some sites, or their credentials; see cors.go
	CORSSite     string `json:",omitempty"` // see cors.AllowedSite
	ContentRange string `json:",omitempty"` // of a listed range; see listed_range.go
	SetsCookie   bool   `json:",omitempty"` // of a manifest; see lacksCookie
	HasKeys      bool   `json:",omitempty"` // of a playlist; see listsOpenFiles
	HasRuleTTL   bool   `json:",omitempty"` // the option ttl has set the lifetime; see path_rules.go
	IgnoresQuery bool   `json:",omitempty"` // see testQuery

	Accepted time.Time `json:",omitzero"` // when the origin last accepted the credentials; see verdict.go

	// See permission.go.
	Requester       sharing.Requester
	HasLifetime     bool         `json:",omitempty"` // the origin's, whatever the media rules have made of it
	IsPermitted     bool         `json:",omitempty"` // by the origin
	IsOwnMedia      bool         `json:",omitempty"` // see proxy.OwnMediaHeader
	IsRefusedToEdge bool         `json:",omitempty"` // the edge's anonymous request does not get this response
	MayBeGranted    bool         `json:",omitempty"` // see sharing.Request.MayBeGranted
	Owner           check.Viewer `json:"-"`          // the leader of the last fill; see sharing.ByOwner

	Edition check.Edition `json:",omitempty"` // it is irrelevant once the edge has got the same response

	Audience popularity.Traits `json:",omitzero"` // see traitsOf

	// See denial.go. An object that has one of these set is not written to disk.
	SharedID   string `json:",omitempty"` // the ID of the shared key, if Key is a viewer's full key
	NeedsQuery bool   `json:",omitempty"` // a viewer with ignored parameters needs its full key

	ThrottledUntil time.Time `json:",omitzero"` // see isThrottled
}

// viewerVariant begins the stored Variant of a copy that was fetched with a viewer's rights. Releases that make no
// checks find no request that selects it, and so cannot share it after a rollback.
const viewerVariant = "checked\n"

// storedMetadata is objectMetadata without its methods.
type storedMetadata objectMetadata

// MarshalJSON leaves out the unkeyed parameters, which may hold a viewer's token.
func (m objectMetadata) MarshalJSON() ([]byte, error) {
	if m.Written {
		_, m.Query, _ = strings.Cut(m.Key, "?")
	}
	if m.Requester > sharing.ByEdge && m.isJudged() {
		m.Vary, m.Variant = append(slices.Clip(m.Vary), sharing.CheckedHeader), viewerVariant+m.Variant
	}
	return json.Marshal(storedMetadata(m))
}

// UnmarshalJSON also reads the files of releases that record no Requester.
func (m *objectMetadata) UnmarshalJSON(data []byte) error {
	if err := json.Unmarshal(data, (*storedMetadata)(m)); err != nil {
		return err
	}
	variant, isMarked := strings.CutPrefix(m.Variant, viewerVariant)
	if isMarked {
		m.Vary = slices.DeleteFunc(m.Vary, func(name string) bool { return name == sharing.CheckedHeader })
		m.Variant = variant
	}
	if m.Requester != 0 {
		return nil
	}
	m.HasLifetime = hasLifetime(m.Header, m.Answered)
	switch {
	case isMarked: // such a release has rewritten it
		m.Requester = sharing.ByOwner
	case sharing.MayHaveCredential(m.Query), len(m.Vary) > 0, m.Verdict.Shared:
		m.Requester = sharing.ByKey
	default:
		m.Requester = sharing.ByEdge
	}
	return nil
}

// age returns the current_age of the response (RFC 9111 §4.2.3).
func (m *objectMetadata) age(now time.Time) time.Duration { return m.Age + max(0, now.Sub(m.Answered)) }

// hasCredentials reports whether the metadata contains a viewer's credentials, which are never listed or written to
// disk.
func (m *objectMetadata) hasCredentials() bool { return slices.ContainsFunc(m.Vary, m.isSecretHeader) }

// isSecretHeader reports whether the stored value of a request header named in Vary must be kept secret. Cookie is
// secret only for media, where the edge added it to Vary because the origin required it. For other objects, the origin
// itself chose to vary by Cookie.
func (m *objectMetadata) isSecretHeader(name string) bool {
	return sharing.IsCredentialHeader(name) || name == "Cookie" && m.Class != media.Other
}

// redactedVariant returns the variant for the admin API, with credentials removed.
func (m *objectMetadata) redactedVariant() string {
	if !m.hasCredentials() {
		return m.Variant
	}
	var b strings.Builder
	for line := range strings.Lines(m.Variant) {
		if name, _, hasValue := strings.Cut(line, ":"); hasValue && m.isSecretHeader(name) {
			line = name + ": …\n"
		}
		b.WriteString(line)
	}
	return b.String()
}

// key returns the cache key of the object.
func (m *objectMetadata) key() keys.Key { return keys.Key{ID: m.Key, Query: m.Query} }

// streamName returns the name by which the stream tracker knows the object.
func (m *objectMetadata) streamName() string { return m.key().Stream() }

// fileAge returns how long the file had been unchanged when the origin sent it. ok is false if that is unknown.
func (m *objectMetadata) fileAge() (age time.Duration, ok bool) {
	changed, ok := rules.HeaderDate(m.Header, "Last-Modified")
	return rules.DateOf(m.Header, m.Answered).Sub(changed), ok
}

// warmUserAgent identifies the requests of weir warm, whose objects are stored however unpopular they are.
const warmUserAgent = "weir warm"

// Traits provides the store with what the fill knew about the object's audience.
func (m *objectMetadata) Traits() popularity.Traits { return m.Audience }
