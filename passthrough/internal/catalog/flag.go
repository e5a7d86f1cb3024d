package catalog

import (
	"regexp"
	"strings"

	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
)

// A ListFlag is a repeatable flag. One value may also hold several URLs separated by spaces or commas, as in an
// environment variable. The options after a URL may contain spaces.
type ListFlag []string

// These patterns match a comma or newline that is followed by the next origin or source. Any other comma is part of a
// URL or its options.
var (
	nextOrigin = regexp.MustCompile(`\s*[,\n]\s*([A-Za-z][A-Za-z0-9+.-]*://)`)
	nextSource = regexp.MustCompile(`\s*[,\n]\s*(/[^\s,=]*(?: [^\s,=/]+)*=[A-Za-z][A-Za-z0-9+.-]*://)`)
)

// inHeaderOption matches an origin or source that ends within a header option, whose value may contain URLs.
var inHeaderOption = regexp.MustCompile(`[#,]header=[^,]*$`)

// These patterns tell the spaces within a source from those between sources.
var (
	// urlOption matches the end of an option's value that has spaces, if an option with a URL follows.
	urlOption = regexp.MustCompile(`^([^/]*,)?(backup|logo)=\w+://`)
	// spacedPath matches the start of a source whose path has spaces.
	spacedPath = regexp.MustCompile(`^/[^\s=#,]*( +[^\s=#,/][^\s=#,]*)+=\w+://`)
)

// Set implements [flag.Value].
func (l *ListFlag) Set(s string) error {
	next := nextOrigin
	if before, _, _ := strings.Cut(s, "://"); strings.Contains(before, "=") {
		next = nextSource
	}
	words := strings.Split(next.ReplaceAllString(strings.TrimSpace(s), " $1"), " ")
	value := words[0]
	for i, w := range words[1:] {
		startsNext := strings.Contains(w, "://")
		switch {
		case strings.HasPrefix(value, "/") && !strings.Contains(value, "="): // within a path
			startsNext = false
		case inHeaderOption.MatchString(value):
			startsNext = startsNext && next.MatchString(","+w) && !strings.HasSuffix(strings.TrimSpace(value), ":")
		case startsNext:
			startsNext = !strings.Contains(value, "#") || !urlOption.MatchString(w)
		case next == nextSource && strings.HasPrefix(w, "/"):
			startsNext = spacedPath.MatchString(strings.Join(words[i+1:], " "))
		}
		if startsNext {
			*l = append(*l, strings.TrimSpace(value))
			value = w
		} else {
			value += " " + w
		}
	}
	*l = append(*l, strings.TrimSpace(value))
	return nil
}

// String implements [flag.Value]. It omits credentials.
func (l *ListFlag) String() string {
	if l == nil {
		return ""
	}
	var b []string
	for _, s := range *l {
		b = append(b, redactText(s))
	}
	return strings.Join(b, " ")
}

// An OriginsFlag is the ListFlag of -origin.
type OriginsFlag struct{ *ListFlag }

// Options implements [pathrule.Flag].
func (OriginsFlag) Options() pathrule.Options {
	r := optionReader{entry: &Entry{}}
	return r.originOptions(r.sourceOptions())
}

// A SourcesFlag is the ListFlag of -source.
type SourcesFlag struct{ *ListFlag }

// Options implements [pathrule.Flag].
func (SourcesFlag) Options() pathrule.Options { return new(source.Config).Options() }

// redactSource is like redactText for PATH=URL, and keeps the PATH.
func redactSource(raw string) string {
	if path, target, ok := strings.Cut(raw, "="); ok && strings.HasPrefix(path, "/") {
		return path + "=" + redactText(target)
	}
	return redactText(raw)
}

// redactText is like proxy.Redact for text that may not be a valid URL. It keeps only the scheme and host, because some
// cameras put the password in the path. If an unescaped password may extend past the host, it keeps only the scheme.
func redactText(raw string) string {
	if name, _, _ := strings.Cut(raw, "#"); strings.HasPrefix(name, "file:///") {
		return name
	}
	scheme, rest, ok := strings.Cut(raw, "://")
	if ok {
		scheme += "://"
	} else {
		scheme, rest = "", raw
	}
	authority, behind := rest, ""
	if i := strings.IndexAny(rest, "/?#"); i >= 0 {
		authority, behind = rest[:i], rest[i:]
	}
	if strings.Contains(behind, "@") {
		return scheme + "***"
	}
	return scheme + authority[strings.LastIndexByte(authority, '@')+1:]
}
