package httprule

import (
	"strings"

	"weir/proxy"
)

// A ParameterClass is a set of meanings that a query parameter may have. An origin may check a parameter without one,
// or select the content by it.
type ParameterClass uint16

// The classes. The auth hook's approval for one value of Directive, PlayerState or Campaign holds for all.
const (
	Selector    ParameterClass = 1 << iota // selects the content, and is no credential
	Directive                              // of LL-HLS (RFC 8216bis §6.2.5)
	Token                                  // authorizes a viewer
	Session                                // is issued by one origin
	PlayerState                            // changes with each request (CTA-5004)
	Campaign                               // is added to links by advertisers
	Analytics                              // is also the name of a cookie
	CacheBuster                            // that of jQuery
	Ignored                                // is in the default of -cache.ignore-query

	Tracking = PlayerState | Campaign | Analytics | CacheBuster // no origin checks these
)

var parameters = []struct {
	class ParameterClass
	names string
}{
	{Directive, "_HLS_*"},
	{Selector, "v ver version rev m start end lang quality format width height"},
	{Selector, "weir_move"}, // renumber.TagParameter
	{Token | Ignored, "token access_token auth_token jwt sig signature exp expires"},
	{Token | Ignored, "hdnea hdnts hdntl __gda__ policy key-pair-id"}, // Akamai and CloudFront
	{Token | Ignored, "wowzatoken* wmsauthsign"},                      // Wowza and Nimble Streamer
	{Token, "hmac"},
	{Session | Ignored, "session sessionid session_id sid wowzasessionid nimblesessionid"},
	{Session, "session* hlssession hls_ctx"}, // MediaMTX and SRS
	{PlayerState | Ignored, "CMCD"},
	{Campaign | Ignored, "utm_* fbclid gclid dclid gbraid wbraid msclkid _ga _gl"},
	{Campaign, "gclsrc"},
	{Analytics, "_ga_* _gid"},
	{CacheBuster | Ignored, "_"},
}

// Names returns the parameters that have one of the meanings, as players spell them. A trailing * matches any suffix.
func (c ParameterClass) Names() (all []string) {
	for _, p := range parameters {
		if p.class&c != 0 {
			all = append(all, strings.Fields(p.names)...)
		}
	}
	return all
}

// Filter returns a new filter for the Names.
func (c ParameterClass) Filter() proxy.QueryFilter {
	return proxy.ParseQueryFilter(strings.Join(c.Names(), ","), "")
}
