package api

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"weir/cache"
	"weir/cache/keys"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/format/pathtoken"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/httprule"
)

// An Explanation says what this edge would do with a request.
type Explanation struct {
	Protocol    string               `json:"protocol"`
	Path        string               `json:"path"`
	Mode        string               `json:"mode,omitempty"` // empty if the request is refused
	Reason      string               `json:"reason"`
	Status      int                  `json:"status,omitempty"` // with which a rule answers
	Stream      string               `json:"stream,omitempty"`
	Rules       []Rule               `json:"rules,omitempty"`       // from general to specific
	Credentials []string             `json:"credentials,omitempty"` // any one of these kinds is needed
	Origins     []origin.Destination `json:"origins,omitempty"`
	CacheKey    string               `json:"cache_key,omitempty"`
	Unkeyed     []string             `json:"unkeyed,omitempty"` // parameters that only the origin gets
	Ignored     []string             `json:"ignored,omitempty"` // parameters that the cache removes

	OriginChecks []string `json:"origin_checks,omitempty"` // the values of the rule option credential
	Unchecked    []string `json:"unchecked,omitempty"`     // in place of OriginChecks, if no origin gets them
	Learned      []string `json:"learned,omitempty"`       // from the origin's responses
}

// An explainer works out an Explanation.
type explainer struct {
	*Server
	Explanation
	req    *http.Request // as a mode would get it
	viewer *proxy.Viewer
	rules  httprule.Chain
	asked  httprule.Request
}

func (s *Server) explain(r *http.Request) (Explanation, error) {
	e := &explainer{Server: s}
	if err := e.parse(r.URL.Query().Get("url"), cmp.Or(r.URL.Query().Get("method"), http.MethodGet)); err != nil {
		return Explanation{}, err
	}
	e.Credentials = s.cfg.Gate.Explain(e.viewer)
	e.req.URL.RawQuery = e.viewer.Query
	e.asked.Referer = r.URL.Query().Get("referer")
	switch denial := s.cfg.Rules().Denial(e.Path); {
	case e.Protocol == "http":
		e.explainHTTP()
	case denial.Action == httprule.Refuse:
		e.explainAnswer(denial)
	case e.Protocol == "rtmp":
		e.explainRTMP()
	default:
		e.explainRTSP()
	}
	e.explainCustomMode()
	path := cmp.Or(e.Stream, e.Path)
	if declared := s.cfg.Rules().AppendMatches(nil, path).Credentials(); declared != nil && len(e.Origins) > 0 {
		for _, name := range declared.Values() {
			if e.reachesOrigin(name) {
				e.OriginChecks = append(e.OriginChecks, name)
			} else {
				e.Unchecked = append(e.Unchecked, name)
			}
		}
		e.Unkeyed = slices.DeleteFunc(e.Unkeyed, declared.Parameters.Has)
	}
	return e.Explanation, nil
}

// explainCustomMode names a custom mode that gets the request before the built-in ones. Only that mode knows whether it
// serves the request.
func (e *explainer) explainCustomMode() {
	isAnsweredByRule := e.Status != 0 || (e.Protocol == "http" && !e.rules.Allows(e.req.Method))
	if isAnsweredByRule || e.Protocol == "rtmp" {
		return
	}
	custom := slices.DeleteFunc(slices.Clone(e.cfg.CustomModes), func(name string) bool {
		return e.Protocol == "http" && !e.cfg.Chain.Sees(name, e.viewer, e.Path)
	})
	if first := e.firstMode(append(custom, e.Mode)...); first != e.Mode {
		e.Reason = fmt.Sprintf("the custom mode %s gets the request first; if it passes it on, %s", first, e.Reason)
		e.Mode = cmp.Or(e.Mode, first)
	}
}

// reachesOrigin reports whether an origin is asked about a declared credential. Sources and folders check no viewers,
// and admission control removes the parameters of its own tokens.
func (e *explainer) reachesOrigin(credential string) bool {
	v := *e.viewer
	v.Query = credential + "=x"
	e.cfg.Gate.Explain(&v)
	isSourceOrFolder := func(d origin.Destination) bool { return d.Pool == "" || strings.HasPrefix(d.URL, "file:") }
	return v.Query != "" && !slices.ContainsFunc(e.Origins, isSourceOrFolder)
}

