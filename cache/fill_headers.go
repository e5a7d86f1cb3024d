package cache

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"weir/cache/media"
	"weir/cache/rules"
)

// A fill tells the origin as little of its viewer as it can: what is left out makes no
// difference to the answer, and all share it. Some origins refuse to answer then. They are asked
// again with more of what the viewer has sent, one step after the other, and what comes is for
// those who send the same.

// The steps: the site that a player is on, the page there, the player, and last what lets one viewer in.
const (
	originStep = 1 + iota
	refererStep
	userAgentStep
	credentialStep
)

// stepOf is at which step a field that was left out is told. It is 0 for fields that never are.
func stepOf(name string) int {
	switch {
	case name == "Referer", name == "Origin":
		return originStep
	case name == "User-Agent":
		return userAgentStep
	case name == "Cookie", isCredentialHeader(name):
		return credentialStep
	}
	return 0
}

// hidesPage reports whether the origin is told of the site that the viewer is on, and not of the page.
func (a *fillRequest) hasTruncatedReferer() bool {
	forwarded, page := a.header["Referer"], a.viewer.withheld["Referer"]
	return len(forwarded) > 0 && len(page) > 0 && forwarded[0] != page[0]
}

// maxFields bounds what keeps answers apart.
const maxExtraHeaders = 16

// idle are fields of players, connections and load balancers that no origin decides by.
var irrelevantHeaders = []string{"Accept-Encoding", "Connection", "Keep-Alive", "Content-Length", "Content-Type", "Icy-Metadata", "X-Playback-Session-Id",
	"X-Request-Id", "Traceparent", "Tracestate", "X-Amzn-Trace-Id", "X-Amz-Cf-Id", "X-Cloud-Trace-Context", "Cdn-Loop", "X-Requested-With",
	"Transferfeatures.dlna.org", "Getcontentfeatures.dlna.org", "Transfermode.dlna.org"}

// usual are fields that viewers of pages send, and of which it is known what they mean.
var knownHeaders = []string{"Accept", "Accept-Charset", "Accept-Language", "Cookie", "Origin", "Save-Data", "User-Agent", "Via"}

// sortFields leaves in the header of a request what the origin is told, and says of each other field of the
// viewer whether it may be told later, or never is.
func (c *Cache) classifyHeaders(a *fillRequest) {
	for name, values := range a.header {
		forwarded := c.forwardsHeader(name, a.class)
		if !forwarded {
			delete(a.header, name)
		}
		switch {
		case a.fromPeer: // the edge that asks has done this itself
		case forwarded:
			switch {
			case name == "Authorization": // see disclosure.identity
			case isCredentialHeader(name):
				a.viewer.credentials = append(a.viewer.credentials, name)
			case !slices.Contains(knownHeaders, name) && !slices.Contains(irrelevantHeaders, name) && !strings.HasPrefix(name, "Sec-"):
				a.viewer.hasUnknown = true
			}
		case stepOf(name) > 0:
			if a.viewer.withheld == nil {
				a.viewer.withheld = http.Header{}
			}
			a.viewer.withheld[name] = values
		case !isStrippedHeader(name) && !slices.Contains(irrelevantHeaders, name) && !strings.HasPrefix(name, "Sec-"):
			a.viewer.hasHidden = true
		}
	}
	slices.Sort(a.viewer.credentials)
}

// tell adds fields to a request: those that its viewer has sent. Viewers who have not
// sent them are told apart, too.
func (a *fillRequest) addHeaders(names []string) {
	for _, name := range names {
		if v, ok := a.viewer.withheld[name]; ok {
			a.header[name] = v
			if name == "Referer" {
				a.header[name] = []string{rules.SiteOf(v[0])}
			}
		}
	}
	a.viewer.extra = union(a.viewer.extra, names)
	a.viewer.coalesceKey = a.viewer.identity
	if vary := union(a.viewer.credentials, a.viewer.extra); len(vary) > 0 {
		a.viewer.coalesceKey += "\x00" + rules.VariantOf(vary, a.header)
	}
}

// union returns the names of two lists, sorted, each once.
func union(a, b []string) []string {
	if len(b) == 0 {
		return a
	}
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// more is the request with the fields of the next step, or of all that are left at once; nil if its
// viewer has no more to say.
func (a *fillRequest) nextStep(allSteps bool) *fillRequest {
	for step := 1; step <= credentialStep; step++ {
		var names []string
		for name := range a.viewer.withheld {
			if a.header[name] == nil && (stepOf(name) == step || allSteps) && len(a.viewer.extra)+len(names) < maxExtraHeaders {
				names = append(names, name)
			}
		}
		all := step == refererStep || allSteps
		if len(names) > 0 || all && a.hasTruncatedReferer() {
			b := *a
			b.header = a.header.Clone()
			b.addHeaders(names)
			if all && b.hasTruncatedReferer() {
				b.header["Referer"] = a.viewer.withheld["Referer"]
			}
			return &b
		}
	}
	return nil
}

// variants are the fields that an answer varies by: those that the origin names, and those that
// it was told of one viewer. Credentials that viewers show anyway are among these, unless the answer says that
// it is for everybody.
func (a *fillRequest) varyHeaders(named []string, response http.Header) []string {
	if len(a.viewer.credentials) > 0 && !rules.IsPublic(response) {
		named = union(named, a.viewer.credentials)
	}
	return union(named, a.viewer.extra)
}

// speaksForAll reports whether the origin, when it says that an object is as it was, says so to all
// who may use it. Where it is told more of the viewer than the object depends on, it says so to
// that viewer only: what was open to all when it was stored may be closed by now.
func (a *fillRequest) canValidate(m *meta) bool {
	received := a.viewer.extra
	if !m.Verdict.Shared {
		received = union(received, a.viewer.credentials)
	}
	return !slices.ContainsFunc(received, func(name string) bool { return !slices.Contains(m.Vary, name) })
}

// isAnsweredBy reports whether an object answers the viewer of a request, who has sent these fields.
func (a *fillRequest) isSatisfiedBy(o *object, viewerHeader http.Header) bool {
	if m := o.meta.Load(); a.viewer.hasUnknown && m.Class == media.Other && m.Verdict.Brief {
		return false // nobody has said that it is for others
	}
	if o.matches(viewerHeader) {
		return true
	}
	sent := viewerHeader.Clone()
	maps.Copy(sent, a.header)
	return o.matches(sent)
}

// cookies reports whether cookies go upstream that do not keep the answer apart.
func (a *fillRequest) hasUnkeyedCookies() bool {
	return a.header["Cookie"] != nil && !slices.Contains(a.viewer.extra, "Cookie")
}
