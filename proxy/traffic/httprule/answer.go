package httprule

import (
	"cmp"
	"errors"
	"net/http"
	"path"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// A Request has what decides whether a rule answers an HTTP request.
type Request struct {
	Path     string // canonical, with any trailing slash
	Escaped  string // the path as received
	Query    string
	Host     string // that the viewer has asked for
	Referer  string // that header, or else Origin
	IsSecure bool   // it satisfies https-only

	Resolver proxy.Resolver // may be nil
}

// An Action is what the edge does with a request.
type Action int

// The actions.
const (
	Serve       Action = iota // no rule answers
	Refuse                    // with Answer.Status
	Respond                   // with Answer.Status and any Answer.Location
	UseHTTPS                  // redirect to HTTPS
	CheckHealth               // respond as to a health check
)

// An Answer is the effect of the options status, redirect, https-only and referer on a request.
type Answer struct {
	Action   Action
	Rule     *Rule // that answers; nil for Serve, and for a path with too many readings
	Status   int
	Location string // a URL, or a path at the edge

	DependsOnReferer bool
}

var errDenied = errors.New("a rule denies the request")

// Err returns the refusal if the action is Refuse, and otherwise nil.
func (a Answer) Err() error {
	if a.Action != Refuse {
		return nil
	}
	r := &proxy.Refusal{Reason: proxy.Forbidden, Status: a.Status, Err: errDenied}
	if a.Status == http.StatusNotFound || a.Status == http.StatusGone {
		r.Reason = proxy.NotFound
	}
	if a.DependsOnReferer {
		r.Detail = "only certain sites may refer to this path"
	}
	return r
}

// CanAnswer reports whether any rule has an option that answers.
func (s *Set) CanAnswer() bool { return s != nil && s.answering.Len() > 0 }

// CanDeny reports whether any rule has a denying status.
func (s *Set) CanDeny() bool { return s != nil && slices.ContainsFunc(s.all, (*Rule).denies) }

var tooAmbiguous = Answer{Action: Refuse, Status: http.StatusBadRequest}

// Answer decides about an HTTP request. A health check comes first, and then a denying status, https-only, referer, and
// a redirect or another status. For a plain path in lower case that is served, it does not allocate.
func (s *Set) Answer(q *Request) Answer {
	if !s.CanAnswer() {
		return Answer{}
	}
	clean := path.Clean(q.Path)
	chain := appendMatches(make(Chain, 0, 8), s.answering, clean)
	responder := chain.responder(clean)
	if responder.status.isReady {
		return Answer{Action: CheckHealth, Rule: responder}
	}
	readings := readingsOf(make([]string, 0, 1), clean, q.Escaped)
	if readings == nil {
		return tooAmbiguous
	}
	v := verdict{referer: q.Referer, host: q.Host}
	if responder != &emptyRule {
		v.overridden = slices.Clone(chain) // so that other requests keep theirs on the stack
	}
	for _, p := range readings {
		v.judge(s, p, "")
		v.judgeAliases(s, p, p, false)
		v.judgeStream(s, p, q.streamOf(p))
		v.judgeStream(s, p, s.streamOfSegment(p))
		if strings.HasSuffix(q.Path, "/") && responder == &emptyRule {
			v.judgeAliases(s, p, p, true) // a player page
			v.judge(s, path.Join(p, "index.html"), p)
		}
	}
	switch {
	case v.denying != nil:
		return v.denying.denial()
	case v.needingHTTPS != nil && !q.IsSecure:
		return Answer{Action: UseHTTPS, Rule: v.needingHTTPS, Status: http.StatusPermanentRedirect}
	case v.refusingSite != nil:
		return Answer{Action: Refuse, Rule: v.refusingSite, Status: http.StatusForbidden, DependsOnReferer: true}
	case responder.redirect.to != nil:
		return Answer{Action: Respond, Rule: responder, Status: http.StatusFound, Location: responder.location(q)}
	case responder != &emptyRule:
		return Answer{Action: Respond, Rule: responder, Status: responder.status.code}
	}
	return Answer{DependsOnReferer: v.checksSite}
}

// Denial is Answer for the other protocols, to which only a denying status applies. path is canonical.
func (s *Set) Denial(path string) Answer {
	if !s.CanAnswer() {
		return Answer{}
	}
	readings := readingsOf(make([]string, 0, 1), path, "")
	if readings == nil {
		return tooAmbiguous
	}
	var v verdict
	for _, p := range readings {
		v.judge(s, p, "")
		v.judgeStream(s, p, p)
	}
	if v.denying == nil {
		return Answer{}
	}
	return v.denying.denial()
}

func (r *Rule) denial() Answer { return Answer{Action: Refuse, Rule: r, Status: r.status.code} }

// streamOf returns the stream of which a path may be an output, or "".
func (q *Request) streamOf(path string) string {
	if q.Resolver == nil {
		return StreamOf(path)
	}
	stream := q.Resolver.Resolve(http.MethodGet, path).Stream
	if lower := strings.ToLower(path); stream == "" && lower != path {
		return q.streamOf(lower)
	}
	return stream
}

// responder returns the last rule that responds in place of an origin, unless a later one cancels it or denies the
// request. Otherwise it returns emptyRule.
func (c Chain) responder(path string) *Rule {
	status := c.last(func(r *Rule) bool {
		isAtPath := r.Path == path || strings.Contains(r.Path, "*")
		return r.status.text != "" && (!r.status.isReady || isAtPath)
	})
	redirect := c.last(func(r *Rule) bool { return r.redirect.text != "" })
	isLater := slices.Index(c, redirect) > slices.Index(c, status)
	switch {
	case redirect.redirects(path) && (isLater || status.status.text == off):
		return redirect
	case status.denies(), status.status.text == off:
		return &emptyRule
	}
	return status
}

// A verdict collects the first rules that object to any reading of a request.
type verdict struct {
	referer, host string // of the request
	overridden    Chain  // rules whose denial yields to a later redirect or status

	denying, needingHTTPS, refusingSite *Rule
	checksSite                          bool
}

// judge applies the rules for a path, as it is written and folded. judged is the reading that may stand for
// it, or "" if the path is a reading itself.
func (v *verdict) judge(s *Set, path, judged string) {
	if path == judged {
		return
	}
	v.apply(s.answering, path, judged)
	v.apply(s.folded, fold(path), fold(judged))
}

// judgeAliases applies the rules for the aliases of a reading, or of its stream.
func (v *verdict) judgeAliases(s *Set, path, reading string, isStream bool) {
	if isStream {
		v.judgeLadders(s, path, reading)
	}
	if s.Aliases == nil {
		return
	}
	for _, alias := range (*s.Aliases)(path, isStream) {
		v.judge(s, alias, reading)
	}
}

// judgeLadders applies the rules for the ladders of a member, except for the options that its own rule sets.
func (v *verdict) judgeLadders(s *Set, member, reading string) {
	if s.Ladders == nil {
		return
	}
	group := s.Ladders.ResolveLadder(member)
	if group == nil || group.Ladders[0] == member {
		return
	}
	before := *v
	for _, ladder := range group.Ladders {
		v.judge(s, ladder, reading)
	}
	own, _ := s.answering.Get(pathrule.Prefix(member))
	for _, r := range own {
		if r.status.text == off {
			v.denying = before.denying
		}
		if r.httpsOnly.isSet {
			v.needingHTTPS = before.needingHTTPS
		}
		if r.referers != nil {
			v.refusingSite, v.checksSite = before.refusingSite, before.checksSite
		}
	}
}

// judgeStream applies the rules for the stream that a reading may stand for, if any. SRS ignores white space and any
// extension in the name of a stream.
func (v *verdict) judgeStream(s *Set, reading, stream string) {
	if stream == "" {
		return
	}
	if strings.ContainsAny(stream, " \t\r\n") {
		v.judgeStream(s, reading, path.Clean(spaceRemover.Replace(stream)))
	}
	v.judge(s, stream, reading)
	v.judgeAliases(s, stream, reading, true)
	for range maxExtensions {
		ext := path.Ext(stream)
		if ext == "" {
			return
		}
		stream = path.Clean(strings.TrimSuffix(stream, ext))
		v.judge(s, stream, reading)
		v.judgeLadders(s, stream, reading)
	}
}

// apply applies the last rule for each option. It leaves out patterns that also match judged, a path that has its own
// verdict: with / denied and /*.ts allowed, /a.ts is served although the stream /a is denied.
func (v *verdict) apply(t ruleTable, path, judged string) {
	var status, https, sites []*Rule // patterns that differ only in case have their rules together
	for pattern, same := range t.Matches(path) {
		deciding := same
		if _, ok := pattern.Match(judged); ok && judged != "" {
			deciding = nil
		}
		for _, r := range same {
			if r.denies() || r.status.text == off {
				status = deciding
			}
			if r.httpsOnly.isSet {
				https = deciding
			}
			if r.referers != nil {
				sites = deciding
			}
		}
	}
	denies := func(r *Rule) bool { return r.denies() && !slices.Contains(v.overridden, r) }
	refusesSite := func(r *Rule) bool { return !r.referers.allows(v.referer, v.host) }
	v.denying = cmp.Or(v.denying, first(status, denies))
	v.needingHTTPS = cmp.Or(v.needingHTTPS, first(https, func(r *Rule) bool { return r.httpsOnly.isOn }))
	v.refusingSite = cmp.Or(v.refusingSite, first(sites, refusesSite))
	v.checksSite = v.checksSite || slices.ContainsFunc(sites, (*Rule).checksSite)
}

func first(rules []*Rule, matches func(*Rule) bool) *Rule {
	if i := slices.IndexFunc(rules, matches); i >= 0 {
		return rules[i]
	}
	return nil
}

// folder returns the part of a path that a redirect replaces.
func (r *Rule) folder() string {
	if strings.Contains(r.Path, "*") {
		return path.Dir(r.Path)
	}
	return r.Path
}

// redirects reports whether the rule redirects a path that it matches. A target below the rule's own path is exempt.
func (r *Rule) redirects(requested string) bool {
	target := r.redirect.localPath()
	isTarget := target != "" && pathrule.IsUnder(target, r.folder()) && pathrule.IsUnder(requested, target)
	return r.redirect.to != nil && !isTarget
}

// location returns the target of the redirect, with the rest of the path and the query. The canonical path has no
// empty segment or backslash, so it cannot name a host.
func (r *Rule) location(q *Request) string {
	to := *r.redirect.to
	if q.Path != r.folder() {
		rest := strings.TrimPrefix(q.Path[len(r.folder()):], "/")
		to.Path = strings.TrimSuffix(to.Path, "/") + "/" + rest
	}
	if to.RawQuery != "" && q.Query != "" {
		to.RawQuery += "&"
	}
	to.RawQuery += q.Query
	return to.String()
}
