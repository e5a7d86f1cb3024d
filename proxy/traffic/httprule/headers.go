package httprule

import (
	"net/http"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// A HeaderClass says what a request header means to a cache.
type HeaderClass uint8

// The values of HeaderClass.
const (
	// CustomHeader is Authorization, or one that only the origin may understand. It may identify the viewer.
	CustomHeader HeaderClass = iota
	// BrowserHeader is an ordinary header whose effect on caching is understood.
	BrowserHeader
	// IrrelevantHeader is set by players, transports, load balancers and CDNs, and does not affect the response.
	IrrelevantHeader
	// StrippedHeader is not forwarded in a fill. It is not part of the cache key, and some origins take the path, host,
	// method or client address from it, which would allow cache poisoning. The cache sets preconditions, ranges and
	// the headers of tracing itself.
	StrippedHeader
)

// headerNames has the lower-case names of each class. A trailing hyphen makes a name a prefix. The first match counts.
var headerNames = []struct {
	class HeaderClass
	names string
}{
	{BrowserHeader, "accept accept-charset accept-language cookie origin save-data user-agent via"},
	{StrippedHeader, "range if-range if-match if-none-match if-modified-since if-unmodified-since cache-control pragma"},
	{StrippedHeader, "forwarded referer dnt sec-gpc priority upgrade-insecure-requests expect te base-url client-ip"},
	{StrippedHeader, "true-client-ip front-end-https x-host x-real-ip x-client-ip x-cluster-client-ip"},
	{StrippedHeader, "x-method-override x-scheme x-url-scheme x-request-id traceparent tracestate weir-viewer"},
	{StrippedHeader, "x-forwarded- x-original- x-rewrite- x-http- x-proxy- x-envoy- cmcd- sec-fetch- cf- fastly-"},
	{IrrelevantHeader, "accept-encoding connection keep-alive content-length content-type icy-metadata sec-"},
	{IrrelevantHeader, "x-playback-session-id x-requested-with cdn-loop"},
	{IrrelevantHeader, "transferfeatures.dlna.org getcontentfeatures.dlna.org transfermode.dlna.org"},
	// These change with each request or hop.
	{IrrelevantHeader, "x-varnish x-timer x-amzn-trace-id x-amz-cf-id x-cloud-trace-context x-azure-ref"},
	{IrrelevantHeader, "x-azure-requestchain x-azure-requestchainv2 x-appgw-trace-id x-arr-log-id akamai-grn"},
	{IrrelevantHeader, "akamai-origin-hop x-akamai-request-id cdn-requestid fly-request-id x-vercel-id"},
	{IrrelevantHeader, "x-correlation-id x-unique-id x-request-start sentry-trace baggage newrelic b3 x-b3- x-datadog-"},
}

type headerName struct {
	name  string
	class HeaderClass
}

// headersByInitial narrows a name down to a few entries of headerNames.
var headersByInitial = func() (all [32][]headerName) {
	for _, line := range headerNames {
		for name := range strings.FieldsSeq(line.names) {
			all[name[0]%32] = append(all[name[0]%32], headerName{name, line.class})
		}
	}
	return all
}()

// ClassOfHeader returns the class of a request header, whose name may be in any case.
func ClassOfHeader(name string) HeaderClass {
	if name == "" {
		return CustomHeader
	}
	for _, known := range headersByInitial[name[0]%32] {
		n := len(known.name)
		fits := len(name) == n || (len(name) > n && known.name[n-1] == '-')
		if fits && strings.EqualFold(name[:n], known.name) {
			return known.class
		}
	}
	return CustomHeader
}

// CustomHeaders is a checksum of the custom headers of a request, other than Authorization and those between edges. It
// is 0 if there are none, and does not depend on their order.
type CustomHeaders uint64

// Add includes a field if it is such a header.
func (c *CustomHeaders) Add(name, value string) {
	if ClassOfHeader(name) != CustomHeader {
		return
	}
	name = strings.ToLower(name)
	if name != "authorization" && !strings.HasPrefix(name, "weir-") {
		*c += CustomHeaders(xxhash.Sum64String(name + ":" + value))
	}
}

// CustomHeadersOf returns the checksum of a parsed header.
func CustomHeadersOf(h http.Header) (c CustomHeaders) {
	for name, values := range h {
		for _, value := range values {
			c.Add(name, value)
		}
	}
	return c
}
