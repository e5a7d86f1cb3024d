package httprule

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	pathRemedy = "a path has no regular expressions or modifiers; write /vod/ for a folder, or /vod/*.{ts,m4s} for " +
		"some files"
	redirectRemedy = "there are no variables: redirect appends the rest of the path and the query, and https-only " +
		"keeps the host"
)

var (
	// nginxLocation matches the modifiers of a location, the usual parts of a regular expression, and unexpanded braces.
	nginxLocation = regexp.MustCompile(`^/(location |(~\*?|=)[ /.])|[|^{}]|\$$|\.\+|[^/]/?\.\*[.)]|\[\w-\w|\*.*[(\[]`)
	// regexpPath matches those of them that are hardly the name of a file, unlike /{ID} or /Films [A-Z].
	regexpPath = regexp.MustCompile(
		`^/(location |(~\*?|=)[ /.]|\^)|\$$|\(.*\|.*\)|[.\]]\+|\]\*|[^/]/?\.\*[.)]|./\.\*$|\*\.([{(\[]|.*\|)`)
	// nginxTarget matches a wildcard in the target of a redirect, or what follows the target in nginx and Caddy.
	nginxTarget = regexp.MustCompile(`\*|;$|\s(permanent|temporary|redirect|last|break|30\d)$`)
	// variable matches a variable of nginx, or a placeholder of Caddy.
	variable = regexp.MustCompile(`\$\{?[a-z][a-z_]{2,}|\$\d\b|\{[a-z][a-z_.]+\}`)
)

// variableRemedies has what replaces the variables whose names contain a text.
var variableRemedies = []struct{ text, remedy string }{
	{"cache_status", "responses have the header Cache-Status"},
	{"remote_addr", "origins get the viewer's address in X-Forwarded-For"},
	{"forwarded_for", "origins get X-Forwarded-For anyway"},
	{"scheme", "origins get X-Forwarded-Proto anyway"},
	{"http_origin", "use the rule option cors"},
	{"host", "-origin.host preserve sends origins the viewer's host"},
	{"request_id", "requests and responses have the header X-Request-ID"},
}

// HeaderWarning describes nginx's syntax in a header line, or returns "". It does not quote the value, which may be a
// secret.
func HeaderWarning(line string) string {
	name, value, _ := strings.Cut(line, ":")
	if found := variable.FindString(value); found != "" {
		remedy := "write a fixed value"
		for _, v := range variableRemedies {
			if strings.Contains(found, v.text) {
				remedy = v.remedy
			}
		}
		return name + " is sent as it is written, since there are no variables; " + remedy
	}
	if strings.HasSuffix(strings.TrimSuffix(value, ";"), " always") {
		return name + ` is sent with the word "always"; remove it, since errors get the header anyway`
	}
	return ""
}

// Validate rejects the rules that restrict access to a path in the syntax of nginx, and so would restrict nothing.
func (s *Set) Validate() error {
	var errs []error
	for _, r := range s.all {
		if r.missesItsPath() {
			errs = append(errs, fmt.Errorf("-rule %s: this would deny nothing, or only hidden files, since %s; for "+
				"the hidden files of a folder, write /vod/%%2E*", r.Path, pathRemedy))
		}
	}
	return errors.Join(errs...)
}

func (r *Rule) missesItsPath() bool {
	restricts := []bool{r.denies(), r.checksSite(), r.readOnly.isOn, r.httpsOnly.isOn}
	return slices.Contains(restricts, true) && regexpPath.MatchString(r.Path) && !r.isEscaped
}

// Denies reports whether the option status refuses all requests.
func (c Chain) Denies() bool {
	return c.last(func(r *Rule) bool { return r.status.text != "" }).denies()
}

// Warnings describes nginx's syntax in the rules, which they take literally.
func (s *Set) Warnings() (all []string) {
	for _, r := range slices.DeleteFunc(slices.Clone(s.all), (*Rule).missesItsPath) {
		warnIf := func(isFound bool, text string) {
			if isFound {
				all = append(all, fmt.Sprintf("-rule %s: %s", r.Path, text))
			}
		}
		warnIf(nginxLocation.MatchString(r.Path), "this is taken literally, since "+pathRemedy)
		warnIf(variable.MatchString(string(r.redirect.text)), "the target is taken literally, since "+redirectRemedy)
		warnIf(strings.HasSuffix(r.Path, "/.*") && r.Path != "/.*" && !r.isEscaped,
			"this matches only names that start with a dot, since "+pathRemedy)
		warnIf(nginxTarget.MatchString(string(r.redirect.text)), "the target is taken literally; remove any *, final "+
			"semicolon, flag or status, since redirect appends the rest of the path and always sends 302")
		warnIf(s.isRedirectLoop(r), "other rules redirect the target again, in a loop")
		warnIf(r.status.code == 444, "the status 444 is sent, and does not close the connection; use 403")
		warnIf(slices.Contains(r.referers, "blocked") || slices.Contains(r.referers, "server_names"),
			"referer takes blocked and server_names for hosts; remove them, since the edge's own pages are allowed")
		warnIf(slices.ContainsFunc(slices.Concat(r.unkeyed, r.credentials.values, r.dropped), variable.MatchString),
			"there are no variables; write the plain name, such as token for $arg_token")
		for _, line := range r.headers.Values() {
			text := HeaderWarning(line)
			warnIf(text != "", text)
		}
	}
	return all
}

// isRedirectLoop reports whether a browser would give up on the redirects that begin with r.
func (s *Set) isRedirectLoop(r *Rule) bool {
	const maxRedirects = 20
	path := r.Path // a pattern matches its own text
	for range maxRedirects {
		if r.redirect.localPath() == "" {
			return false
		}
		path = decode(cutAt(r.location(&Request{Path: path}), "?#"))
		a := s.Answer(&Request{Path: path, IsSecure: true})
		if a.Action != Respond {
			return false
		}
		r = a.Rule
	}
	return true
}

// NeedsHTTPS reports whether any rule has https-only.
func (s *Set) NeedsHTTPS() bool {
	return slices.ContainsFunc(s.all, func(r *Rule) bool { return r.httpsOnly.isOn })
}
