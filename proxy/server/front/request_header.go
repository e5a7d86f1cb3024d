package front

import (
	"math/bits"
	"net/http"
	"strings"

	"weir/proxy/monitor/outcome"
	"weir/proxy/traffic/httprule"
)

// A requestClass says which part of the server can serve a request. Each class rules out those before it.
type requestClass uint8

const (
	plainRequest    requestClass = iota // any proxy.FastHandler
	extendedRequest                     // the same, with proxy.FastRequest.IsExtended
	handlerRequest                      // ServeHTTP, also inline
	netHTTPRequest                      // ServeHTTP, after net/http has parsed it
)

// A knownHeader is a request header that the front reads, or that affects the requestClass.
type knownHeader uint8

const (
	acceptField knownHeader = iota
	acceptEncodingField
	authorizationField
	cacheControlField
	cmcdSessionField
	cmcdStatusField
	connectionField
	cookieField
	forwardedField
	forwardedForField
	forwardedHostField
	forwardedPrefixField
	forwardedProtoField
	hostField
	ifModifiedSinceField
	ifNoneMatchField
	originField
	rangeField
	refererField
	requestIDField
	teField
	userAgentField
	viaField
	keptFields // the number of headers whose values are kept
)

// A headerRule gives the class of a request with a header. A name that ends in a hyphen is a prefix.
type headerRule struct {
	name  string
	class requestClass
}

// headerRules is indexed by knownHeader. The first match counts.
var headerRules = [...]headerRule{
	acceptField:          {"Accept", plainRequest},
	acceptEncodingField:  {"Accept-Encoding", plainRequest},
	authorizationField:   {"Authorization", plainRequest},
	cacheControlField:    {"Cache-Control", extendedRequest},
	cmcdSessionField:     {outcome.CMCDSessionHeader, plainRequest},
	cmcdStatusField:      {outcome.CMCDStatusHeader, plainRequest},
	connectionField:      {"Connection", plainRequest},
	cookieField:          {"Cookie", plainRequest},
	forwardedField:       {forwarded, plainRequest},
	forwardedForField:    {xForwardedFor, plainRequest},
	forwardedHostField:   {xForwardedHost, plainRequest},
	forwardedPrefixField: {xForwardedPrefix, plainRequest},
	forwardedProtoField:  {xForwardedProto, plainRequest},
	hostField:            {"Host", plainRequest},
	ifModifiedSinceField: {"If-Modified-Since", extendedRequest},
	ifNoneMatchField:     {"If-None-Match", extendedRequest},
	originField:          {"Origin", plainRequest},
	rangeField:           {"Range", extendedRequest},
	refererField:         {"Referer", plainRequest},
	requestIDField:       {outcome.IDHeader, plainRequest},
	teField:              {"TE", extendedRequest},
	userAgentField:       {"User-Agent", plainRequest},
	viaField:             {"Via", extendedRequest},

	{"If-", handlerRequest},
	{"Max-Forwards", handlerRequest},
	{"Content-Length", netHTTPRequest},
	{"Expect", netHTTPRequest},
	{"Http2-Settings", netHTTPRequest},
	{"Pragma", netHTTPRequest},
	{"Proxy-", netHTTPRequest},
	{"Trailer", netHTTPRequest},
	{"Transfer-Encoding", netHTTPRequest},
	{tunnelCookieHeader, netHTTPRequest},
	{"Upgrade", netHTTPRequest},
	{"Weir-", netHTTPRequest},
}

// A headerSet has one bit for each entry of headerRules.
type headerSet uint64

// maxRuleLength exceeds the length of every name in headerRules.
const maxRuleLength = 31

// headersByInitial and headersByLength narrow a name down to at most a few rules, and most names to none.
var headersByInitial, headersByLength = func() (byInitial [32]headerSet, byLength [maxRuleLength + 1]headerSet) {
	for i, rule := range headerRules {
		byInitial[rule.name[0]%32] |= 1 << i
		for length := range byLength {
			if length == len(rule.name) || (rule.isPrefix() && length > len(rule.name)) {
				byLength[length] |= 1 << i
			}
		}
	}
	return byInitial, byLength
}()

func (r headerRule) isPrefix() bool { return r.name[len(r.name)-1] == '-' }

// lookUpHeader finds the rule for a header name that is not empty.
func lookUpHeader(name string) (field knownHeader, ok bool) {
	candidates := headersByInitial[name[0]%32] & headersByLength[min(len(name), maxRuleLength)]
	for ; candidates != 0; candidates &= candidates - 1 {
		i := bits.TrailingZeros64(uint64(candidates))
		if known := headerRules[i].name; name[:len(known)] == known || strings.EqualFold(name[:len(known)], known) {
			return knownHeader(i), true
		}
	}
	return 0, false
}

// A requestHeader is what the front needs of a request's header, from one pass over its fields.
type requestHeader struct {
	values [keptFields]string
	seen   headerSet
	class  requestClass
	custom httprule.CustomHeaders
}

// read adds a header that net/http has parsed. It joins repeated fields.
func (h *requestHeader) read(fields http.Header) {
	for name, values := range fields {
		field, ok := lookUpHeader(name)
		if !ok {
			for _, value := range values {
				h.custom.Add(name, value)
			}
			continue
		}
		if len(values) == 0 {
			continue
		}
		h.add(field, values[0])
		if len(values) > 1 {
			h.add(field, strings.Join(values, separatorOf(field)))
		}
	}
}

// separatorOf returns what joins the values of a repeated header. Of the first three, only Cookie may be repeated
// (RFC 9113 §8.2.3).
func separatorOf(field knownHeader) string {
	if field == cookieField || field == authorizationField || field == userAgentField {
		return "; "
	}
	return ","
}

// add records one field, whose value replaces an earlier one.
func (h *requestHeader) add(field knownHeader, value string) {
	h.class = max(h.class, h.classWith(field, value))
	h.seen |= 1 << field
	if field < keptFields {
		h.values[field] = value
	}
}

// classWith returns the class that one more field calls for.
func (h *requestHeader) classWith(field knownHeader, value string) requestClass {
	class, isRepeated := headerRules[field].class, h.has(field)
	switch {
	case field == connectionField:
		if !strings.EqualFold(value, "keep-alive") {
			return netHTTPRequest
		}
	case field == teField && !strings.EqualFold(value, "trailers"):
		return netHTTPRequest
	case field == viaField && strings.Contains(value, "weir-"): // a lower tier, or a loop
		return handlerRequest
	case class == extendedRequest && (isRepeated || value == ""): // a proxy.FastRequest cannot express that
		return handlerRequest
	case class == plainRequest && isRepeated:
		return netHTTPRequest
	}
	return class
}

func (h *requestHeader) has(field knownHeader) bool { return h.seen&(1<<field) != 0 }

// get returns the value of a header below keptFields, or "".
func (h *requestHeader) get(field knownHeader) string { return h.values[field] }
