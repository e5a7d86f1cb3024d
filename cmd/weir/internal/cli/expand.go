package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"weir/proxy/config/pathrule"
	"weir/proxy/sys/textfile"
)

// expandKey is the top-level key that turns on references in plain values. They are off by default, because a file may
// have a password that contains "${". Structured values always have them.
const expandKey = "expand"

var (
	// referencePattern matches ${NAME}, ${NAME:-default} and ${file:PATH}.
	referencePattern = regexp.MustCompile(`\$\{(?:file:([^}]+)|([A-Za-z_]\w*)(:-[^}]*)?)\}`)
	// expansionPattern also matches the escape $${, and a ${ that starts no reference.
	expansionPattern = regexp.MustCompile(`\$\$\{|` + referencePattern.String() + `|\$\{`)
	// wholeReference matches a reference in the place of a whole secret, unlike a password that contains one by chance.
	// It also matches the forms of other programs, such as ${NAME:?message}.
	wholeReference = regexp.MustCompile(`(^|[=:])\$\{[A-Za-z_][^}]*\}($|[@&,#\s])`)
	commentLine    = regexp.MustCompile(`(?m)^\s*#.*`)
	// referenceInAuthority matches a source or an origin with a reference in its credentials or its host. Taken
	// literally, that is not a URL.
	referenceInAuthority = regexp.MustCompile(`^(/[^=]*=)?(rtsp|http)s?://[^/?#\s]*\$\{`)
	// restOfUserinfo matches the text that follows a reference in the credentials of a URL.
	restOfUserinfo = regexp.MustCompile(`^[^/?#\s]*@`)
)

// holdsSecret reports whether a value of f has a secret that the edge demands of others, or shares with them. A wrong
// password for an origin only fails, but these would work with a text that can be guessed.
func holdsSecret(f *flag.Flag, value string) bool {
	placeholder, _ := flag.UnquoteUsage(f)
	isSecretFlag := placeholder == "secret" || f.Name == "srt.passphrase" || f.Name == "webrtc.ice-server"
	return isSecretFlag || strings.Contains(value, "passphrase=${")
}

// An envVarExpander replaces the references in configuration values, and remembers what it has put in their place.
type envVarExpander struct {
	references map[string]string // by the text that replaced them
	Inputs     InputFiles        // the configuration file and the files that it refers to
}

// expand replaces the references in text. Within a URL, it escapes their values as their position requires.
func (e *envVarExpander) expand(text string) (string, error) {
	var b strings.Builder
	masked := referencePattern.ReplaceAllStringFunc(text, func(s string) string { return strings.Repeat("x", len(s)) })
	done := 0
	for _, at := range expansionPattern.FindAllStringIndex(text, -1) {
		b.WriteString(text[done:at[0]])
		done = at[1]
		reference := text[at[0]:at[1]]
		if reference == "$${" {
			b.WriteString("${")
			continue
		}
		value, err := e.lookup(reference)
		if err != nil {
			return "", err
		}
		escaped := escapeInURL(value, masked[:at[0]], masked[at[1]:])
		if e.references[value] != "" {
			e.references[escaped] = reference
		}
		b.WriteString(escaped)
	}
	return b.String() + text[done:], nil
}

// lookup returns the value of one reference. An empty one is an error, since an empty token or password would turn a
// check off.
func (e *envVarExpander) lookup(reference string) (string, error) {
	m := referencePattern.FindStringSubmatch(reference)
	if m == nil {
		return "", errors.New("${ must begin ${NAME} or ${file:PATH}; write $${ for the characters themselves")
	}
	file, name, fallback := m[1], m[2], m[3]
	value := os.Getenv(name)
	if file != "" {
		text, err := e.Inputs.read(file)
		if err != nil {
			return "", fmt.Errorf("%s: %w", reference, err)
		}
		value = strings.TrimRight(string(textfile.Clean(text)), "\r\n")
	}
	switch {
	case value == "" && fallback != "":
		return fallback[len(":-"):], nil
	case value == "" && file != "":
		return "", fmt.Errorf("%s: the file is empty", reference)
	case value == "" && os.Getenv("NOTIFY_SOCKET") != "":
		return "", fmt.Errorf("%s: the environment variable is not set; systemd reads the service's "+
			"EnvironmentFile only at a start or a restart", reference)
	case value == "":
		return "", fmt.Errorf("%s: the environment variable is not set", reference)
	}
	if e.references == nil {
		e.references = map[string]string{}
	}
	e.references[value] = cmp.Or(e.references[value], reference)
	return value, nil
}

// escapeInURL escapes a value that stands between before and after, if that is in the credentials, a query value or the
// options of a URL.
func escapeInURL(value, before, after string) string {
	i := strings.LastIndex(before, "://")
	if i < 0 {
		return value
	}
	before = before[i+len("://"):]
	_, query, _ := strings.Cut(before, "?")
	switch {
	case strings.Contains(before, "#"), !strings.ContainsAny(before, "/?") && restOfUserinfo.MatchString(after):
		return pathrule.Escape(value)
	case strings.Contains(query[strings.LastIndexByte(query, '&')+1:], "="):
		return url.QueryEscape(value)
	}
	return value
}

// minSecretLength is the length of the shortest value that Conceal replaces. Shorter ones would match unrelated text.
const minSecretLength = 4

// Conceal replaces the values of references in text with the references themselves.
func (e *envVarExpander) Conceal(text string) string {
	var pairs []string
	longestFirst := func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }
	for _, value := range slices.SortedFunc(maps.Keys(e.references), longestFirst) {
		if len(value) >= minSecretLength && strings.Contains(text, value) {
			pairs = append(pairs, value, e.references[value])
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}
