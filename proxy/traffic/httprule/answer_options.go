package httprule

import (
	"errors"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
)

// A statusValue is the value of status.
type statusValue struct {
	text    optionText
	code    int // 0 for off and ready
	isReady bool
}

func (s *statusValue) Set(value string) error {
	code, _ := strconv.Atoi(value) // 0 for a word
	*s = statusValue{optionText(value), code, value == "ready"}
	switch {
	case value == off, s.isReady, code == http.StatusOK, code == http.StatusNoContent, code >= 400 && code <= 599:
		return nil
	}
	return errors.New("must be 200, 204, 400 to 599, ready or off; to redirect, use redirect or https-only")
}

func (s *statusValue) Values() []string { return s.text.values() }

func (r *Rule) denies() bool { return r.status.code >= http.StatusBadRequest }

// A redirectValue is the value of redirect.
type redirectValue struct {
	text optionText
	to   *url.URL // nil for off
}

var errTarget = errors.New("must be off, a path such as /new, or an HTTP or HTTPS URL without a password; " +
	redirectRemedy)

func (t *redirectValue) Set(value string) error {
	t.text = optionText(value)
	if value == off {
		return nil
	}
	u, err := url.Parse(value)
	if err != nil {
		return errTarget
	}
	_, err = proxy.CleanPath(u.EscapedPath())
	isPath := strings.HasPrefix(value, "/") && !strings.HasPrefix(value, "//")
	isURL := proxy.Schemes[u.Scheme].HTTP && u.Hostname() != "" && u.User == nil
	if err != nil || !isPath && !isURL {
		return errTarget
	}
	t.to = u
	return nil
}

func (t *redirectValue) Values() []string { return t.text.values() }

// localPath returns the canonical path of a target at this edge, or else "".
func (t *redirectValue) localPath() string {
	if t.to == nil || t.to.Host != "" {
		return ""
	}
	return path.Clean(t.to.Path)
}

// checkRedirect returns an error if a redirect can never work. same are the other rules for the path.
func (r *Rule) checkRedirect(same []*Rule) error {
	all := append(slices.Clip(same), r)
	hasRedirect := slices.ContainsFunc(all, func(r *Rule) bool { return r.redirect.to != nil })
	hasStatus := slices.ContainsFunc(all, func(r *Rule) bool { return r.status.code != 0 || r.status.isReady })
	switch {
	case hasRedirect && hasStatus:
		return errors.New("redirect: this path also has a status; keep one of the two")
	case r.redirect.localPath() == r.folder():
		return errors.New("redirect: leads to the same path again")
	}
	return nil
}

// noReferer is the value of referer for requests that name no site.
const noReferer = "none"

// A hostList is the value of referer, in lower case.
type hostList []string

var hostPattern = regexp.MustCompile(`^((\*\.)?[\w-]+(\.[\w-]+)*|\*)$`)

func (l *hostList) Set(value string) error {
	*l = append(*l, strings.ToLower(value))
	switch {
	case !hostPattern.MatchString(value):
		return errors.New("must be one host such as example.com or *.example.com, in ASCII and without a scheme, a " +
			"port or a path, or else none or off; repeat the option for others")
	case len(*l) > 1 && slices.Contains(*l, off):
		return errors.New("off cannot be combined with other values")
	}
	return nil
}

func (l *hostList) Values() []string { return *l }

func (l hostList) allowsAll() bool { return l == nil || l[0] == off || slices.Contains(l, anySite) }

func (r *Rule) checksSite() bool { return !r.referers.allowsAll() }

// allows reports whether a request comes from a listed site, or from a page of the edge itself.
func (l hostList) allows(referer, edge string) bool {
	switch {
	case l.allowsAll():
		return true
	case referer == "", referer == OpaqueSite:
		return slices.Contains(l, noReferer)
	}
	_, rest, _ := strings.Cut(referer, "://")
	site := url.URL{Host: cutAt(rest, `/\?#`)}
	if site.Host == "" || strings.Contains(site.Host, "@") {
		return false
	}
	host := strings.TrimSuffix(strings.ToLower(site.Hostname()), ".")
	return strings.EqualFold(site.Host, edge) || slices.ContainsFunc(l, func(allowed string) bool {
		if domain, isWildcard := strings.CutPrefix(allowed, "*"); isWildcard {
			return strings.HasSuffix(host, domain)
		}
		return host == allowed && allowed != noReferer
	})
}
