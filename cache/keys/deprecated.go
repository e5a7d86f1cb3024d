package keys

import "net/url"

// Deprecated: Use [LegacyID].
func Formerly(id string) string { return LegacyID(id) }

// Deprecated: Use [Equivalent].
func Alike(a, b string) bool { return Equivalent(a, b) }

// Deprecated: Use [NormalizeQuery].
func Meaning(raw string) string { return NormalizeQuery(raw) }

// Deprecated: Use [CanonicalPath].
func PlaceOf(id string) string { return CanonicalPath(id) }

// Deprecated: Use [Display].
func Shown(id string) string { return Display(id) }

// Deprecated: Use [IsRaw].
func Special(name string) bool { return IsRaw(name) }

// Deprecated: Use [EscapeURI].
func Written(uri string) string { return EscapeURI(uri) }

// Deprecated: Use [TrimHost].
func Unhosted(id string) string { return TrimHost(id) }

// Deprecated: Use [HostPrefix].
func HostIn(id string) string { return HostPrefix(id) }

// Deprecated: Use [NormalizeHost].
func HostOf(host string, tls bool) string { return NormalizeHost(host, tls) }

// Deprecated: Use [EscapePath].
func OfPath(name string) string { return EscapePath(name) }

// Deprecated: Use [ParseTarget].
func TargetIn(s string) RequestTarget { return ParseTarget(s) }

// Deprecated: Use [NameFromURL].
func NameIn(u *url.URL) (name string, err error) { return NameFromURL(u) }

// Deprecated: Use [Config].
type Rules = Config

// Deprecated: Use [RequestTarget].
type Target = RequestTarget