// parse describes the request as the front would. Its errors do not quote the URL, which may hold a secret.
func (e *explainer) parse(text, method string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" && !strings.HasPrefix(text, "/") {
		return badRequest("url must be a path such as /vod/a.ts, or an HTTP, RTSP or RTMP URL")
	}
	if !httpguts.ValidHeaderFieldName(method) { // both are tokens
		return badRequest("method must be an HTTP method such as GET")
	}
	method = strings.ToUpper(method)
	switch u.Scheme {
	case "", "http", "https":
		e.Protocol = "http"
		if token, rest := pathtoken.Cut(u.EscapedPath()); token != "" && e.cfg.Gate.TakesPathTokens() {
			u.RawPath = rest
			u.Path, _ = url.PathUnescape(rest) // it is part of a valid path
		}
		e.Path, err = proxy.CleanHTTPPath(u.EscapedPath())
	case "rtsp", "rtsps", "rtmp", "rtmps":
		e.Protocol, method = proxy.Schemes[u.Scheme].Protocol, http.MethodGet
		e.Path, err = proxy.CleanPath(u.EscapedPath())
	default:
		return badRequest("only HTTP, RTSP and RTMP URLs can be explained")
	}
	if err != nil {
		return badRequest("the edge refuses this path: it is too long, or has .., a backslash or a control character")
	}
	e.req = &http.Request{
		Method: method, Host: u.Host,
		URL: &url.URL{Path: e.Path, RawPath: proxy.RawPath(u, e.Path), ForceQuery: u.ForceQuery},
	}
	if u.Scheme == "https" {
		e.req.Host = keys.NormalizeHost(u.Host, true)
	}
	e.asked = httprule.Request{Path: e.Path, Escaped: proxy.OriginalPath(u), Host: u.Host, IsSecure: u.Scheme != "http"}
	e.asked.Resolver = e.cfg.Chain.Resolver()
	e.viewer = &proxy.Viewer{
		Protocol: e.Protocol, Method: method, Target: u.RequestURI(), Query: u.RawQuery,
		Path: cmp.Or(strings.TrimSuffix(e.Path, "/"), "/"),
	}
	return nil
}

// firstMode returns the first mode in -mode that is one of names, or "".
func (e *explainer) firstMode(names ...string) string {
	if i := slices.IndexFunc(e.cfg.Modes, func(m string) bool { return slices.Contains(names, m) }); i >= 0 {
		return e.cfg.Modes[i]
	}
	return ""
}

func (e *explainer) explainRTSP() {
	e.Mode, e.Stream = e.firstMode("splitter", "passthrough"), e.Path
	switch {
	case e.Mode == "":
		e.Reason = "RTSP needs splitter or passthrough in -mode"
		return
	case e.Mode == "passthrough":
		e.Reason = "each viewer's session is relayed to an origin"
	case e.cfg.VOD.HasRTSPPath(e.Path):
		e.Reason = "the path matches -vod"
		return
	default:
		e.Reason = "viewers share a live stream; a recording at an origin goes to the next mode"
	}
	e.Origins = e.cfg.Balancer.Destinations(false, e.req.URL)
}

func (e *explainer) explainRTMP() {
	e.Mode, e.Stream = e.firstMode("splitter"), e.Path
	if e.Mode == "" {
		e.Reason = "RTMP needs splitter in -mode"
		return
	}
	e.Reason, e.Origins = "viewers share a live stream", e.cfg.Balancer.Destinations(false, e.req.URL)
}

func (e *explainer) explainHTTP() {
	config := e.cfg.Rules()
	e.rules = config.AppendMatches(nil, e.Path)
	for i := range e.rules {
		e.Rules = append(e.Rules, config.describe(e.rules[i:]))
	}
	if answer := config.Answer(&e.asked); answer.Action != httprule.Serve {
		e.explainAnswer(answer)
		return
	}
	if !e.rules.Allows(e.req.Method) {
		e.Reason, e.Credentials = "a rule makes the path read-only, so the response is 405", nil
		return
	}
	route, next := e.viewer.Route, e.firstMode("cache", "passthrough")
	if next != "" {
		e.Origins = e.cfg.Balancer.Destinations(true, e.req.URL)
	}
	if route.Kind == 0 || route.Kind == proxy.RouteFile || route.Kind == proxy.RouteVOD {
		e.explainFile(next)
		return
	}
	isKnown, mayBeFile := e.cfg.Splitter.Precedence(route)
	isFileFirst := mayBeFile && len(e.Origins) > 0
	if isFileFirst && !isKnown {
		e.explainFile(next)
		if e.cfg.Balancer.OverlapOf(e.req, route.Stream) != search.OnlyFile {
			e.Reason += "; if there is no such file, the splitter tries the stream " + route.Stream
		}
		return
	}
	e.explainOutput(route)
	if isFileFirst {
		e.Reason += ", unless an HTTP origin has a file at this URL"
	}
}

