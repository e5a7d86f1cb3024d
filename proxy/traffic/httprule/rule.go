package httprule

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
	"weir/proxy/format/cachecontrol"
)

// A Rule is one PATH#options entry. It is immutable once it is parsed.
type Rule struct {
	Path  string // canonical; a prefix, or a pattern with a *
	Index int    // of the flag's value that it comes from

	ttl      lifetime
	unkeyed  []string
	headers  fieldList
	hidden   namePatterns
	sites    siteList
	readOnly toggle
	flat     toggle
	public   toggle
	writes   toggle
	limit    Limit

	isEscaped bool // its path ends in /.* and is written so that it cannot be a regular expression

	credentials Credentials
	dropped     []string // names of request headers

	status    statusValue
	redirect  redirectValue
	httpsOnly toggle
	referers  hostList

	editsCaching     bool // headers or hidden affect what caches downstream do
	setsCacheControl bool
	initials         initialSet // of the names that headers and hidden match
}

// The options that add to those of a more general rule. The others replace them.
const (
	responseHeaderOption = "response-header"
	hideHeaderOption     = "hide-header"
	dropHeaderOption     = "drop-request-header"
)

func (r *Rule) options() pathrule.Options {
	return pathrule.Options{
		{Name: "ttl", Value: &r.ttl, Arg: "DURATION", Help: "how long the cache keeps files; 0 bypasses it"},
		{
			Name: "public", Kind: pathrule.Toggle, Value: &r.public,
			Help: "what the origin gives to the edge is for every viewer, so the origin is not asked about each",
		},
		{
			Name: "unkeyed", Kind: pathrule.List, Value: pathrule.Strings(&r.unkeyed), Check: checkParameter,
			Arg: "NAME", Help: "a query parameter that is sent to the origin but is not in the cache key, or *",
		},
		{
			Name: "credential", Kind: pathrule.List, Value: &r.credentials, Arg: "NAME",
			Help: "a query parameter, cookie:NAME or header:NAME that identifies the viewer; viewers that the origin " +
				"accepts share the media",
		},
		{
			Name: dropHeaderOption, Kind: pathrule.List, Value: pathrule.Strings(&r.dropped), Check: checkRequestHeader,
			Arg: "NAME", Help: "removed after admission control",
		},
		{Name: responseHeaderOption, Kind: pathrule.Headers, Value: &r.headers, Arg: "Name: value"},
		{Name: hideHeaderOption, Kind: pathrule.List, Value: &r.hidden, Arg: "NAME", Help: "may have a *"},
		{Name: "cors", Kind: pathrule.List, Value: &r.sites, Arg: "SITE", Help: "only these sites may read responses"},
		{Name: "read-only", Kind: pathrule.Toggle, Value: &r.readOnly, Help: "only GET, HEAD and OPTIONS"},
		{
			Name: "allow-writes", Kind: pathrule.Toggle, Value: &r.writes,
			Help: "-admission.publish-from does not apply to methods such as PUT and DELETE",
		},
		{Name: "rate", Value: (*rateValue)(&r.limit), Arg: "N/s|N/m|N/h|off", Help: "requests per client address"},
		{Name: "burst", Value: (*burstValue)(&r.limit), Arg: "N", Help: "requests at once; the N of rate by default"},
		{
			Name: "flat", Kind: pathrule.Toggle, Value: &r.flat,
			Help: "for access, NAME.m3u8 and NAME-12.ts directly in this folder belong to the stream NAME",
		},
		{Name: "https-only", Kind: pathrule.Toggle, Value: &r.httpsOnly, Help: "redirect to HTTPS"},
		{Name: "redirect", Value: &r.redirect, Arg: "PATH|URL", Help: "302, with the rest of the path and the query"},
		{
			Name: "status", Value: &r.status, Arg: "CODE|ready|off",
			Help: "respond with that status, or as to a health check; 400 and above deny all protocols",
		},
		{
			Name: "referer", Kind: pathrule.List, Value: &r.referers, Arg: "HOST",
			Help: "other sites get 403; may be *.HOST or none",
		},
	}
}

// String returns the rule as a value of the flag.
func (r *Rule) String() string {
	path := strings.ReplaceAll((&url.URL{Path: r.Path}).EscapedPath(), "%2A", "*")
	return path + "#" + strings.Join(r.options().Format(), ",")
}

// sets reports whether the rule has a value for an option that replaces inherited ones.
func (r *Rule) sets(option string) bool {
	isAdditive := option == responseHeaderOption || option == hideHeaderOption || option == dropHeaderOption
	return !isAdditive && len(r.options().Find(option).Value.Values()) > 0
}

// replaces reports whether the rule sets or hides the header with the given canonical name. A Vary is added to that of
// the response, which may depend on more than the rule knows.
func (r *Rule) replaces(name string) bool {
	for _, f := range r.headers {
		if f.name == name && name != "Vary" {
			return true
		}
	}
	return r.hidden.has(name)
}

// An initialSet is a superset of some first letters. It spares most lines of an encoded header any further comparison.
type initialSet uint32

func initialOf(letter byte) initialSet {
	if letter == '*' {
		return ^initialSet(0)
	}
	return 1 << (letter % 32)
}

