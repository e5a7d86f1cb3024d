package push

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/monitor/stream"
)

// A Rule is a push as the operator has defined it. With a wildcard, it stands for several streams.
type Rule struct {
	ID string
	stream.PushConfig
	Target Target // only describes the destination; nil if the URL is invalid

	isStored bool
	err      error // disables a stored rule
}

// IsWildcard reports whether the rule applies to all streams below a path.
func (r Rule) IsWildcard() bool { return strings.HasSuffix(r.Path, "/*") }

// ParseRules parses PATH=URL#options entries. Its errors contain no stream keys.
func ParseRules(entries []string, parse ParseFunc) (rules []Rule, err error) {
	var errs []error
	for _, entry := range entries {
		r, err := parseRule(entry, parse)
		if err == nil {
			r.ID = cmp.Or(r.ID, r.defaultID(rules))
			err = r.checkAgainst(rules)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", Redact(entry), err))
			continue
		}
		rules = append(rules, r)
	}
	return rules, errors.Join(errs...)
}

// cutEntry splits an entry into its path, which may be missing, and the rest.
func cutEntry(entry string) (path, target string) {
	path, target, ok := strings.Cut(entry, "=")
	if !ok || strings.Contains(path, "://") {
		return "", entry
	}
	return path, target
}

func parseRule(entry string, parse ParseFunc) (r Rule, err error) {
	path, target := cutEntry(entry)
	if r.Path, err = proxy.CleanPath(path); err != nil || r.Path == "/" {
		return r, errors.New("must be PATH=URL")
	}
	address, options, _ := strings.Cut(target, "#")
	others, problems := r.Options().Extract(options) // the others are those of the protocol
	if len(problems) > 0 {
		return r, problems[0]
	}
	r.URL = strings.TrimSuffix(address+"#"+strings.Join(others, ","), "#")
	r.Target, err = r.parseTarget(parse)
	return r, err
}

// Options declares the options that the pushes of all protocols have.
func (r *Rule) Options() pathrule.Options {
	return pathrule.Options{
		{Name: "id", Value: pathrule.String(&r.ID), Check: checkID, Arg: "NAME"},
		{Name: "paused", Kind: pathrule.Switch, Value: pathrule.Bool(&r.Paused)},
		{Name: "published-only", Key: "published_only", Kind: pathrule.Switch, Value: pathrule.Bool(&r.PublishedOnly)},
	}.LastWins()
}

func checkID(id string) error {
	if !idPattern.MatchString(id) {
		return errID
	}
	return nil
}

var (
	idPattern = regexp.MustCompile(`^\w[\w.-]{0,63}$`)
	errID     = errors.New("an ID has up to 64 letters, digits, dots, hyphens and underscores, such as youtube")
	nonWord   = regexp.MustCompile(`[^\w.]+`)
)

// defaultID returns an ID that is made of the path and the server, and that none of the others has.
func (r Rule) defaultID(others []Rule) string {
	_, server, _ := strings.Cut(r.Target.String(), "://")
	base := strings.Trim(nonWord.ReplaceAllString(r.Path+"-"+server, "-"), "-")
	id := base
	for n := 2; slices.ContainsFunc(others, func(o Rule) bool { return o.ID == id }); n++ {
		id = fmt.Sprintf("%s-%d", base, n)
	}
	return id
}

// parseTarget validates the rule's URL and its wildcard.
func (r Rule) parseTarget(parse ParseFunc) (Target, error) {
	t, err := parseURL(r.URL, parse)
	switch {
	case err != nil:
		return nil, err
	case strings.Contains(strings.TrimSuffix(r.Path, "/*"), "*"):
		return nil, errors.New("a * must be the whole last element of the path, as in /live/*")
	case !r.IsWildcard():
		return t, nil
	case strings.Contains(t.String(), "*"): // publishers would choose the server
		return nil, errors.New("a * cannot be part of the host")
	case r.urlFor("name") == r.URL:
		return nil, errors.New("a path with * needs a * in the URL, which becomes the name of each stream")
	}
	return t, nil
}

func parseURL(text string, parse ParseFunc) (Target, error) {
	address, options, _ := strings.Cut(text, "#")
	u, err := url.Parse(address)
	if err != nil {
		return nil, errors.New("not a URL")
	}
	return parse(u, options)
}

// urlFor returns the URL for the stream whose name the wildcard has matched. Publishers choose that name, so it is
// escaped for both a path and a query.
func (r Rule) urlFor(name string) string {
	if !r.IsWildcard() {
		return r.URL
	}
	name = strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(name))
	address, _, _ := strings.Cut(r.URL, "#")
	return strings.ReplaceAll(address, "*", name) + r.URL[len(address):]
}

// checkAgainst returns an error if the rule cannot exist beside the others.
func (r Rule) checkAgainst(others []Rule) error {
	for _, o := range others {
		switch {
		case o.ID == r.ID:
			return fmt.Errorf("another push has the ID %s", r.ID)
		case r.udpAddress() != "" && r.udpAddress() == o.udpAddress():
			return fmt.Errorf("%s is already pushed to this address", o.Path)
		case o.Path == r.Path && o.URL == r.URL:
			return fmt.Errorf("given twice: push %s has the same path and URL", o.ID)
		}
	}
	return nil
}

// udpAddress returns the address of a target that has no stream key to tell streams apart, or "".
func (r Rule) udpAddress() string {
	if r.Target == nil {
		return ""
	}
	if _, hasKey := r.Target.Secret(); hasKey {
		return ""
	}
	_, address, _ := strings.Cut(r.Target.String(), "://")
	return address
}

// Redact returns an entry with only the scheme and the host of its URL, unless that is UDP or RTP and so has no secret.
func Redact(entry string) string {
	path, target := cutEntry(entry)
	if strings.HasPrefix(target, "udp://") || strings.HasPrefix(target, "rtp://") {
		return entry
	}
	return path + "=" + serverOf(target)
}

// serverOf returns the scheme and the host of a URL that may be invalid.
func serverOf(target string) string {
	address, _, _ := strings.Cut(target, "#")
	u, err := url.Parse(address)
	if err != nil || !strings.Contains(address, "://") {
		return "***"
	}
	if strings.Contains(address, "@") { // a password may look like a host
		return "***"
	}
	return u.Scheme + "://" + u.Host
}