// explainAnswer explains a request that a rule answers. A redirect lacks the query, which may hold a secret.
func (e *explainer) explainAnswer(a httprule.Answer) {
	config, effect := e.cfg.Rules(), "a rule answers"
	e.Status, e.Credentials = a.Status, nil
	if a.Rule != nil && !slices.Contains(e.rules, a.Rule) { // it matches the stream, or another reading of the path
		e.Rules = append(e.Rules, config.describe(httprule.Chain{a.Rule}))
	}
	if e.Protocol == "rtsp" {
		e.Status, _ = proxy.Refused(a.Err()).RTSP()
	}
	switch {
	case a.Action == httprule.CheckHealth:
		e.Reason = "a rule makes the path a health check, so the response is 200 if the edge is ready, and else 503"
		return
	case a.Rule == nil:
		effect = "origins could read the path in too many ways"
	case a.Action == httprule.UseHTTPS:
		effect = "a rule redirects to HTTPS"
	case a.Location != "":
		effect = "a rule redirects to " + config.Conceal(a.Location)
	case a.DependsOnReferer:
		effect = "a rule needs the Referer of a listed site"
	case a.Action == httprule.Refuse:
		effect = "a rule denies " + config.Conceal(a.Rule.Path)
	}
	e.Reason = fmt.Sprintf("%s, so the response is %d", effect, e.Status)
}

// explainOutput explains a URL that the splitter serves.
func (e *explainer) explainOutput(route proxy.Route) {
	e.Mode, e.Stream, e.Origins = "splitter", route.Stream, nil
	switch {
	case route.Stream == "":
		e.Reason = "the URL is a list of streams or files"
	case route.Kind == proxy.RoutePublish:
		e.Reason = "the URL is for publishers, who need the permission to publish"
	default:
		e.Reason = "the URL is an output of a live stream"
		e.Origins = e.cfg.Balancer.Destinations(false, &url.URL{Path: route.Stream})
	}
}

// explainFile explains a URL that the given mode fetches from its upstream.
func (e *explainer) explainFile(mode string) {
	e.Mode = mode
	switch {
	case mode == "":
		e.Reason = "the URL names no stream, and files need cache or passthrough in -mode"
		return
	case e.cfg.VOD.HasHTTPPath(e.Path) || e.cfg.VOD.IsLocal(e.Path):
		e.Reason, e.Stream, e.Origins = "the path matches -vod", e.viewer.Route.Stream, nil
	case e.cfg.Balancer.IsLocal(e.Path):
		e.Reason = "the URL is a file in a local folder, which is not cached"
		return
	case len(e.Origins) == 0:
		e.Reason = "no HTTP origin serves this path"
	default:
		e.Reason = "the URL is a file at an HTTP origin"
	}
	switch ttl, hasTTL := e.rules.TTL(); {
	case mode != "cache":
	case e.req.Method != http.MethodGet && e.req.Method != http.MethodHead:
		e.Reason += "; only GET and HEAD are cached"
	case hasTTL && ttl == 0:
		e.Reason += "; ttl=0 bypasses the cache"
	default:
		e.explainCache(e.cfg.Cache)
	}
}

func (e *explainer) explainCache(c *cache.Cache) {
	learned, isCached := c.Explain(e.req)
	if !isCached {
		e.Reason += "; with the option credential, manifests and keys are fetched for each viewer"
		return
	}
	e.Learned = learned
	e.explainKey(c.KeyOf(e.req), c.QuerySentFor(e.req))
}

func (e *explainer) explainKey(k keys.Key, sentQuery string) {
	name, query, hasQuery := strings.Cut(keys.Display(k.ID), "?")
	keyed, sent := strings.Split(query, "&"), strings.Split(sentQuery, "&")
	for parameter := range strings.SplitSeq(e.req.URL.RawQuery, "&") {
		switch name, _, _ := strings.Cut(mask(parameter), "="); {
		case parameter == "" || slices.Contains(keyed, parameter):
		case slices.Contains(sent, parameter):
			e.Unkeyed = append(e.Unkeyed, name)
		default:
			e.Ignored = append(e.Ignored, name)
		}
	}
	for i, parameter := range keyed {
		keyed[i] = mask(parameter)
	}
	e.CacheKey = name
	if hasQuery {
		e.CacheKey += "?" + strings.Join(keyed, "&")
	}
}

// mask hides the value of a parameter that may be a credential. Without a value, its name may be one.
func mask(parameter string) string {
	name, value, _ := strings.Cut(parameter, "=")
	switch {
	case parameter == "" || httprule.SelectingParameters.Has(name):
		return parameter
	case strings.Trim(value, "=") == "":
		return "***"
	}
	return name + "=***"
}