// summarizeEdits sets the fields that are derived from headers and hidden.
func (r *Rule) summarizeEdits() {
	for _, name := range slices.Concat(r.headers.Values(), r.hidden.Values()) {
		r.initials |= initialOf(name[0])
	}
	r.setsCacheControl = r.replaces("Cache-Control") ||
		slices.ContainsFunc(r.headers, func(f field) bool { return cachecontrol.IsForSharedCaches(f.name) })
	r.editsCaching = r.setsCacheControl || slices.ContainsFunc(cachecontrol.Headers, r.replaces)
}

func checkParameter(name string) error {
	if name == "" || strings.ContainsAny(strings.TrimSuffix(name, "*"), "*=&?, ") {
		return errors.New("must be the name of one parameter, which may end in *; repeat the option for others")
	}
	return nil
}

// off is the value of several options that cancels an inherited one.
const off = "off"

// An optionText is the value of an option as it was given, or empty.
type optionText string

func (t optionText) values() []string {
	if t == "" {
		return nil
	}
	return []string{string(t)}
}

// followOrigin is the value of ttl that cancels an inherited one.
const followOrigin = "origin"

// A lifetime is the value of ttl.
type lifetime struct {
	text     optionText
	duration time.Duration
}

func (l *lifetime) Set(value string) (err error) {
	l.text = optionText(value)
	if value == followOrigin {
		return nil
	}
	if l.duration, err = source.ParseTimeshift(value); err != nil {
		return errors.New("must be 0, origin, or a duration of at least 1s, such as 10m or 30d")
	}
	return nil
}

func (l *lifetime) Values() []string { return l.text.values() }

// A toggle is a boolean that may be unset.
type toggle struct{ isSet, isOn bool }

func (t *toggle) Set(value string) error {
	isOn, err := strconv.ParseBool(value)
	if err != nil && value != "" {
		return errors.New("must be true or false")
	}
	*t = toggle{true, isOn || value == ""}
	return nil
}

func (t *toggle) Values() []string {
	switch {
	case t.isOn:
		return []string{""}
	case t.isSet:
		return []string{"false"}
	}
	return nil
}

// framingHeaders delimit or decode a message, or control its connection. A client cannot read a response with wrong
// ones.
var framingHeaders = []string{
	"Connection", "Content-Encoding", "Content-Length", "Content-Range", "Icy-Metaint", "Keep-Alive",
	"Proxy-Connection", "Sec-Websocket-Accept", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
}

// parseName returns the canonical form of a header name, which may have a *.
func parseName(name string) (string, error) {
	if !httpguts.ValidHeaderFieldName(name) || strings.Count(name, "*") > 1 {
		return "", errors.New("invalid header name")
	}
	name = http.CanonicalHeaderKey(name)
	if i := slices.IndexFunc(framingHeaders, namePatterns{pathrule.Glob(name)}.has); i >= 0 {
		return "", errors.New(framingHeaders[i] + " frames the response, and cannot be changed")
	}
	return name, nil
}

// A field is a header line with a canonical name.
type field struct{ name, value string }

// A fieldList is the value of response-header.
type fieldList []field

func (l *fieldList) Set(line string) error {
	name, value, _ := strings.Cut(line, ":")
	value = strings.Trim(value, " \t")
	switch {
	case value == "" || strings.Contains(name, "*"):
		return errors.New(`must be "Name: value"; hide-header removes a header`)
	case !httpguts.ValidHeaderFieldValue(value):
		return errors.New("the value has a control character")
	}
	name, err := parseName(strings.TrimSpace(name))
	*l = append(*l, field{name, value})
	return err
}

func (l *fieldList) Values() (lines []string) {
	for _, f := range *l {
		lines = append(lines, f.name+": "+f.value)
	}
	return lines
}

// namePatterns is the value of hide-header.
type namePatterns []pathrule.Pattern

func (l *namePatterns) Set(name string) error {
	name, err := parseName(name)
	*l = append(*l, pathrule.Glob(name))
	return err
}

func (l *namePatterns) Values() (names []string) {
	for _, p := range *l {
		names = append(names, p.String())
	}
	return names
}

func (l namePatterns) has(name string) bool {
	for _, p := range l {
		if _, ok := p.Match(name); ok {
			return true
		}
	}
	return false
}

// anySite is the value of cors that allows all sites.
const anySite = "*"

// A siteList is the value of cors. It has each site as browsers send it in Origin (RFC 6454 §6.2).
type siteList []string

func (l *siteList) Set(value string) error {
	site := strings.ToLower(strings.TrimSuffix(value, "/"))
	if site == anySite {
		*l = append(*l, site)
		return nil
	}
	u, err := url.Parse(site)
	if err != nil || u.Host == "" || site != u.Scheme+"://"+u.Host || strings.ContainsAny(site, "*,") {
		return errors.New("must be * or one site without a path or a wildcard, such as https://example.com")
	}
	if u.Scheme == "http" && u.Port() == "80" || u.Scheme == "https" && u.Port() == "443" {
		site = strings.TrimSuffix(site, ":"+u.Port())
	}
	*l = append(*l, site)
	return nil
}

func (l *siteList) Values() []string { return *l }
