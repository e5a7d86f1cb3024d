package rules

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dunglas/httpsfv"
	"github.com/pquerna/cachecontrol/cacheobject"
)

// forever is the cap of 2^31 seconds on ages and lifetimes (RFC 9111 §1.2.2). A sum of a few such values fits in a
// time.Duration.
const forever = 1 << 31 * time.Second

// maxDirectives is the longest Cache-Control value, in bytes, that is fully parsed. The parser copies the rest of its
// input at every quote, so a 1 MB header would take a minute of CPU time.
const maxDirectives = 1024

// errDirectives reports a Cache-Control value longer than maxDirectives.
var errDirectives = errors.New("cache-control too long")

// A cacheControl holds the parsed Cache-Control or CDN-Cache-Control directives of a response. Absent durations are -1.
type cacheControl struct {
	noStore, noCache, private, public bool
	must                              bool // must-revalidate or proxy-revalidate
	mustRevalidate                    bool // unlike proxy-revalidate, this allows sharing an authorized response
	mustUnderstand, immutable         bool
	maxAge, sMaxAge, swr, sie         time.Duration
	badLifetime                       bool // the lifetime is malformed or contradictory
	targeted                          bool // from CDN-Cache-Control, which overrides Expires
}

// cacheControlOf parses CDN-Cache-Control (RFC 9213), or Cache-Control if that is absent or invalid.
func cacheControlOf(h http.Header) cacheControl {
	if p, ok := parseTargeted(h["Cdn-Cache-Control"]); ok {
		return p
	}
	return parseCacheControl(strings.Join(h["Cache-Control"], ", "))
}

// parseCacheControl parses the Cache-Control value of a response. A malformed value makes the response stale
// immediately (RFC 9111 §4.2.1), and its restrictive directives still apply.
func parseCacheControl(header string) cacheControl {
	p := cacheControl{maxAge: -1, sMaxAge: -1, swr: -1, sie: -1}
	p.scanKeywords(header)
	d, err := parseDirectives(header, cacheobject.ParseResponseCacheControl)
	if err != nil {
		p.badLifetime = true
		return p
	}
	p.noStore = p.noStore || d.NoStore
	p.noCache = p.noCache || d.NoCachePresent
	p.private = p.private || d.PrivatePresent
	p.mustRevalidate = p.mustRevalidate || d.MustRevalidate
	p.must = p.must || p.mustRevalidate || d.ProxyRevalidate
	p.public, p.immutable = d.Public, d.Immutable
	p.maxAge, p.sMaxAge = seconds(d.MaxAge), seconds(d.SMaxAge)
	p.swr, p.sie = seconds(d.StaleWhileRevalidate), seconds(d.StaleIfError)
	p.mustUnderstand = slices.Contains(d.Extensions, "must-understand")
	return p
}

// parseDirectives calls parse on a Cache-Control value unless it is longer than maxDirectives.
func parseDirectives[D any](header string, parse func(string) (*D, error)) (*D, error) {
	if len(header) > maxDirectives {
		return nil, errDirectives
	}
	return parse(header)
}

// scanKeywords finds the restrictive directives regardless of the separators around them. The parser misses them in
// "no-cache=a,no-store" and "public;no-store". It also detects conflicting lifetimes (RFC 9111 §4.2.1).
func (p *cacheControl) scanKeywords(header string) {
	ttls := map[string]string{}
	last := ""
	for word := range strings.FieldsFuncSeq(stripQuoted(strings.ToLower(header)), isDelimiter) {
		switch word {
		case "no-store":
			p.noStore = true
		case "no-cache":
			p.noCache = true
		case "private":
			p.private = true
		case "must-revalidate":
			p.must, p.mustRevalidate = true, true
		case "proxy-revalidate":
			p.must = true
		}
		if last == "max-age" || last == "s-maxage" {
			first, given := ttls[last]
			p.badLifetime = p.badLifetime || given && first != word
			ttls[last] = word
		}
		last = word
	}
}

// stripQuoted removes the quoted arguments from a header value. An unterminated one is kept.
func stripQuoted(header string) string {
	if !strings.Contains(header, `="`) {
		return header
	}
	var b strings.Builder
	for {
		before, after, found := strings.Cut(header, `="`)
		end := closingQuote(after)
		if !found || end < 0 {
			b.WriteString(header)
			return b.String()
		}
		b.WriteString(before)
		b.WriteByte('=')
		header = after[end+1:]
	}
}

// closingQuote returns the index of the first unescaped quote in s, or -1.
func closingQuote(s string) int {
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++
		case '"':
			return i
		}
	}
	return -1
}

// isDelimiter reports whether r cannot be part of a token (RFC 9110 §5.6.2).
func isDelimiter(r rune) bool {
	return r <= ' ' || r > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r)
}

func seconds(n cacheobject.DeltaSeconds) time.Duration {
	if n < 0 {
		return -1
	}
	return time.Duration(n) * time.Second
}

// parseTargeted parses CDN-Cache-Control, a Structured Fields dictionary (RFC 9213 §2.1). ok is false if the header
// must be ignored, because it is empty, is malformed or has a directive of the wrong type.
func parseTargeted(lines []string) (p cacheControl, ok bool) {
	if len(lines) == 0 { // the common case
		return cacheControl{}, false
	}
	d, err := httpsfv.UnmarshalDictionary(lines)
	if err != nil || len(d.Names()) == 0 {
		return cacheControl{}, false
	}
	p = cacheControl{maxAge: -1, sMaxAge: -1, swr: -1, sie: -1, targeted: true}
	ttl := map[string]*time.Duration{
		"max-age": &p.maxAge, "s-maxage": &p.sMaxAge, "stale-while-revalidate": &p.swr, "stale-if-error": &p.sie,
	}
	flag := map[string]*bool{
		"no-store": &p.noStore, "no-cache": &p.noCache, "private": &p.private, "public": &p.public,
		"must-revalidate": &p.mustRevalidate, "proxy-revalidate": &p.must,
		"must-understand": &p.mustUnderstand, "immutable": &p.immutable,
	}
	for _, name := range d.Names() {
		m, _ := d.Get(name)
		if to := ttl[name]; to != nil && !targetedSeconds(m, to) {
			return cacheControl{}, false
		}
		if to := flag[name]; to != nil && !targetedFlag(name, m, to) {
			return cacheControl{}, false
		}
	}
	p.must = p.must || p.mustRevalidate
	return p, true
}

// targetedSeconds parses an integer number of seconds. Negative values become 0.
func targetedSeconds(m httpsfv.Member, to *time.Duration) (ok bool) {
	item, _ := m.(httpsfv.Item)
	n, ok := item.Value.(int64)
	if ok {
		*to = time.Duration(min(max(n, 0), int64(forever/time.Second))) * time.Second
	}
	return ok
}

// targetedFlag parses a Boolean directive. no-cache and private with a list of header names apply to the whole
// response.
func targetedFlag(name string, m httpsfv.Member, to *bool) (ok bool) {
	item, _ := m.(httpsfv.Item)
	on, ok := item.Value.(bool)
	fields := !ok && (name == "no-cache" || name == "private")
	*to = *to || on || fields
	return ok || fields
}
